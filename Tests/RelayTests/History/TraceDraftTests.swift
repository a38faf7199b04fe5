import Crashes
import Foundation
import Journal
import Logging
import MailHistory
import Platform
import Primitives
import TestSupport
import Testing

@testable import DataDirectory
@testable import HistoryRecording

@Suite("Drafts of trace files", .timeLimited)
struct TraceDraftTests {
    /// A journal of three delivered messages. The first is older than the journal, as after a move from a damaged one.
    private final class Sample {
        static let oldest = WallTime(milliseconds: 1000)

        let journal = JournalID(ULID(high: 2000 << 16, low: 1))
        let temporary: TemporaryDirectory
        let directory: DataDirectory
        let erasures: Erasures
        var bytes: [UInt8] = []
        var frames: [ScannedFrame] = []

        init() throws {
            temporary = try TemporaryDirectory()
            directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
            erasures = MailHistory(directory: directory.historyPath, node: "a").erasures
            let origin = directory.replica
            try append(
                .open(JournalOpenRecord(cluster: "mail", origin: origin, replicas: [origin], time: journal.ulid.time)))
            for number in UInt64(0)..<3 {
                let id = MessageID(ULID(high: (1000 + 1000 * number) << 16, low: number))
                let accept = AcceptRecord(
                    id: id, time: id.ulid.time, reversePath: nil, recipients: [Array("to\(number)@example.net".utf8)],
                    content: .inline(Array("Subject: Hello\r\n\r\nSecret\r\n".utf8)), size: 26)
                let outcome = OutcomeRecord(
                    message: id, attempt: 1, time: id.ulid.time, upstream: "ses", remoteEndpoint: "",
                    results: [RecipientResult(recipientIndex: 0, status: .delivered)])
                for record in [.accept(accept), .body(StreamID(1), [1]), .outcome(outcome)] as [Record] {
                    try append(record)
                }
            }
        }

        func append(_ record: Record) throws {
            let start = bytes.count
            try Frame.append(record, epoch: 1, journal: journal, offset: UInt64(start), to: &bytes)
            frames.append(
                try #require(Frame.decodeWithoutContent(bytes, in: start..<bytes.count, of: journal, at: UInt64(start)))
            )
        }

        func drafts(of frames: some Sequence<ScannedFrame>, subject: String? = nil, limit: Int = .max) -> TraceDrafts {
            let drafts = TraceDrafts(maximumTotalSize: limit)
            for frame in frames { drafts.add(frame, subject: subject, of: journal) }
            return drafts
        }

        /// The trace file that is written when the journal is deleted.
        func traceFile(_ drafts: TraceDrafts = TraceDrafts(), subjects: Bool = false) throws -> [UInt8] {
            try Data(bytes).write(to: URL(filePath: directory.journalPath(journal)))
            let log = LogWriter(level: .error, format: .text, node: "a")
            let history = TraceFiles(
                directory: directory, limits: TraceFiles.Limits(), erasures: erasures, drafts: drafts,
                index: TraceIndex(directory: directory, openJournals: JournalFiles(), log: log),
                quarantine: QuarantinedItems(), log: log, keepsSubjects: { subjects })
            history.save(journal, try OpenJournal(journal, OpenFile(directory.journalPath(journal), .read)))
            let path = "\(directory.historyPath)/\(journal).journal"
            let content = try #require(try readFile(path))
            try removeFile(at: path)
            return content
        }
    }

    @Test("the trace file is the same wherever the draft ends", arguments: [false, true])
    func everyPrefix(subjects: Bool) throws {
        let sample = try Sample()
        let expected = try sample.traceFile(subjects: subjects)
        for count in 0...sample.frames.count {
            let drafts = sample.drafts(of: sample.frames.prefix(count), subject: subjects ? "Hello" : nil)
            #expect(try sample.traceFile(drafts, subjects: subjects) == expected, "\(count) frames")
            #expect(drafts.take(sample.journal) == nil)
        }
    }

    @Test("a stale copy's trace ends before a message that may never have been committed")
    func uncommittedAccept() throws {
        let sample = try Sample()
        let complete = try sample.traceFile()
        let id = MessageID(ULID(high: 9000 << 16, low: 9))
        let accept = AcceptRecord(
            id: id, time: id.ulid.time, reversePath: nil, recipients: [Array("late@example.net".utf8)],
            content: .inline([]), size: 0)
        try sample.append(.accept(accept))
        #expect(try sample.traceFile() == complete)
        try sample.append(.retire)
        #expect(String(decoding: try sample.traceFile(), as: UTF8.self).contains(bytes: "late@"))
    }

    @Test("frames that the draft has are not read again")
    func readsOnce() throws {
        let sample = try Sample()
        let expected = try sample.traceFile()
        for index in 0..<Int(sample.frames[5].end) { sample.bytes[index] = 0xff }
        #expect(try sample.traceFile(sample.drafts(of: sample.frames[...5])) == expected)
    }

    @Test("repeated frames and frames after a missing one are ignored")
    func outOfOrder() throws {
        let sample = try Sample()
        let drafts = sample.drafts(of: sample.frames[..<3] + sample.frames[..<4] + sample.frames[5...])
        #expect(try sample.traceFile(drafts) == sample.traceFile())
    }

    @Test("an address that was erased after the draft was made is not written")
    func erasure() throws {
        let sample = try Sample()
        let drafts = sample.drafts(of: sample.frames)
        try sample.erasures.add([sample.erasures.entry(for: "to0@example.net", at: Sample.oldest)])
        let text = String(decoding: try sample.traceFile(drafts), as: UTF8.self)
        #expect(!text.contains(bytes: "to0@") && text.contains(bytes: "to1@"))
    }

    @Test("subjects are not written once they have been turned off")
    func subjectsTurnedOff() throws {
        let sample = try Sample()
        #expect(try sample.traceFile(sample.drafts(of: sample.frames, subject: "Hello")) == sample.traceFile())
    }

    @Test("drafts stop growing at the limit, and discarding one frees its share")
    func limit() throws {
        let sample = try Sample()
        let drafts = sample.drafts(of: sample.frames, limit: 1)
        drafts.discardAll(but: [])
        #expect(drafts.take(sample.journal) == nil)
        for frame in sample.frames { drafts.add(frame, subject: nil, of: sample.journal) }
        #expect(drafts.take(sample.journal)?.endOffset == sample.frames[0].end)
    }

    @Test("a checkpoint discards the draft")
    func checkpoint() throws {
        let sample = try Sample()
        try sample.append(.checkpoint(retained: []))
        #expect(sample.drafts(of: sample.frames).take(sample.journal) == nil)
    }
}
