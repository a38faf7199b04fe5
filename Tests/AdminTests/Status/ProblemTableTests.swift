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

    @Test("a problem of an older node gets its fields from its texts")
    func olderNode() throws {
        let json = """
            {"name":"upstream-blocked","severity":"warning","summary":"","effect":"","baton":"","you":"look  ·  wait","nodes":["a"],
             "subject":"main at google","provider":"google"}
            """
        let problem = try JSONDecoder().decode(ProblemAnswer.self, from: Data(json.utf8)).withCurrentFields
        #expect(problem.upstream == "main" && problem.steps?.map(\.text) == ["look", "wait"])
        #expect(problem.action?.path == "upstreams/main/reset?at=google" && problem.links?.first?.url == "#router")
    }
}
