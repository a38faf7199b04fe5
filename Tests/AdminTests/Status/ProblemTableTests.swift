import Foundation
import Primitives
import TestSupport
import Testing

@testable import ClusterStatus
@testable import Node

@Suite("Problems are grouped by their fields", .timeLimited)
struct ProblemTableTests {
    private func problem(_ kind: Problem.Kind, upstream: String? = nil, says: String? = nil) -> ProblemAnswer {
        var problem = Problem(
            kind, severity: .degraded, subject: "any text", summary: "", remoteReply: says, effect: "",
            automaticAction: "",
            remedy: [.step("look", run: "baton doctor")])
        problem.upstream = upstream
        return ProblemAnswer(problem, nodes: ["a"])
    }

    @Test("no kind explains itself, or a more fundamental one", arguments: Problem.Kind.allCases)
    func ranks(kind: Problem.Kind) {
        let effects = kind.traits.explains.flatMap(\.kinds)
        #expect(effects.isEmpty == (kind.traits.rank == nil))
        #expect(effects.allSatisfy { $0.traits.rank ?? .max > kind.traits.rank ?? 0 })
    }

    @Test("a cause needs the same upstream or the same reply, whatever its texts say")
    func folding() {
        let late = problem(.deliveryLate, upstream: "main", says: "451 4.4.1 for ann")
        for (cause, isCause) in [
            (problem(.upstreamDown, upstream: "main"), true), (problem(.upstreamDown, upstream: "spare"), false),
            (problem(.destinationDeferred, says: "451 4.4.1 for bob"), true),
            (problem(.destinationDeferred, says: "452 4.2.2 full"), false),
        ] {
            #expect([late, cause].groupedByRootCause.count == (isCause ? 1 : 2), "\(cause)")
        }
    }

    @Test("the action names the upstream, and not the subject")
    func action() { #expect(problem(.sourceBlocked, upstream: "mx").action?.path == "upstreams/mx/reset") }
}
