import Foundation
import Journal
import Node
import Primitives
import Synchronization
import TestSupport
import Testing

@testable import Cluster
@testable import DataDirectory
@testable import Platform
@testable import Relay

@Suite("Compacting a journal's file", .timeLimited)
struct CompactionTests {
    /// Twenty messages, of which the checkpoint lists every fifth.
    private struct Sample {
        let journal = JournalID(ULID(high: 1 << 20, low: 3))
        var bytes: [UInt8] = []
        var offsets: [UInt64] = []
        var checkpoint: Range<UInt64> = 0..<0

        init() {
            let time = WallTime(milliseconds: 1)
            let origin = ReplicaID(node: "a", disk: DiskID(.zero))
            append(.open(JournalOpenRecord(cluster: "mail", origin: origin, replicas: [origin], time: time)))
            let ids = (0..<20).map { MessageID(ULID(high: 2 << 20, low: $0)) }
            for (number, id) in ids.enumerated() {
                let content = AcceptRecord.Content.inline(Array(repeating: UInt8(number + 65), count: 20_000))
                append(
                    .accept(
                        AcceptRecord(id: id, time: time, reversePath: nil, recipients: [[1]], content: content, size: 1)
                    ))
            }
            checkpoint = append(.checkpoint(retained: ids.filter { $0.ulid.low % 5 == 0 }))
        }

        @discardableResult
        mutating func append(_ record: Record) -> Range<UInt64> {
            offsets.append(UInt64(bytes.count))
            #expect(throws: Never.self) {
                try Frame.append(record, epoch: 1, journal: journal, offset: UInt64(bytes.count), to: &bytes)
            }
            return offsets[offsets.count - 1]..<UInt64(bytes.count)
        }

        /// Appends a frame, and returns the request that writes it.
        mutating func seal(mark: UInt64) -> DiskThread.Job {
            let start = append(.seal).lowerBound
            return .request(.write(journal, offset: start, Array(bytes[Int(start)...]), DiskWriteSequence(mark)))
        }

        func start(on disk: TestDisk) {
            disk.thread.enqueue(.request(.write(journal, offset: 0, bytes, DiskWriteSequence(1))))
            disk.thread.enqueue(.request(.compact(journal, checkpoint: checkpoint, end: UInt64(bytes.count))))
        }

        /// What a restart would find.
        func found(on disk: TestDisk) throws -> (offsets: [UInt64], end: UInt64) {
            let file = try OpenJournal(journal, try OpenFile(disk.directory.journalPath(journal), .read))
            var offsets: [UInt64] = []
            let scan = try scanJournal(
                journal, length: try file.size, afterDamage: .stop, read: { try file.read(at: $0, count: $1) },
                frame: { if $0.record != .gap { offsets.append($0.offset) } })
            #expect(scan.damage == nil)
            return (offsets, scan.intactPrefixEnd)
        }

        var kept: [UInt64] { offsets.indices.filter { $0 == 0 || $0 % 5 == 1 || $0 > 20 }.map { offsets[$0] } }
    }

    private func compacted(on disk: TestDisk) async throws -> UInt64 {
        var end: UInt64?
        try await disk.until("the compaction ends") { disk in
            for case .compacted(_, let upTo, let failure) in disk.events {
                #expect(failure == nil)
                end = upTo
            }
            return end != nil
        }
        return try #require(end)
    }

    /// Keeps the background thread busy until the job is stored.
    private func whileCompacting(_ sample: Sample, on disk: TestDisk, _ job: DiskThread.Job) async throws {
        let gate = Mailbox<Void>()
        disk.thread.helpers.backgroundThread.enqueue {
            var batch: [Void] = []
            while gate.receive(into: &batch, within: 1) {}
        }
        defer { gate.close() }
        sample.start(on: disk)
        disk.thread.enqueue(job)
        try await disk.until("it is stored") { $0.stored(sample.journal) == 2 }
    }

    @Test("frames that are written during and after a compaction are kept, and dropped content cannot be read")
    func concurrentWrites() async throws {
        let disk = try TestDisk()
        var sample = Sample()
        let before = sample
        try await whileCompacting(before, on: disk, sample.seal(mark: 2))
        #expect(try await compacted(on: disk) == sample.checkpoint.upperBound)
        disk.thread.enqueue(sample.seal(mark: 3))
        try await disk.until("it is stored") { [sample] in $0.stored(sample.journal) == 3 }
        #expect(try sample.found(on: disk) == (sample.kept, UInt64(sample.bytes.count)))
        #expect(try disk.contents(of: sample.journal).count < 100_000)
        let (kept, dropped) = (sample.offsets[1] + 1000, sample.offsets[2] + 1000)
        #expect(try disk.thread.files.read(sample.journal, at: kept, count: 2).get() == [65, 65])
        #expect(throws: FileError.self) { try disk.thread.files.read(sample.journal, at: dropped, count: 2).get() }
        disk.thread.stop()
    }

    @Test("a copy that is truncated during its compaction stays truncated")
    func truncatedMeanwhile() async throws {
        let disk = try TestDisk()
        let sample = Sample()
        try await whileCompacting(sample, on: disk, .request(.truncate(sample.journal, to: 0, DiskWriteSequence(2))))
        #expect(try await compacted(on: disk) == 0)
        #expect(try sample.found(on: disk) == ([], 0))
        disk.thread.stop()
    }

    @Test("a compacted copy that is truncated below its tail takes other frames", arguments: [0, 6, 7, 21])
    func truncated(at frame: Int) async throws {
        let disk = try TestDisk()
        let sample = Sample()
        sample.start(on: disk)
        _ = try await compacted(on: disk)
        let end = sample.offsets[frame]
        disk.thread.enqueue(.request(.truncate(sample.journal, to: end, DiskWriteSequence(2))))
        disk.thread.enqueue(
            .request(.write(sample.journal, offset: end, Array(sample.bytes[Int(end)...]), DiskWriteSequence(3))))
        disk.thread.stop()
        let expected = sample.kept.filter { $0 < end } + sample.offsets[frame...]
        #expect(try sample.found(on: disk) == (expected, UInt64(sample.bytes.count)))
    }

    @Test("a copy that ends inside a gap of another gets the rest without the dropped bytes")
    func sent() async throws {
        let (source, target) = (try TestDisk(), try TestDisk())
        let sample = Sample()
        sample.start(on: source)
        _ = try await compacted(on: source)
        let start = sample.offsets[4]
        let request = ReadRequest(
            journal: sample.journal, epoch: 1, truncationGeneration: 0, offset: start,
            count: sample.bytes.count - Int(start),
            purpose: .fetch(by: source.directory.replica))
        source.thread.enqueue(.request(.read(request)))
        try await source.until("it is read") { $0.read(request) != nil }
        let frames = try #require(source.read(request))
        #expect(frames.count < 62_000)
        target.thread.enqueue(
            .request(.write(sample.journal, offset: 0, Array(sample.bytes[..<Int(start)]), DiskWriteSequence(1))))
        target.thread.enqueue(.request(.writeWithGaps(sample.journal, offset: start, frames, DiskWriteSequence(2))))
        for disk in [source, target] { disk.thread.stop() }
        let expected = Array(sample.offsets[..<4]) + sample.kept.filter { $0 > start }
        #expect(try sample.found(on: target) == (expected, UInt64(sample.bytes.count)))
    }

    @Test("on request a running node drops delivered mail from its current journal, and still traces it")
    func promptly() async throws {
        let path = Mutex("")
        try await withNode({ configuration in path.withLock { $0 = configuration.node.dataDirectory + "/journals" } }) {
            _, address, runner, _ in
            let id = try #require(try await accept(by: address).first)
            try await until("it is delivered") { await runner.handle.trace(id)?.isFinished == true }
            let journals = path.withLock { $0 }
            func isStored() -> Bool {
                ((try? directoryEntries(journals)) ?? []).contains { name in
                    FileManager.default.contents(atPath: "\(journals)/\(name)")?.range(of: Data("b@example.net".utf8))
                        != nil
                }
            }
            #expect(isStored())
            try await until("the journal is compacted") {
                await runner.handle.compactJournals()
                return await runner.handle.pendingCompactionCount() == 0 && !isStored()
            }
            #expect(await runner.handle.trace(id)?.deliveredCount == 1)
            let next = try #require(try await accept(by: address).first)
            try await until("the next is delivered") { await runner.handle.trace(next)?.isFinished == true }
        }
    }
}
