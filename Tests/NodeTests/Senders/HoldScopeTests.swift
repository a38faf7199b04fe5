import Primitives
import TestSupport
import Testing

@testable import Node

@Suite("a hold covers the offending mail, and only that", .timeLimited) struct HoldScopeTests {
    private let reset = SampleMail(subject: "Your password", tags: ["production"])

    @Test(arguments: 0..<scaled(1, full: 4), OrdinaryTraffic.Sender.allCases)
    func aYearOfOrdinaryMailIsNotHeld(seed: Int, sender: OrdinaryTraffic.Sender) throws {
        var (watches, traffic) = (Watches(seed, nodes: seed % 2 == 0 ? 3 : 1), OrdinaryTraffic(sender, seed: seed))
        var delivered = 0
        for day in 0..<scaled(2, full: 365) {
            let end = watches.now.instant + .days(1)
            for (messages, gap) in traffic.day(day, at: watches.now.wall) {
                for mail in messages {
                    delivered += watches.submit(mail)
                    watches.wait(gap)
                }
                watches.wait(.minutes(10))
            }
            watches.wait(end - watches.now.instant)
            for node in watches.nodes.indices { _ = watches.nodes[node].expire(at: watches.now) }
            try #require(watches.held == [], "day \(day)")
        }
        #expect(delivered > 500)
    }

    /// Sends to unknown addresses, and returns the number of bounces.
    private func sendBadList(_ watches: inout Watches, _ describe: (inout SampleMail, Int) -> Void) -> Int {
        (0..<200).reduce(0) { bounces, number in
            var mail = SampleMail(to: (0..<3).map { "gone\(number)-\($0)@example.net" })
            describe(&mail, number)
            watches.wait(.milliseconds(100))
            return bounces + watches.submit(mail)
        }
    }

    @Test(arguments: ["--list news", "--tag offer,production", "--traffic bulk", "--tag production --traffic bulk"])
    func aBadListSparesOtherMail(options: String) {
        var watches = Watches(1)
        let bounces = sendBadList(&watches) { mail, number in
            mail.list = options.contains("list") ? "news" : nil
            mail.tags = ["user-\(number)"] + ["production", "offer"].filter { options.contains($0) }
            mail.isBulk = options.contains("bulk")
        }
        watches.submit(SampleMail(to: ["gone@example.net"]))
        watches.wait(.seconds(1))
        let delivered = watches.submit(reset)
        #expect(bounces <= 170 && delivered == 1)
        #expect(watches.held == ["--user shop " + options])
    }

    @Test(arguments: [1, 10, 30, 55], [false, true])
    func aLeakedKeyGainsNothingFromChangingItsTags(period: Int, usesLists: Bool) {
        var watches = Watches(period)
        let bounces = sendBadList(&watches) { mail, number in
            if usesLists { mail.list = "l\(number / period)" } else { mail.tags = ["t\(number / period)"] }
        }
        #expect(bounces <= 300)
    }

    @Test(arguments: [false, true]) func lateReportsOnAHeldListDoNotHoldItsSender(isReleased: Bool) {
        var watches = Watches(1)
        let mail = SampleMail(list: "news")
        for node in watches.nodes.indices { watches.nodes[node].recordCategoryNames(mail.names) }
        let sent = watches.send(600, reported: 1)
        watches.wait(.minutes(1))
        watches.report(sent, on: mail)
        watches.wait(.minutes(1))
        #expect(watches.held == ["--user shop --list news"])
        if isReleased { watches.releaseAll() }
        for known in [mail, nil] { watches.report(sent, on: known) }
        watches.wait(.minutes(1))
        #expect(watches.held.count == (isReleased ? 0 : 1))
    }

    @Test func manyDeadDomainsCount() {
        var watches = Watches(1)
        _ = sendBadList(&watches) { $0.to = ["ann@closed\($1).example"] }
        #expect(watches.held == ["--user shop"])
    }

    @Test(arguments: [(1, 1), (30, 1), (1, 15)])
    func aLoopSparesOtherMailToItsRecipients(recipients: Int, loops: Int) {
        var (watches, delivered) = (Watches(1), 0)
        for _ in 0..<120 {
            let request = watches.random.next()
            for loop in 0..<loops {
                delivered += watches.submit(
                    SampleMail(bcc: (1..<recipients).map { "r\($0)@example.com" }, body: "\(loop)", request: request))
            }
            watches.wait(.milliseconds(100))
        }
        let resets = watches.submit(reset)
        #expect(delivered <= 100 * recipients * loops && resets == 1)
        #expect(watches.held.count == min(loops, 11))
    }
}
