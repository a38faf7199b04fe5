import Journal
import Primitives
import Routing
import TestSupport
import Testing

@testable import Node

@Suite("Mail with a provider's control fields", .timeLimited)
struct ControlledMailTests {
    private func probe() -> NodeProbe {
        NodeProbe("main", "spare", "other") {
            for index in [0, 2] { $0.upstreams[index].addresses = ["smtp.mailgun.org:587"] }
            $0.routes = [Route(upstreams: ["main"])]
            $0.routes[0].fallback = [["spare"]]
        }.started()
    }

    private func submit(to probe: NodeProbe) -> MessageID {
        probe.submit { $0.headerFields = [StoredField.control.encodedField("mailgun")] }.id
    }

    @Test("it waits for its provider and says why, also after a restart")
    func waits() throws {
        let first = probe()
        let id = submit(to: first)
        for probe in [first, try first.restarted()] {
            probe.enable("main", false)
            probe.advance(.minutes(1))
            #expect(!probe.wanted.contains("spare") && probe.message(id)?.state == .waitingForUpstream)
            #expect(probe.message(id)?.recipients[0].routeLimit?.hasPrefix("only main may send") == true)
            let plain = probe.submit().id
            #expect(probe.wanted.contains("spare") && probe.message(plain)?.recipients[0].routeLimit == nil)
        }
    }

    @Test("a redirect moves it only to the same provider")
    func redirect() throws {
        let probe = probe()
        probe.enable("main", false)
        let id = submit(to: probe)
        probe.redirect(id, to: "spare")
        #expect(probe.commandAnswers == [.stopped] && probe.wanted.isEmpty)
        probe.redirect(id, to: "other")
        #expect(probe.commandAnswers.last == .done && probe.wanted == ["other"])
    }
}
