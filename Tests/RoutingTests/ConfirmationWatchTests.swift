import Primitives
import TestSupport
import Testing

@testable import Routing

@Suite("Noticing a silent upstream", .timeLimited)
struct ConfirmationWatchTests {
    /// One node sends a message each second, and another gets the reports.
    private struct Nodes {
        var (sender, receiver) = (ConfirmationWatch(), ConfirmationWatch())
        var second = 0
        var due: [(at: Int, sent: WallTime, domain: UInt64)] = []
        var recordSilence = false

        var now: Now {
            Now(
                instant: Instant(nanoseconds: 0) + .seconds(second),
                wall: WallTime(milliseconds: 1 << 40) + .seconds(second))
        }

        mutating func run(
            _ seconds: Int, sends: Bool = true, domains: ClosedRange<UInt64> = 1...3, delay: (_ second: Int) -> Int?
        ) {
            for _ in 0..<seconds {
                second += 1
                let domain = domains.lowerBound + UInt64(second % domains.count)
                if sends {
                    sender.recordAccepted(
                        SenderDestinationKey(senderHash: 1, domainHash: domain, provider: .other), at: now)
                }
                if sends, let delay = delay(second) { due.append((second + delay, now.wall, domain)) }
                for report in due where report.at == second {
                    receiver.recordReport(domain: report.domain, sent: report.sent, isConfirmation: true, at: now)
                }
                sender.applyGossip(receiver.encodedCounts, from: "b", at: now)
                receiver.applyGossip(sender.encodedCounts, from: "a", at: now)
                guard let state = receiver.reevaluateState(at: now) ?? sender.reevaluateState(at: now) else { continue }
                sender.adopt(state.encoded, at: now.instant)
                receiver.adopt(state.encoded, at: now.instant)
                recordSilence = recordSilence || state.isSilent
            }
        }
    }

    @Test("silence is noticed within 30 s despite reports on old mail, and a confirmed probe ends it")
    func silence() {
        var nodes = Nodes()
        nodes.run(120) { $0 < 30 && $0 % 5 == 0 ? 120 : 2 }
        #expect(!nodes.recordSilence && nodes.sender.state.usualReportDelay == .seconds(2))
        let first = nodes.now.wall + .seconds(1)
        nodes.run(30) { _ in nil }
        #expect(nodes.sender.state.isSilent && nodes.sender.state.silence?.contains(first) == true)
        #expect(!nodes.sender.isProbeDue(at: nodes.now.instant))
        nodes.run(300, sends: false) { _ in nil }
        #expect(nodes.sender.isProbeDue(at: nodes.now.instant))
        nodes.run(3) { _ in 2 }
        #expect(!nodes.sender.state.isSilent)
    }

    @Test(
        "silence about one domain covers only that mail, and widens if other mail is unanswered too",
        arguments: [false, true])
    func oneDomain(isFrozen: Bool) {
        var nodes = Nodes()
        func covers(from sender: UInt64 = 1, to domain: UInt64) -> Bool {
            nodes.sender.state.covers(SenderDestinationKey(senderHash: sender, domainHash: domain, provider: .other))
        }
        nodes.run(60) { _ in 2 }
        nodes.run(30, domains: 9...9) { _ in nil }
        #expect(covers(to: 9) && !covers(to: 1) && !nodes.sender.state.isWhollySilent)
        nodes.run(30) { _ in isFrozen ? nil : 2 }
        #expect(covers(to: 9) && covers(to: 1) == isFrozen && !covers(from: 2, to: 9))
        #expect(nodes.sender.state.isWhollySilent == isFrozen)
        nodes.run(30, domains: 8...8) { _ in nil }
        #expect(covers(to: 8) && covers(to: 1) == isFrozen, "a second slow domain is no wider silence")
        nodes.run(3, domains: 8...8) { _ in 2 }
        #expect(!nodes.sender.state.isSilent)
    }

    @Test("reports on another sender's mail do not end a sender's silence, but one on its own does")
    func oneSender() {
        var nodes = Nodes()
        nodes.run(60) { _ in 2 }
        nodes.run(30) { _ in nil }
        for sender: UInt64 in [2, 1] {
            nodes.second += 1
            let now = nodes.now
            nodes.sender.recordAccepted(
                SenderDestinationKey(senderHash: sender, domainHash: 1, provider: .other), at: now)
            nodes.sender.recordReport(domain: 1, sent: now.wall, isConfirmation: true, at: now)
            #expect((nodes.sender.reevaluateState(at: now) ?? nodes.sender.state).isSilent == (sender == 2))
        }
    }

    @Test("a silence that version 0.3.0 has stored covers all mail")
    func olderRecord() {
        var watch = ConfirmationWatch()
        watch.adopt([100, 1, 0], at: Instant(nanoseconds: 0))
        #expect(
            watch.state.isWhollySilent
                && watch.state.covers(SenderDestinationKey(senderHash: 5, domainHash: 6, provider: .other)))
    }

    @Test("an idle upstream is not silent, however long it takes to confirm", arguments: [0, 2, 90])
    func idle(delay: Int) {
        var nodes = Nodes()
        for _ in 0..<3 {
            nodes.run(300) { _ in delay }
            nodes.run(1000, sends: false) { _ in nil }
        }
        #expect(!nodes.recordSilence && nodes.sender.state.usualReportDelay != nil)
    }

    @Test("an upstream that confirms only some mail is never silent")
    func rareConfirmations() {
        var nodes = Nodes()
        nodes.run(2000) { $0 % 50 < 5 ? 2 : nil }
        #expect(!nodes.recordSilence)
    }
}
