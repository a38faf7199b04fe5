import Primitives
import TestSupport
import Testing

@testable import Node

@Suite(.timeLimited) struct SenderWatchTests {
    @Test(arguments: 0..<10, [0, 3, 10, 50, 1000, 20_000])
    func aLoopIsHeldWithin100Copies(seed: Int, milliseconds: Int) {
        var watches = Watches(seed)
        for number in 0..<100 {
            if number == 30, seed % 2 == 0 { watches.nodes.removeLast() }
            watches.copy("invoice", date: Int32(number * milliseconds / 1000))
            watches.copy("other \(number)")
            watches.wait(.milliseconds(milliseconds))
        }
        #expect(watches.isHeld)
    }

    @Test(arguments: 0..<3) func anAlertMailboxAndABacklogAreNoLoop(seed: Int) {
        var watches = Watches(seed)
        for minute in Int32(0)..<1440 { watches.copy("queued by the client", date: minute * 60) }
        for host in 0..<5000 { watches.copy("host \(host % 1000) is down") }
        for _ in 0..<1440 {
            watches.copy("the disk is full")
            watches.wait(.seconds(Int.random(in: 55...65, using: &watches.random)))
        }
        #expect(watches.isQuiet)
    }

    @Test(arguments: 0..<scaled(1, full: 5), [(0.8, 0), (0.8, 60), (0.15, 0), (0.3, 30)])
    func aBadListIsHeldWithin300BouncesDespiteAGoodPast(seed: Int, list: (share: Double, delay: Int)) {
        var watches = Watches(seed)
        for _ in 0..<200 {
            watches.send(5000)
            watches.wait(.minutes(5))
        }
        var (pending, reported) = ([WallTime](), 0)
        while !watches.isHeld, reported < 1000 {
            if reported > 60, watches.nodes.count == 3 { watches.nodes.removeLast() }
            pending += watches.send(10, reported: list.share)
            let due = Array(pending.prefix { $0 + .seconds(list.delay) <= watches.now.wall })
            pending.removeFirst(due.count)
            watches.report(due)
            reported += due.count
            watches.wait(.milliseconds(100))
        }
        #expect(reported <= 300)
    }

    /// The reports come at once and hours later, among a trickle of other mail, after the sending node has restarted.
    @Test(arguments: 0..<5) func aNewsletterWithThreePercentBouncesPasses(seed: Int) {
        var (watches, bounces) = (Watches(seed), [WallTime]())
        for _ in 0..<200 {
            bounces += watches.send(250, reported: 0.03, on: 0)
            watches.wait(.seconds(1))
        }
        watches.wait(.seconds(5))
        watches.nodes[0] = SenderWatch(at: watches.now.instant)
        for _ in 0..<100 {
            watches.send(1)
            watches.wait(.minutes(2))
        }
        watches.report(bounces)
        watches.report(bounces.filter { _ in watches.random.chance(1.0 / 30) }, .init(complained: 1))
        watches.wait(.seconds(1))
        #expect(bounces.count > 1300 && watches.isQuiet)
    }

    @Test func complaintsHold() {
        var watches = Watches(1)
        let complaints = watches.send(5000, reported: 0.01)
        watches.wait(.hours(3))
        watches.report(complaints, .init(complained: 1))
        watches.wait(.seconds(1))
        #expect(watches.isHeld)
    }

    @Test func aReleaseForgetsOldCountsButNotNewOnes() {
        var watches = Watches(1)
        let bounces = watches.send(600, reported: 1)
        watches.report(bounces)
        for _ in 0..<100 { watches.copy("invoice") }
        watches.wait(.seconds(5))
        #expect(watches.isHeld)
        watches.releaseAll()
        watches.wait(.seconds(2))
        watches.report(bounces + watches.send(10, reported: 1))
        for _ in 0..<10 { watches.copy("invoice") }
        watches.wait(.seconds(1))
        #expect(watches.isQuiet)
        watches.report(watches.send(200, reported: 1))
        watches.wait(.seconds(1))
        #expect(watches.isHeld)
    }

    @Test func memoryIsBoundedAndKeepsTheLargeSender() throws {
        var watches = Watches(1)
        let (shop, bounces) = (watches.scope, watches.send(500, reported: 1))
        for number in 0..<6000 {
            watches.scope = SenderScope(user: "user\(number)")
            watches.send(1)
            watches.wait(.milliseconds(10))
        }
        #expect(
            watches.nodes.allSatisfy {
                max($0.cohorts.count, $0.recipientsThisHour.count) <= SenderWatch.maximumSenders
            })
        watches.scope = shop
        watches.report(bounces)
        #expect(watches.isHeld)
    }

    @Test func missedGossipIsNoticed() throws {
        var (sender, receiver, value) = (SenderGossip(), SenderGossip(), [UInt8]())
        for (batches, hasGap) in [(10, false), (20, true)] {
            for _ in 0..<batches {
                sender.add(copy: 1)
                value = sender.takeGossipUpdate(incarnation: 1, nodes: 3, names: CategoryNames()) ?? []
            }
            let news = receiver.read(value, from: "a")
            #expect(news.hasGap == hasGap && news.copyCountsByHash.count == min(batches, 16))
        }
    }

    @Test func volumeIsComparedWithLastMonthsNewsletter() {
        let start = WallTime(milliseconds: 1_800_000_000_000)
        var usual = PeakHourlyVolume(100, at: start)
        #expect(
            !usual.isExceeded(by: 50_000, at: start + .hours(5)) && usual.isExceeded(by: 50_000, at: start + .days(2)))
        for day in Int64(2)..<365 {
            let count = day % 31 == 2 ? 50_000 - Int(day) : 100
            #expect(day == 2 || !usual.isExceeded(by: count, at: start + .days(day)))
            usual.add(hour: count, at: start + .days(day))
        }
        #expect(PeakHourlyVolume(usual.recordValue) == usual)
    }

    @Test(arguments: 0..<20) func aSketchDependsOnlyOnWhatAReaderSees(seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        func key(_ subject: String, _ text: String) -> UInt64 {
            let id = random.next()
            let header = Array(
                "Message-ID: <\(id)@x>\r\nDATE: 1 Dec 2026 01:02:03 +0000\r\nSubject: a\r\n \(subject)\r\n\r\n".utf8)
            let body = Array(
                "--\(id)\r\nContent-Type: multipart/related;\r\n boundary=\(id)\r\n\r\n\(text)\r\n--\(id)--\r\n".utf8)
            let cut = Int.random(in: body.indices, using: &random)
            var sketch = ContentSketch(header: header + body[..<cut])
            sketch.add(header + body[..<cut])
            sketch.add(Array(body[cut...]))
            #expect(sketch.dateHeaderSecondOfDay == 3723)
            return sketch.contentHash
        }
        #expect(Set([key("b", "pay"), key("b", "pay")]).count == 1)
        #expect(Set([key("b", "pay"), key("c", "pay"), key("b", "paid")]).count == 3)
    }
}
