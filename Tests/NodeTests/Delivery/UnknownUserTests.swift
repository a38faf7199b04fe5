import Primitives
import Routing
import SMTP
import TestSupport
import Testing

@testable import Node

@Suite("Which address a server calls unknown", .timeLimited)
struct UnknownUserTests {
    private static let names = ["ann@b.example", "bob@b.example"]

    /// Has two messages rejected, since some wordings suppress only when they are repeated.
    private func suppressedCount(
        isDirect: Bool, at stage: Stage, hasSeveralRecipients: Bool, code: String = "5.1.1",
        text: String = "User unknown"
    ) throws -> Int {
        let probe = NodeProbe("up") {
            $0.bounces.send = false
            if isDirect { ($0.upstreams[0].kind, $0.upstreams[0].addresses) = (.mx, []) }
        }.started()
        for _ in 0..<2 {
            if hasSeveralRecipients {
                probe.submit(to: Self.names[0], Self.names[1])
            } else {
                probe.submit(to: Self.names[0])
            }
            while let wanted = probe.wanted.first { try probe.connect(wanted) }
            while let transaction = probe.runningTransactions.first {
                probe.end(transaction, upstreamResult(550, code, text, at: stage))
            }
        }
        return Self.names.count { probe.suppression(of: Address(parsed: Array($0.utf8))) != nil }
    }

    @Test("a reply to MAIL concerns the sender, and suppresses no recipient", arguments: [false, true])
    func sender(isDirect: Bool) throws {
        #expect(try suppressedCount(isDirect: isDirect, at: .mail, hasSeveralRecipients: false) == 0)
    }

    @Test(
        "a reply to RCPT suppresses the recipient unless it is about the sender",
        arguments: [
            ("5.1.1", "<s@a.example>: Sender address rejected: User unknown in local recipient table", 0),
            ("5.1.1", "<S@a.example>: User unknown", 0),
            ("5.1.8", "User unknown", 0),
            ("5.1.1", "<ann@b.example>: Recipient address rejected: User unknown", 1),
            ("5.1.1", "<ann@b.example>: User unknown; from=<s@a.example>", 1),
        ])
    func delayedSenderRejection(code: String, text: String, suppressed: Int) throws {
        for isDirect in [false, true] {
            let count = try suppressedCount(
                isDirect: isDirect, at: .rcpt, hasSeveralRecipients: false, code: code, text: text)
            #expect(count == suppressed)
        }
    }

    @Test("a reply to RCPT suppresses each recipient that gets it", arguments: [false, true])
    func recipient(isDirect: Bool) throws {
        #expect(try suppressedCount(isDirect: isDirect, at: .rcpt, hasSeveralRecipients: true) == 2)
    }

    @Test(
        "a reply to the message suppresses only a sole recipient", arguments: [false, true], [Stage.data, .finalDot])
    func message(isDirect: Bool, stage: Stage) throws {
        #expect(try suppressedCount(isDirect: isDirect, at: stage, hasSeveralRecipients: false) == 1)
        #expect(try suppressedCount(isDirect: isDirect, at: stage, hasSeveralRecipients: true) == 0)
    }
}
