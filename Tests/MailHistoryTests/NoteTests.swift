import Journal
import Primitives
import Routing
import TestSupport
import Testing

@testable import MailHistory

@Suite("notes in the history", .timeLimited)
struct NoteTests {
    /// Ann's mail bounces late. Bob's is blocked at `ses`, resent, confirmed and clicked.
    private func bench() throws -> (Bench, [MailNote.WithRecipientKey]) {
        let bench = try Bench()
        let (id, time) = (bench.id(1), bench.start + .seconds(5))
        bench.accept(id, to: ["Ann@example.net", "bob@example.net"])
        for recipient: UInt32 in 0...1 { bench.end(id, recipient, .delivered) }
        bench.add(
            .resend(CommandRecord(message: id, recipientIndices: [1], time: time, issuedBy: "baton"), upstream: "ses"))
        let results = [RecipientResult(recipientIndex: 1, status: .delivered, code: 250, attemptCount: 2)]
        bench.add(
            .outcome(
                OutcomeRecord(
                    message: id, attempt: 2, time: time, upstream: "other", remoteEndpoint: "", results: results)))
        func note(_ name: String, _ kind: MailNote.Kind, _ upstream: String, _ text: String)
            -> MailNote.WithRecipientKey
        {
            var note = MailNote(kind, at: time + .seconds(1))
            (note.upstream, note.text) = (upstream, text)
            return (MailNote.RecipientKey(id, name + "@example.net"), note)
        }
        let notes = [
            note("ANN", .delivered, "ses", ""), note("ann", .bounced, "ses", "5.1.1 no such user ann@example.net"),
            note("bob", .bounced, "ses", "5.7.1 blocked"), note("bob", .delivered, "other", ""),
            note("bob", .clicked, "", "https://example.com/ann@example.net"), note("bob", .tracked, "", "clicks"),
        ]
        return (bench, notes)
    }

    private func filled() throws -> Bench {
        let (bench, notes) = try bench()
        try bench.read()
        try HistoryWriter(bench.history, classifier: .standard).store(notes)
        return bench
    }

    private func expectTotals(_ bench: Bench, by: ReportQuery.Grouping = .provider) throws {
        let sums = try bench.report(by).groups.total
        #expect([sums.accepted, sums.delivered, sums.bounced] == [2, 1, 1])
        #expect([.resent, .confirmed, .opened, .clicked].map { sums.noteCounts[$0] } == [1, 1, 1, 1])
        #expect(sums.noteCounts.confirmationTimes.count == 1)
    }

    @Test("the order and the repetition of notes and frames do not matter", arguments: 0..<20 as Range<UInt64>)
    func anyOrder(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let (bench, notes) = try bench()
        var frames = Array(bench.frames.enumerated())[...]
        let steps: [MailNote.WithRecipientKey?] = notes + notes + frames.map { _ in nil }
        let writer = try HistoryWriter(bench.history, classifier: .standard)
        for step in steps.shuffled(using: &random) {
            if let step {
                try writer.store([step])
            } else if let (index, frame) = frames.popFirst() {
                try writer.applyFrame(frame, UInt64(index + 1), of: bench.journal, nodes: ["a"]) { _ in "" }
            }
        }
        try writer.commit([:])
        for by in [ReportQuery.Grouping.provider, .domain] { try expectTotals(bench, by: by) }
        let first = try #require(try bench.report(.upstream).groups["ses"])
        #expect([first.delivered, first.bounced, first.noteCounts[.resent]] == [0, 1, 1])
        #expect(try bench.find { $0.state = .bounced }.map(\.localPart) == ["ann"])
        #expect(try bench.find { $0.state = .delivered }.map(\.localPart) == ["bob"])
    }

    @Test("a resent recipient is waiting again")
    func waiting() throws {
        let (bench, _) = try bench()
        bench.cut(to: 4)
        try bench.read()
        #expect(try bench.find { $0.state = .waiting }.map(\.localPart) == ["bob"])
        #expect(try bench.report(.provider).groups["other"]?.finishedCount == 1)
    }

    @Test("totals survive trimming, expiry and copying, and count nothing twice")
    func copies() throws {
        let (whole, trimmed, expired, new) = try (filled(), filled(), filled(), Bench())
        for (bench, rows) in [(trimmed, MailHistory.KeptRows.unfinished), (expired, .none)] {
            try bench.history.rewrite(#require(bench.history.file(of: RowKey.day(of: bench.start))), keeping: rows)
        }
        for (source, target) in [(whole, trimmed), (expired, new), (whole, new), (whole, try Bench())] {
            try CopyTests().copy(from: source, to: target)
            try expectTotals(target)
        }
    }

    @Test("erasure removes an address from all notes, also from repeated ones, and keeps the totals")
    func erasure() throws {
        let bench = try filled()
        _ = try bench.history.erase("ann@example.net", at: bench.start + .hours(1))
        try HistoryWriter(bench.history, classifier: .standard).store(self.bench().1)
        // This instance has not loaded the erasures, so it shows what is stored.
        let stored = try MailHistory(directory: bench.path, node: "a").notes(on: bench.id(1))
        let text = "\(stored) \(try bench.report(.cause))"
        #expect(stored.count == 5 && !text.contains("ann@"))
        try expectTotals(bench)
    }

    @Test("missing notes cause a copy only if they were already missing in the previous plan")
    func plan() {
        func plan(_ counts: [Int], after earlier: CopyPlan? = nil) -> CopyPlan {
            let inventories = zip(["a", "b"], counts).map {
                CopyPlan.Inventory(
                    node: $0, segments: ["j": .init(frames: 1, nodes: "a b", events: 1, hasRows: true, notes: $1)])
            }
            return CopyPlan(
                day: 1, me: "b", inventories: inventories, copies: 2, earlierNotes: earlier?.highestNoteCounts ?? [:])
        }
        let first = plan([5, 4])
        #expect(first.journalsToCopyBySource.isEmpty && !first.isFullyReplicated)
        #expect(plan([9, 8], after: first).journalsToCopyBySource.isEmpty)
        #expect(plan([5, 4], after: first).journalsToCopyBySource == ["a": ["j"]])
    }
}
