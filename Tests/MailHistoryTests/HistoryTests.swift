import Foundation
import Journal
import Primitives
import Routing
import TestSupport
import Testing

@testable import MailHistory

/// A folder of the test's own, with journals made by hand.
final class Bench {
    let path: String
    let history: MailHistory
    let journal = JournalID(ULID(high: 1, low: 1))
    let start = WallTime(milliseconds: 1_790_000_000_000)
    private(set) var frames: [ScannedFrame] = []
    private var offset: UInt64 = 0

    init() throws {
        let url = FileManager.default.temporaryDirectory.appending(path: "baton-\(UUID().uuidString.prefix(13))")
        try FileManager.default.createDirectory(at: url, withIntermediateDirectories: true)
        path = url.path
        history = MailHistory(directory: path, node: "a")
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func id(_ number: UInt64, after: Duration = .zero) -> MessageID {
        MessageID(ULID(high: UInt64((start + after).milliseconds) << 16, low: number))
    }

    func add(_ record: Record) {
        var bytes: [UInt8] = []
        #expect(throws: Never.self) { try Frame.append(record, epoch: 1, journal: journal, offset: offset, to: &bytes) }
        if let frame = Frame.decodeWithoutContent(bytes, in: 0..<bytes.count, of: journal, at: offset) {
            frames.append(frame)
        }
        offset += UInt64(bytes.count)
    }

    func cut(to count: Int) { frames.removeLast(frames.count - count) }

    func accept(_ id: MessageID, from: String = "shop@example.com", to: [String], user: String = "shop") {
        var record = AcceptRecord(
            id: id, time: id.ulid.time, reversePath: Array(from.utf8), recipients: to.map { Array($0.utf8) },
            content: .inline([]), size: 1000)
        record.user = user
        record.messageIDField = Array("<\(id)@example.com>".utf8)
        add(.accept(record))
    }

    func end(_ id: MessageID, _ recipient: UInt32 = 0, _ status: RecipientResult.Status, _ reply: String = "ok") {
        let code: UInt16 = status == .delivered ? 250 : status == .deferred ? 451 : 550
        add(
            .outcome(
                OutcomeRecord(
                    message: id, attempt: 1, time: id.ulid.time + .seconds(2), upstream: "ses", remoteEndpoint: "",
                    results: [
                        RecipientResult(
                            recipientIndex: recipient, status: status, code: code, enhanced: "5.1.1",
                            reply: Array(reply.utf8),
                            attemptCount: 1)
                    ])))
    }

    /// Reads the frames from this one on, as a process does that has forgotten all since.
    func read(from first: Int = 1, subject: String = "") throws {
        let writer = try HistoryWriter(history, classifier: .standard)
        for (index, frame) in frames.enumerated() where index + 1 >= first {
            try writer.applyFrame(frame, UInt64(index + 1), of: journal, nodes: ["a", "b", "c"]) { _ in subject }
        }
        try writer.commit([:])
    }

    func find(_ change: (inout MailQuery) -> Void = { _ in }) throws -> [MailRow] {
        var query = MailQuery()
        change(&query)
        return try MailHistory(directory: path, node: "a").find(query).rows
    }

    func report(_ by: ReportQuery.Grouping, node: String = "a", nodes: [String] = []) throws -> ReportSums {
        var query = ReportQuery(since: start + .days(-1), until: start + .days(3))
        query.by = by
        query.nodes = nodes
        return try MailHistory(directory: path, node: node).report(query)
    }
}

@Suite("the history of mail", .timeLimited)
struct HistoryTests {
    private func bench() throws -> Bench {
        let bench = try Bench()
        bench.accept(bench.id(1), to: ["Ann@Example.net", "bob@gmail.com"])
        bench.accept(bench.id(2), from: "news@example.org", to: ["ann@example.net"], user: "")
        bench.end(bench.id(1), 0, .delivered)
        bench.end(bench.id(1), 1, .deferred, "greylisted, try again later")
        bench.end(bench.id(2), 0, .failed, "no such user ann@example.net")
        return bench
    }

    @Test("a Message-ID is found in every partition of its index, also after a restart")
    func partitions() throws {
        let bench = try Bench()
        let full = UInt64(PartitionedHashGenerator.rowsPerPartition)
        for number in 1...full + 1 { bench.accept(bench.id(number), to: ["ann@example.net"]) }
        try bench.read()
        bench.accept(bench.id(full + 2), to: ["ann@example.net"])
        try bench.read(from: Int(full) + 2)
        for number in [1, full, full + 1, full + 2] {
            #expect(try bench.find { $0.messageID = "\(bench.id(number))@example.com" }.map(\.id) == [bench.id(number)])
        }
        let file = try Database("\(bench.path)/\(DayFile.fileName(of: RowKey.day(of: bench.start)))", .read)
        #expect(try file.queryInteger("SELECT count(DISTINCT message_hash >> 32) FROM mail") == 2)
    }

    @Test("messages are found by each of their properties, the newest first")
    func find() throws {
        let bench = try bench()
        bench.accept(bench.id(3, after: .days(1)), to: ["ann@example.net"])
        try bench.read(subject: "Your order 1234")
        func found(_ change: (inout MailQuery) -> Void) throws -> [UInt64] { try bench.find(change).map(\.id.ulid.low) }
        #expect(try found { $0.to = "ann@example.net" } == [3, 2, 1])
        #expect(try found { $0.to = "@gmail.com" } == [1])
        #expect(try found { $0.to = "nn" } == [3, 2, 1])
        #expect(try found { $0.to = "%" } == [])
        #expect(try found { $0.from = "news@example.org" } == [2])
        #expect(try found { $0.from = "@example.com" } == [3, 1, 1])
        #expect(try found { $0.user = "shop" } == [3, 1, 1])
        #expect(try found { $0.user = "nobody" } == [])
        #expect(try found { $0.state = .bounced } == [2])
        #expect(try found { $0.upstream = "ses" } == [2, 1, 1])
        #expect(try found { $0.reply = "greylist" } == [1])
        #expect(try found { $0.reply = "451" } == [1])
        #expect(try found { $0.subject = "order 12" } == [3, 2, 1, 1])
        #expect(try found { $0.subject = "\" OR *" } == [3, 2, 1, 1])
        #expect(try found { $0.messageID = "\(bench.id(2))@example.com" } == [2])
        #expect(try found { $0.minimumDelay = .seconds(1) } == [2, 1, 1])
        #expect(try found { $0.since = bench.start + .hours(1) } == [3])
        #expect(try found { $0.until = bench.start + .hours(1) } == [2, 1, 1])
        #expect(try found { $0.limit = 1 } == [3])
        #expect(try found { $0.ids = bench.id(2).ulid...bench.id(2).ulid } == [2])
        let row = try #require(try bench.find { $0.state = .deferred }.first)
        #expect(row.address == "bob@gmail.com" && row.code == 451 && row.reply == "5.1.1 greylisted, try again later")
        #expect(row.delay == .seconds(2) && row.wasDeferred)
    }

    @Test("each frame counts once, wherever the process ended")
    func once() throws {
        let bench = try bench()
        for first in 1...bench.frames.count + 1 { try bench.read(from: first) }
        try bench.read()
        let sums = try bench.report(.provider).groups
        #expect(sums["google"]?.accepted == 1 && sums["google"]?.deferred == 1 && sums["google"]?.delivered == 0)
        #expect(sums["other"]?.accepted == 2 && sums["other"]?.delivered == 1 && sums["other"]?.bounced == 1)
    }

    @Test("a message that was moved to another journal is counted once, with what becomes of it there")
    func moved() throws {
        let bench = try bench()
        try bench.read()
        let writer = try HistoryWriter(bench.history, classifier: .standard)
        let other = JournalID(ULID(high: 2, low: 2))
        // What was deferred is accepted again, and sent: each is committed before the next is read.
        for (number, frame) in [bench.frames[0], bench.frames[2]].enumerated() {
            var frame = frame
            if case .outcome(var outcome) = frame.record {
                outcome.results[0].recipientIndex = 1
                frame.record = .outcome(outcome)
            }
            try writer.applyFrame(frame, UInt64(number + 1), of: other, nodes: ["a"]) { _ in "" }
            try writer.commit([:])
        }
        let sums = try bench.report(.provider).groups
        #expect(sums["google"]?.accepted == 1 && sums["google"]?.delivered == 1)
        #expect(try bench.find { $0.to = "bob@gmail.com" }.map(\.state) == [.delivered])
    }

    @Test("a node that has read more of a journal than the others counts it")
    func furthest() throws {
        let (whole, short) = (try bench(), try bench())
        try whole.read()
        // It was away when the journal came to its end.
        short.cut(to: 2)
        try short.read()
        func positions(_ bench: Bench) throws -> [String: MailHistory.SegmentPosition] {
            try MailHistory(directory: bench.path, node: "a").segmentPositions(since: bench.start, until: bench.start)
        }
        let key = try #require(try positions(whole).keys.first)
        #expect(try positions(whole)[key]?.frames == 5 && positions(short)[key]?.frames == 2)
        var query = ReportQuery(since: whole.start + .days(-1), until: whole.start + .days(3))
        query.nodes = ["a", "b"]
        query.countingNodeBySegment = [key: "b"]
        let a = try MailHistory(directory: short.path, node: "a").report(query)
        let b = try MailHistory(directory: whole.path, node: "b").report(query)
        #expect(a.groups.isEmpty)
        #expect(b.groups.total.accepted == 3)
        #expect(try MailHistory(directory: whole.path, node: "b").find([whole.id(1).ulid]).count == 2)
    }

    @Test("of several nodes that have a journal, the first of those that are asked counts it")
    func nodes() throws {
        let bench = try bench()
        try bench.read()
        func accepted(_ node: String, _ nodes: [String]) throws -> Int {
            try bench.report(.node, node: node, nodes: nodes).groups.total.accepted
        }
        #expect(try ["a", "b", "c"].map { try accepted($0, ["a", "b", "c"]) } == [3, 0, 0])
        #expect(try ["b", "c"].map { try accepted($0, ["b", "c"]) } == [3, 0])
    }

    @Test("sums by domain and sender are the same as those by provider")
    func listed() throws {
        let bench = try bench()
        try bench.read()
        for by in [ReportQuery.Grouping.domain, .sender, .day, .hour, .user, .provider] {
            let sums = try bench.report(by).groups.total
            #expect(sums.accepted == 3 && sums.delivered == 1 && sums.bounced == 1 && sums.deferred == 1, "\(by)")
        }
        let causes = try bench.report(.cause).causes
        #expect(causes["bad-recipient"]?.exampleReply == "550 5.1.1 no such user ann@example.net")
        #expect(causes["greylisted"]?.deferred == 1)
    }

    @Test("a person is erased, and others stay")
    func erase() throws {
        let bench = try bench()
        try bench.read(subject: "words")
        #expect(try bench.history.erase("Ann@example.net", at: bench.start) == 2)
        try bench.history.rewriteAfterErasure(RowKey.day(of: bench.start))
        #expect(try bench.find().map(\.address) == ["bob@gmail.com"])
        #expect(try bench.find { $0.subject = "words" }.count == 1)
        #expect(try bench.report(.cause).causes["bad-recipient"]?.exampleReply == "")
        for name in try FileManager.default.contentsOfDirectory(atPath: bench.path) where name.hasSuffix(".db") {
            let bytes = try Data(contentsOf: URL(filePath: "\(bench.path)/\(name)"))
            #expect(bytes.range(of: Data("ann@example.net".utf8)) == nil, "\(name)")
        }
    }

    private func bound(
        _ bench: Bench, _ limits: MailHistory.Limits = .init(), after days: Int64,
        pressure: () -> MailHistory.DiskPressure
    ) throws -> [MailHistory.DropReason] {
        var reasons: [MailHistory.DropReason] = []
        try bench.history.enforceLimits(
            limits, now: bench.start + .days(days), pressure: pressure, close: { _ in }, dropped: { reasons.append($1) }
        )
        return reasons
    }

    @Test("expired days keep their totals for 13 months, also on a full disk")
    func expiry() throws {
        let bench = try bench()
        try bench.read()
        var limits = MailHistory.Limits()
        #expect(try bound(bench, after: 2) { .none }.isEmpty)
        limits.retention = .days(1)
        #expect(try bound(bench, limits, after: 2) { .none } == [.retention])
        #expect(try bench.find().isEmpty)
        #expect(try bound(bench, limits, after: 397) { .critical }.isEmpty)
        #expect(try bench.report(.provider).groups["other"]?.accepted == 2)
        #expect(try bound(bench, limits, after: 398) { .none }.isEmpty)
        #expect(try bench.report(.provider).groups.isEmpty)
    }

    @Test("disk pressure drops the oldest finished messages first, and later outcomes still count")
    func pressure() throws {
        let bench = try bench()
        for day: Int64 in 1...2 {
            bench.accept(bench.id(3, after: .days(day)), to: ["day\(day)@example.net"])
            bench.end(bench.id(3, after: .days(day)), 0, .delivered)
        }
        try bench.read()
        func left() throws -> [String] { try bench.find().map(\.localPart) }
        #expect(try bound(bench, after: 2) { (try? left().contains("ann")) == true ? .tight : .none } == [.disk])
        #expect(try left() == ["day2", "day1", "bob"])
        #expect(try bound(bench, after: 2) { .tight } == [.disk])
        #expect(try left() == ["day2", "bob"])
        #expect(try bound(bench, after: 2) { .critical } == [.disk])
        bench.end(bench.id(1), 1, .delivered)
        try bench.read()
        let total = try bench.report(.provider).groups.total
        #expect(total.accepted == 5 && total.delivered == 4 && total.bounced == 1)
    }

    @Test("a day counts once if the process ended while it expired")
    func interruptedExpiry() throws {
        let bench = try bench()
        try bench.read()
        let path = "\(bench.path)/\(DayFile.fileName(of: RowKey.day(of: bench.start)))"
        let bytes = try Data(contentsOf: URL(filePath: path))
        #expect(try bound(bench, after: 40) { .none } == [.retention])
        try bytes.write(to: URL(filePath: path))
        #expect(try bench.report(.provider).groups["other"]?.accepted == 2)
    }

    @Test("two messages with the same key stand beside each other")
    func collision() throws {
        let bench = try Bench()
        // Chance of which the parts that the key has are the same.
        let (one, two) = (bench.id(5), bench.id(5 << 20))
        #expect(RowKey(one, 0) == RowKey(two, 0))
        bench.accept(one, to: ["one@example.net"])
        bench.accept(two, to: ["two@example.net"])
        bench.end(two, 0, .delivered)
        bench.end(one, 0, .failed)
        for first in [1, 3] { try bench.read(from: first) }
        let states = try bench.find().sorted { $0.address < $1.address }.map(\.state)
        #expect(states == [.bounced, .delivered])
    }

    @Test("rows that are inserted in batches are all found, also those with the same key")
    func batches() throws {
        let bench = try Bench()
        // Two batches and a few single rows. The last two share the keys of rows in the first and the second batch.
        let numbers: [UInt64] = (1...UInt64(RowWriter.batchSize) * 2 + 3).map { $0 << 4 } + [5 << 24, 45 << 24]
        #expect(Set(numbers.map { RowKey(bench.id($0), 0) }).count == numbers.count - 2)
        for number in numbers {
            bench.accept(bench.id(number), from: "from\(number)@example.com", to: ["to\(number)@example.net"])
            bench.end(bench.id(number), 0, .delivered, "queued as Q\(number)")
        }
        try bench.read(subject: "Your invoice")
        let rows = try bench.find { $0.subject = "invoice" }
        #expect(rows.map(\.id.ulid.low).sorted() == numbers)
        for row in rows {
            let number = row.id.ulid.low
            #expect(
                row.sender == "from\(number)@example.com" && row.localPart == "to\(number)" && row.state == .delivered)
        }
    }

    @Test("a complaint is counted, once")
    func complaint() throws {
        let bench = try bench()
        try bench.read()
        let writer = try HistoryWriter(bench.history, classifier: .standard)
        for _ in 0..<2 { try writer.recordComplaint(bench.id(1), by: "ANN@example.net") }
        #expect(try bench.find { $0.isComplaint = true }.map(\.address) == ["ann@example.net"])
        #expect(try bench.report(.provider).groups["other"]?.complained == 1)
    }
}

extension MailHistory {
    /// Takes steps of two rows, each in a scan of its own, so that every report also tests resuming.
    func report(_ query: ReportQuery) throws -> ReportSums {
        var (sums, position) = (ReportSums(), ReportScan.Position?.none)
        repeat {
            var scan = try ReportScan(self, query, from: position, rowsPerStep: 2)
            try scan.step(into: &sums)
            position = scan.position
        } while position != nil
        return sums
    }
}
