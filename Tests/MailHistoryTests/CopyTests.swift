import Foundation
import Primitives
import Routing
import TestSupport
import Testing

@testable import MailHistory

@Suite("copying history between nodes", .timeLimited)
struct CopyTests {
    /// Three messages: accepted in frames 1 to 3, finished in frames 4 to 6.
    private func bench() throws -> Bench {
        let bench = try Bench()
        for (number, name) in ["ann", "bob", "cat"].enumerated() {
            bench.accept(bench.id(UInt64(number + 1)), to: ["\(name)@example.net"])
        }
        bench.end(bench.id(1), 0, .failed, "no such user <ann@example.net>")
        for number: UInt64 in 2...3 { bench.end(bench.id(number), 0, .delivered) }
        return bench
    }

    /// Copies every segment, one row per page, and stops after so many pages.
    func copy(from source: Bench, to target: Bench, pages: Int = .max) throws {
        let day = RowKey.day(of: source.start)
        let ids = try source.history.segmentPositions(of: day).keys.sorted().compactMap { ULID(text: $0) }
        let totals = try source.history.totals(of: ids, day: day)
        var (next, left) = (Int64?.some(-1), pages)
        while let after = next {
            guard left > 0 else { return }
            let page = try #require(try source.history.rows(of: ids, day: day, after: after, limit: 1))
            try HistoryWriter(target.history, classifier: .standard).store(page, day: day, withSubjects: true)
            (next, left) = (page.next, left - 1)
        }
        try target.history.store(totals, day: day, isExpired: false, hasRows: true)
    }

    @Test("wherever a copy stopped and whatever the receiver read itself, the next copy makes it exact")
    func converges() throws {
        let source = try bench()
        try source.read(subject: "words")
        for pages in 0...4 {
            // Starting after the first frame leaves a gap.
            for first in 1...7 {
                let target = try bench()
                try copy(from: source, to: target, pages: pages)
                try target.read(from: first, subject: "words")
                let day = RowKey.day(of: source.start)
                if try target.history.segmentPositions(of: day) != source.history.segmentPositions(of: day) {
                    try copy(from: source, to: target)
                }
                #expect(
                    try target.find { $0.subject = "words" } == source.find(), "\(pages) pages, from frame \(first)")
                for by in [ReportQuery.Grouping.cause, .domain] {
                    #expect(try target.report(by) == source.report(by), "\(pages) pages, from frame \(first)")
                }
            }
        }
    }

    @Test("a source that is refilling its damaged file does not pass off some of a segment's rows as all")
    func sourceRefilling() throws {
        let intact = try bench()
        try intact.read()
        let refilling = try Bench()
        func page() throws -> SegmentRows? {
            try refilling.history.rows(
                of: [intact.journal.ulid], day: RowKey.day(of: intact.start), after: -1, limit: 10)
        }
        try copy(from: intact, to: refilling, pages: 1)
        #expect(try page() == nil)
        try copy(from: intact, to: refilling)
        #expect(try page()?.count == 3)
    }

    @Test("a gap is stored until it is filled, and totals fit only a reader at their own frame")
    func gaps() throws {
        let (source, target) = (try bench(), try bench())
        source.cut(to: 5)
        try source.read()
        let (day, journal) = (RowKey.day(of: source.start), source.journal)
        let totals = try #require(try source.history.totals(of: [journal.ulid], day: day).first)
        let writer = try HistoryWriter(target.history, classifier: .standard)
        writer.gaps.add(in: journal, before: 4)
        for (number, expected) in [(4, MailHistory.Alignment.behind), (5, .aligned), (6, .ahead)] {
            var position = HistoryWriter.ReadPosition()
            position.lastFrameNumber = UInt64(number)
            try writer.applyFrame(target.frames[number - 1], UInt64(number), of: journal, nodes: []) { _ in "" }
            try writer.commit([journal: position])
            #expect(try target.history.alignment(with: totals, day: day, gap: 4) == expected)
        }
        #expect(try target.history.alignment(with: totals, day: day, gap: 2) == .obsolete)
        try writer.gaps.markFilled([totals.journal: 2])
        #expect(try MailHistory(directory: target.path, node: "a").gaps() == [totals.journal: 4])
        try writer.gaps.markFilled([totals.journal: 4])
        #expect(try target.history.gaps().isEmpty)
    }

    @Test("a copy omits what the receiver has erased, and keeps the totals")
    func erased() throws {
        let (source, target) = (try bench(), try Bench())
        try source.read()
        _ = try target.history.erase("ann@example.net", at: source.start)
        try copy(from: source, to: target)
        #expect(try target.find().map(\.localPart) == ["cat", "bob"])
        let cause = try #require(try target.report(.cause).causes["bad-recipient"])
        #expect(cause.bounced == 1 && cause.exampleReply.isEmpty)
    }

    @Test("an erasure from another node spares later mail")
    func laterMail() throws {
        let bench = try bench()
        bench.accept(bench.id(4, after: .seconds(1)), to: ["ann@example.net"])
        try bench.read()
        try bench.history.erasures.add([bench.history.erasures.entry(for: "Ann@example.net", at: bench.start)])
        try bench.history.applyErasures(to: RowKey.day(of: bench.start))
        #expect(try bench.find { $0.to = "ann" }.map(\.id.ulid.low) == [4])
    }

    @Test("malformed rows are refused, and nothing of their page is stored")
    func malformed() throws {
        let (source, target) = (try bench(), try Bench())
        try source.read()
        let day = RowKey.day(of: source.start)
        let page = try #require(try source.history.rows(of: [source.journal.ulid], day: day, after: -1, limit: 10))
        let changes: [(inout SegmentRows.Row) -> Void] = [
            { $0.id = "x" }, { $0.journal = "" }, { $0.texts = [] }, { $0.numbers[0] = -1 }, { $0.numbers[2] = 99 },
            { $0.numbers[3] = .max }, { $0.id = source.id(1, after: .days(1)).description },
        ]
        let writer = try HistoryWriter(target.history, classifier: .standard)
        for change in changes {
            var page = page
            change(&page.rows[2])
            #expect(throws: DatabaseError.self) { try writer.store(page, day: day, withSubjects: true) }
            try writer.commit([:])
        }
        #expect(try target.find().isEmpty)
    }

    @Test("for every state of five nodes, the plans add exactly the missing copies")
    func plans() {
        let names = ["a", "b", "c", "d", "e"]
        let whole = MailHistory.SegmentPosition(frames: 9, nodes: "a b c", events: 8, hasRows: true)
        let gap = MailHistory.SegmentPosition(frames: 9, nodes: "a b c", events: 2, hasRows: true)
        // Two bits per node: 0 has nothing, 1 has a gap, 2 is reading the journal, 3 has all.
        for code in 0..<1 << 10 {
            let states = names.indices.map { code >> (2 * $0) & 3 }
            guard states.contains(3) else { continue }
            let inventories = zip(names, states).map { name, state in
                CopyPlan.Inventory(
                    node: name, segments: state == 3 ? ["j": whole] : state == 1 ? ["j": gap] : [:],
                    framesReadByJournal: state == 2 ? ["j": 4] : state == 1 ? ["j": 9] : [:])
            }
            var fetching = 0
            for (name, state) in zip(names, states) {
                let plan = CopyPlan(day: code, me: name, inventories: inventories.shuffled(), copies: 3)
                guard let source = plan.journalsToCopyBySource.keys.first else { continue }
                #expect(state < 2 && inventories.contains { $0.node == source && $0.segments["j"] == whole })
                fetching += 1
            }
            #expect(fetching == max(0, 3 - states.count { $0 >= 2 }), "\(states)")
        }
    }

    @Test("a report with many counters is split into adjacent periods")
    func split() {
        var query = ReportQuery(since: MailHistory.start(of: 10) + .hours(1), until: MailHistory.start(of: 15))
        for day in 8...16 { for journal in 0..<2 { query.countingNodeBySegment["\(day).\(journal)"] = "a" } }
        let parts = query.split(maximumCounters: 4)
        #expect(parts.map(\.since) == [query.since, MailHistory.start(of: 12), MailHistory.start(of: 14)])
        #expect(parts.map(\.until) == [MailHistory.start(of: 12), MailHistory.start(of: 14), query.until])
        #expect(parts.map { $0.countingNodeBySegment.keys.sorted().first } == ["10.0", "12.0", "14.0"])
    }
}
