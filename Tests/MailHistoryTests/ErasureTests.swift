import Foundation
import Journal
import Primitives
import TestSupport
import Testing

@testable import MailHistory

@Suite("erasure records and redacted frames", .timeLimited)
struct ErasureTests {
    private let ann = "ann@example.net"

    private func reopened(_ bench: Bench, cluster: String = "") throws -> Erasures {
        let erasures = MailHistory(directory: bench.path, node: "a", cluster: cluster).erasures
        try erasures.load()
        return erasures
    }

    @Test("keys are random and travel with their entries, and a node reuses a key that it knows")
    func keys() throws {
        let (first, second, third) = (try Bench(), try Bench(), try Bench())
        for bench in [first, second] { _ = try bench.history.erase(ann, at: bench.start) }
        let entries = [first, second].flatMap { $0.history.erasures.entries(after: "", limit: 10) }
        #expect(Set(entries.map(\.hash)).count == 2)
        try third.history.erasures.add([entries[0]])
        _ = try third.history.erase("bob@example.net", at: third.start)
        let erasures = try reopened(third, cluster: "another")
        #expect(erasures.appliesToAddress("Ann@example.net", at: third.start))
        #expect(!erasures.appliesToAddress(ann, at: third.start + .milliseconds(1)))
        #expect(erasures.entries(after: "", limit: 10).map(\.key) == [entries[0].key, entries[0].key])
    }

    @Test("entries that were stored without a key still apply, and are swept")
    func withoutKey() throws {
        let bench = try Bench()
        let hash = hexadecimal(Array(hmacSHA256(key: Array("history erasure c".utf8), Array(ann.utf8)).prefix(16)))
        try Database("\(bench.path)/erasures.db", .create).execute(
            """
            CREATE TABLE erasures (hash TEXT PRIMARY KEY, time INTEGER NOT NULL, is_pending INTEGER NOT NULL) WITHOUT ROWID;
            INSERT INTO erasures VALUES ('\(hash)', \(bench.start.milliseconds), 0);
            """)
        let erasures = try reopened(bench, cluster: "c")
        #expect(erasures.appliesToAddress(ann, at: bench.start) && erasures.unsweptEntries.count == 1)
    }

    @Test("progress survives a restart, and a sweep does not count for a later erasure of the same address")
    func progress() throws {
        let bench = try Bench()
        let erasures = bench.history.erasures
        let (early, late) = (
            erasures.entry(for: ann, at: bench.start), erasures.entry(for: ann, at: bench.start + .days(1))
        )
        #expect(erasures.progress(of: early.id) == .unknown && erasures.progress(of: "x") == nil)
        try erasures.add([early])
        #expect(try reopened(bench).progress(of: early.id) == .pending)
        #expect(erasures.progress(of: late.id) == .unknown)
        try erasures.add([late])
        try erasures.markPendingApplied()
        try erasures.markSwept([early])
        #expect(try reopened(bench).progress(of: late.id) == .unswept)
        try erasures.markSwept([late])
        #expect(try reopened(bench).progress(of: early.id) == .complete)
    }

    @Test("an address is found in replies, labels and URLs, but not inside another address")
    func quotes() throws {
        let bench = try Bench()
        _ = try bench.history.erase(ann, at: bench.start)
        for text in ["<Ann@example.net>: unknown", "user=\(ann)", "https://example.com/?to=\(ann)&x=1", "to \(ann)."] {
            #expect(bench.history.erasures.hasErasedAddress(in: text, at: bench.start), "\(text)")
        }
        #expect(!bench.history.erasures.hasErasedAddress(in: "jo\(ann)", at: bench.start))
    }

    @Test("redacted frames lack the person, and rebuild the same history even without the erasure")
    func frames() throws {
        let (original, rebuilt) = (try Bench(), try Bench())
        original.accept(original.id(1), to: [ann, "bob@example.org"])
        original.accept(original.id(2), from: ann, to: ["cat@example.org"])
        original.end(original.id(1), 0, .failed, "ann is unknown")
        original.end(original.id(1), 1, .delivered, "queued as 17")
        original.end(original.id(2), 0, .delivered, "from <\(ann)> ok")
        _ = try original.history.erase(ann, at: original.start)
        var (redaction, again) = (FrameRedaction(original.history.erasures), FrameRedaction(original.history.erasures))
        for frame in original.frames {
            let record = redaction.redacted(frame.record.withEmptyContent)
            #expect(again.redacted(record) == record)
            let bytes = try Frame.encode(record, epoch: 1, journal: rebuilt.journal, offset: 0)
            #expect(Data(bytes).range(of: Data("ann".utf8)) == nil)
            rebuilt.add(record)
        }
        for bench in [original, rebuilt] { try bench.read() }
        #expect(try rebuilt.find().map(\.reply) == ["5.1.1 queued as 17"])
        #expect(try rebuilt.find() == original.find())
        #expect(try rebuilt.report(.cause) == original.report(.cause))
    }

    @Test("after a checkpoint, a copy with gaps numbers frames like a complete one")
    func numbers() throws {
        let bench = try Bench()
        for number: UInt64 in 1...3 { bench.accept(bench.id(number), to: [ann]) }
        bench.add(.checkpoint(retained: [bench.id(3)]))
        bench.end(bench.id(3), 0, .delivered)
        var (whole, gapped) = (HistoryWriter.ReadPosition(), HistoryWriter.ReadPosition())
        for frame in bench.frames { _ = whole.advance(to: frame) }
        for frame in bench.frames.dropFirst(2) { _ = gapped.advance(to: frame) }
        #expect(gapped.lastFrameNumber == whole.lastFrameNumber)
    }

    @Test("a directory that cannot be read is an error, not an empty history")
    func unreadable() throws {
        let history = MailHistory(directory: try Bench().path + "/missing", node: "a")
        #expect(throws: DatabaseError.self) { try history.find(MailQuery()) }
    }
}

extension Record {
    /// A scanned accept only says where its content is, and cannot be encoded.
    fileprivate var withEmptyContent: Record {
        guard case .accept(var accept) = self else { return self }
        accept.content = .inline([])
        return .accept(accept)
    }
}
