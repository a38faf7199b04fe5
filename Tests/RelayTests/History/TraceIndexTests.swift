import Foundation
import Journal
import Logging
import Platform
import Primitives
import TestSupport
import Testing

@testable import DataDirectory
@testable import HistoryRecording

@Suite("Finding a message's frames", .timeLimited)
struct TraceIndexTests {
    /// A journal of 1,000 messages, whose attempts follow in another order.
    private final class Sample {
        let journal = JournalID(ULID(high: 1 << 16, low: 1))
        let ids = (UInt64(0)..<1000).map { MessageID(ULID(high: (10 + $0 / 7) << 16, low: $0)) }
        let temporary: TemporaryDirectory
        let directory: DataDirectory
        let path: String
        var bytes: [UInt8] = []

        init(isLive: Bool = true) throws {
            temporary = try TemporaryDirectory()
            directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
            path = isLive ? directory.journalPath(journal) : "\(directory.historyPath)/\(journal).journal"
            for id in ids {
                let accept = AcceptRecord(
                    id: id, time: id.ulid.time, reversePath: nil, recipients: [Array("ann@example.net".utf8)],
                    content: .inline([]), size: 0)
                try append(.accept(accept))
            }
            try append(.position(1 << 30))
            var random = SeededRandom(seed: 1)
            try attempt(ids.shuffled(using: &random), epoch: 1)
        }

        var indexFolder: String { directory.historyPath + "/index" }

        func append(_ record: Record, epoch: UInt64 = 1) throws {
            try Frame.append(record, epoch: epoch, journal: journal, offset: UInt64(bytes.count), to: &bytes)
        }

        func attempt(_ ids: [MessageID], epoch: UInt64) throws {
            for id in ids {
                let attempt = AttemptRecord(
                    message: id, number: 1, time: id.ulid.time, upstream: "ses", recipientIndices: [0])
                try append(.attempt(attempt), epoch: epoch)
            }
            try writeInPlace()
        }

        func writeInPlace() throws {
            let file = try OpenFile(path, .create)
            try file.truncate(to: 0)
            try file.write(bytes[...], at: 0)
        }

        func newIndex() -> TraceIndex {
            TraceIndex(
                directory: directory, openJournals: JournalFiles(),
                log: LogWriter(level: .error, format: .text, node: "a"))
        }

        /// Compares lookups with a scan of the whole file. Returns the most frames that one of them has visited.
        @discardableResult
        func compare(_ index: TraceIndex) throws -> Int {
            var (all, most) = ([ScannedFrame](), 0)
            try scanTraceFrames(of: journal, in: try OpenFile(path, .read)) { all.append($0) }
            for id in stride(from: 0, to: ids.count, by: 111).map({ ids[$0] }) {
                var found: [ScannedFrame] = []
                try index.scan(for: [id], in: path, of: journal) { found.append($0) }
                #expect(found.filter { $0.record.message == id } == all.filter { $0.record.message == id })
                most = max(most, found.count)
            }
            return most
        }
    }

    @Test("a lookup finds all of a message's frames and few others, also after a restart", arguments: [false, true])
    func findsAll(isLive: Bool) throws {
        let sample = try Sample(isLive: isLive)
        for _ in 0..<2 { #expect(try sample.compare(sample.newIndex()) <= 3 * 128) }
    }

    @Test("a journal may grow, and a new owner may replace its end", arguments: [false, true])
    func changes(restarts: Bool) throws {
        let sample = try Sample()
        let (index, committed) = (sample.newIndex(), sample.bytes)
        try sample.compare(index)
        try sample.attempt(sample.ids, epoch: 1)
        try sample.compare(restarts ? sample.newIndex() : index)
        sample.bytes = committed
        try sample.attempt(sample.ids.reversed(), epoch: 2)
        try sample.compare(restarts ? sample.newIndex() : index)
    }

    @Test("a trace file may be rewritten, as by an erasure")
    func rewritten() throws {
        let sample = try Sample(isLive: false)
        let index = sample.newIndex()
        try sample.compare(index)
        var frames: [ScannedFrame] = []
        try scanTraceFrames(of: sample.journal, in: try OpenFile(sample.path, .read)) { frames.append($0) }
        sample.bytes = []
        for frame in frames.reversed() { try sample.append(try #require(frame.traceRecord(subject: "Hello"))) }
        try writeFileAtomically("\(sample.journal).journal", in: sample.directory.historyPath, sample.bytes)
        try sample.compare(index)
    }

    @Test("frames behind damage are found", arguments: [0xff, 0] as [UInt8])
    func damagedFile(filler: UInt8) throws {
        let sample = try Sample(isLive: false)
        for position in 20_000..<21_000 { sample.bytes[position] = filler }
        try sample.writeInPlace()
        try sample.compare(sample.newIndex())
    }

    @Test("an index that is damaged, or cannot be saved, changes no result")
    func damagedIndex() throws {
        let sample = try Sample()
        let index = sample.newIndex()
        try index.update()
        let name = try #require(try directoryEntries(sample.indexFolder).first)
        try OpenFile("\(sample.indexFolder)/\(name)", .readWrite).write([1, 2, 3][...], at: 1000)
        #expect(try sample.compare(index) <= 3 * 128)
        try FileManager.default.removeItem(atPath: sample.indexFolder)
        try Data().write(to: URL(filePath: sample.indexFolder))
        #expect(try sample.compare(index) <= 3 * 128)
    }

    @Test("an index is deleted with its file")
    func cleansUp() throws {
        let sample = try Sample()
        let index = sample.newIndex()
        try index.update()
        #expect(try directoryEntries(sample.indexFolder).count == 1)
        try removeFile(at: sample.path)
        try index.update()
        #expect(try directoryEntries(sample.indexFolder).isEmpty)
    }
}
