import Node
import Primitives
import Routing
import SMTP
import TestSupport
import Testing

private let rejection = upstreamResult(550, "5.7.1", "Command rejected", at: .finalDot)

@Suite("A filter that is not declared authoritative", .timeLimited)
struct FilterTests: TwoTiers {
    /// `main` has accepted a message of the usual sender.
    private func gateway(_ change: (inout Upstream) -> Void = { _ in }) throws -> NodeProbe {
        let probe = tiers {
            $0.upstreams[0].isAuthoritative = nil
            change(&$0.upstreams[0])
        }
        try send(probe, to: "first@firm.example", main: .delivered)
        return probe
    }

    @Test(
        "its rejection is final",
        arguments: [
            "message content rejected", "Command rejected", "Message rejected as spam", "Sender blocked by policy",
            "TRANSPORT.RULES.RejectMessage; the message was rejected by organization policy",
            "You are not allowed to send this message to external recipients",
        ])
    func isFinal(text: String) throws {
        let probe = try gateway()
        let reply = upstreamResult(550, "5.7.1", text, at: .finalDot)
        #expect(try send(probe, to: "ann@firm.example", main: reply) == ["main"])
        #expect(try answer(probe, for: .seconds(6), main: reply) == ["main"])
        #expect(probe.status.upstreams[0].failed == 1 && probe.status.queue.messages == 0 && probe.problems.isEmpty)
    }

    @Test(
        "a reply about the host, the account, a limit, TLS or authentication fails over, and so does one before the content",
        arguments: [
            upstreamResult(554, "5.7.1", "Client host [192.0.2.1] blocked using list.example", at: .finalDot),
            upstreamResult(554, "5.3.0", "Internal error", at: .finalDot),
            upstreamResult(554, "5.7.1", "Sending paused for this account", at: .finalDot),
            upstreamResult(550, "", "Your daily sending quota has been reached", at: .finalDot),
            upstreamResult(552, "5.3.4", "Message too big", at: .finalDot),
            upstreamResult(550, "5.7.1", "Must use TLS", at: .finalDot),
            upstreamResult(550, "5.7.26", "This message fails the DMARC policy of a.example", at: .finalDot),
            upstreamResult(550, "5.7.60", "Client does not have permissions to send as this sender", at: .finalDot),
            upstreamResult(550, "5.7.1", "Rejected", at: .rcpt),
        ])
    func failsOver(reply: UpstreamResult) throws {
        #expect(try send(gateway(), to: "ann@firm.example", main: reply) == ["main", "spare"])
    }

    @Test("a burst of rejections is final if the sender's next message is accepted")
    func burst() throws {
        let probe = try gateway()
        for number in 0..<20 { try send(probe, to: "r\(number)@firm.example", main: rejection) }
        probe.advance(.seconds(2))
        try send(probe, to: "ann@firm.example", main: .delivered)
        try answer(probe, for: .seconds(10), main: rejection)
        #expect(probe.status.upstreams[0].failed == 20 && probe.status.upstreams[1].sent == 0)
    }

    @Test("one message that needs many transactions does not look like a host that rejects everything")
    func manyRecipients() throws {
        let probe = try gateway { $0.maximumRecipients = 1 }
        _ = probe.submit(
            from: "shop@a.example", to: "a@firm.example", "b@firm.example", "c@firm.example", "d@firm.example",
            "e@firm.example", "f@firm.example")
        #expect(try Set(answer(probe, for: .seconds(20), main: rejection)) == ["main"])
        #expect(probe.status.upstreams[0].failed == 6 && probe.status.queue.messages == 0)
    }

    @Test("all mail fails over in time from a host that begins to reject everything", arguments: [1, 10])
    func brokenHost(senders: Int) throws {
        let probe = try gateway()
        for number in 0..<senders { try send(probe, from: "s\(number)@a.example", to: "a@b.example", main: .delivered) }
        for number in 0..<10 {
            try send(probe, from: "s\(number % senders)@a.example", to: "ann@firm.example", main: rejection)
        }
        try answer(probe, for: .seconds(6), main: rejection)
        #expect(probe.status.upstreams[1].sent == 10 && probe.status.upstreams[0].failed == 0)
        #expect(try send(probe, from: "s0@a.example", to: "bob@firm.example", main: rejection).last == "spare")
    }

    @Test("another sender's rejections do not take mail past the filter")
    func otherSender() throws {
        let probe = try gateway()
        try send(probe, from: "bulk@b.example", to: "first@firm.example", main: .delivered)
        for _ in 0..<10 { try send(probe, from: "bulk@b.example", to: "ann@firm.example", main: rejection) }
        try answer(probe, for: .seconds(6), main: rejection)
        #expect(try send(probe, to: "bob@firm.example", main: rejection) == ["main"])
    }

    @Test("neither a restart nor the filter's outage lets rejected mail leave")
    func restart() throws {
        let before = try gateway()
        try send(before, to: "ann@firm.example", main: rejection)
        let probe = try before.restarted()
        #expect(try Set(answer(probe, for: .minutes(2), main: .deferred(451))) == ["main"])
        #expect(try answer(probe, for: .minutes(10), main: rejection) == ["main"])
        #expect(probe.status.queue.messages == 0)
    }

    @Test(
        "a sending service is no filter, unlike Microsoft 365 and Google",
        arguments: [
            ("email-smtp.eu-west-1.amazonaws.com", false), ("smtp.sendgrid.net", false),
            ("smtp.postmarkapp.com", false),
            ("smtp.resend.com", false), ("smtp.office365.com", true), ("smtp-relay.gmail.com", true),
        ])
    func knownHosts(host: String, isFilter: Bool) throws {
        let probe = try gateway { $0.addresses = [host + ":587"] }
        #expect(try send(probe, to: "ann@firm.example", main: rejection) == (isFilter ? ["main"] : ["main", "spare"]))
    }

    @Test("a rejection fails over from a host that is declared not authoritative")
    func notFilters() throws {
        let probe = try gateway { $0.isAuthoritative = false }
        #expect(try send(probe, to: "ann@firm.example", main: rejection) == ["main", "spare"])
    }
}
