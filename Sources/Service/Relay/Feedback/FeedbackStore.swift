internal import EventLoop
internal import Feedback
internal import Glibc
internal import Logging
internal import MailHistory
internal import Platform
internal import Primitives
internal import SMTP
internal import Synchronization

/// Stores feedback records in files in `history/`. Records are synced before they are acknowledged.
///
/// A record consists of its length, its CRC-32C and its bytes. A torn record at the end of the newest file is truncated. Files
/// rotate at `fileLimit`; the oldest are deleted after `HeardEvents.lifetime`, or when the total exceeds `limit`. All writes run on
/// one thread, with group commit.
final class FeedbackStore: Sendable {
    static let fileLimit: UInt64 = 16 << 20
    /// The total size of all files, enough for about 2 million records.
    static let limit: UInt64 = 256 << 20

    private let directory: String
    private let thread: WorkThread
    private let erasures: Erasures
    private let log: LogWriter
    private let waiting = Mutex<[Waiting]>([])
    /// The newest file and its length. Only the writing thread uses it.
    private let current = Mutex<(file: OpenFile?, end: UInt64)>((nil, 0))

    private struct Waiting: Sendable {
        var records: [FeedbackRecord]
        var continuation: UnsafeContinuation<FileError?, Never>
    }

    init(directory: String, thread: WorkThread, erasures: Erasures, log: LogWriter) {
        self.erasures = erasures
        self.log = log
        self.directory = directory
        self.thread = thread
    }

    // MARK: Writing

    /// Returns nil once the records are on disk, or the error.
    func append(_ records: [FeedbackRecord]) async -> FileError? {
        guard !records.isEmpty else { return nil }
        return await withUnsafeContinuation { continuation in
            waiting.withLock { $0.append(Waiting(records: records, continuation: continuation)) }
            thread.begin { [self] in writeWaiting() }
        }
    }

    private func writeWaiting() {
        let waiting = waiting.withLock { list in
            defer { list = [] }
            return list
        }
        guard !waiting.isEmpty else { return }
        let bytes = waiting.flatMap(\.records).flatMap { FeedbackStore.framed($0.redacted(erasures).encode()) }
        let failure = current.withLock { current -> FileError? in
            do throws(FileError) {
                let file = try openFile(&current)
                try file.writeSynced(bytes, at: current.end)
                current.end += UInt64(bytes.count)
                return nil
            } catch {
                // The write may be partial, so the next append reopens and checks the file.
                current.file = nil
                return error
            }
        }
        for one in waiting { one.continuation.resume(returning: failure) }
    }

    private static func framed(_ encoded: [UInt8]) -> [UInt8] {
        var checksum = CRC32C()
        checksum.update(encoded)
        var head = ByteWriter(reserving: 8)
        head.write(UInt32(encoded.count))
        head.write(checksum.value)
        return head.bytes + encoded
    }

    private func openFile(_ current: inout (file: OpenFile?, end: UInt64)) throws(FileError) -> OpenFile {
        if let file = current.file, current.end < FeedbackStore.fileLimit { return file }
        log.catchingHistoryFailure(bound)
        if current.file == nil, let newest = try names().last {
            let file = try OpenFile(directory + "/" + newest, .readWrite)
            // A failed read must throw, because treating the file as empty would truncate it.
            let end = FeedbackStore.split(try file.read(at: 0, count: Int(clamping: file.size))) { _, _ in }
            if end < FeedbackStore.fileLimit {
                try file.truncate(to: end)
                (current.file, current.end) = (file, end)
                return file
            }
        }
        let time = String(Clock.wall().milliseconds)
        let name = "feedback-" + String(repeating: "0", count: max(0, 15 - time.count)) + time
        let file = try OpenFile(directory + "/" + name, .create)
        try synchronizeDirectory(directory)
        (current.file, current.end) = (file, try file.size)
        return file
    }

    private func bound() throws(FileError) {
        let oldest = (Clock.agreedWall(grace: WallTime.gracePeriod) ?? .epoch) + (Duration.zero - HeardEvents.lifetime)
        var left = FeedbackStore.limit
        for name in try names().reversed() {
            let path = directory + "/" + name
            var status = stat()
            guard stat(path, &status) == 0 else { throw FileError("examine", path) }
            let size = UInt64(status.st_size)
            let written = WallTime(milliseconds: 0) + .seconds(status.st_mtim.tv_sec)
            if size > left || written < oldest { try removeFile(at: path) }
            left = size > left ? 0 : left - size
        }
    }

    // MARK: Erasure

    /// Lists the feedback files, and deletes those that a crash left half written.
    func filesToRedact() throws(FileError) -> [String] {
        let names = try directoryEntries(directory).filter { $0.hasPrefix("feedback-") }
        for name in names where name.hasSuffix(".new") { try removeFile(at: directory + "/" + name) }
        return names.filter { !$0.hasSuffix(".new") }
    }

    /// Rewrites a file if it has erased data, or damage that could hide some.
    func redact(_ name: String) throws(FileError) {
        guard let old = try readFile(directory + "/" + name) else { return }
        var new: [UInt8] = []
        _ = FeedbackStore.split(old) { encoded, record in
            let redacted = record?.redacted(erasures)
            new += FeedbackStore.framed(redacted == record ? encoded : redacted?.encode() ?? encoded)
        }
        guard new != old else { return }
        // The next append opens the newest file again.
        current.withLock { $0.file = nil }
        try rewriteFile(name, in: directory, new)
    }

    // MARK: Reading

    private func names() throws(FileError) -> [String] {
        try directoryEntries(directory).filter { $0.hasPrefix("feedback-") && !$0.hasSuffix(".new") }.sorted()
    }

    /// Visits every record, oldest first. Files that cannot be read are logged and skipped. It blocks.
    func forEach(_ visit: (FeedbackRecord) -> Void) {
        log.catchingHistoryFailure {
            for name in try names() {
                log.catchingHistoryFailure {
                    let bytes = try readFile(directory + "/" + name) ?? []
                    _ = FeedbackStore.split(bytes) { _, record in if let record { visit(record) } }
                }
            }
        }
    }

    /// Visits each intact record with its bytes, and returns the offset after the last. A record from a newer version is nil.
    private static func split(_ bytes: [UInt8], _ visit: ([UInt8], FeedbackRecord?) -> Void) -> UInt64 {
        var reader = ByteReader(bytes)
        var end = 0
        while let count: UInt32 = try? reader.read(), let sum: UInt32 = try? reader.read(),
            Int(count) <= reader.remaining
        {
            let range = reader.position..<reader.position + Int(count)
            let encoded = Array(bytes[range])
            var checksum = CRC32C()
            checksum.update(encoded)
            guard checksum.value == sum else { break }
            visit(encoded, try? FeedbackRecord(decoding: encoded))
            end = range.upperBound
            reader = ByteReader(bytes, in: end..<bytes.count)
        }
        return UInt64(end)
    }
}

extension FeedbackRecord {
    func redacted(_ erasures: Erasures) -> FeedbackRecord {
        var record = self
        record.recipient = erasures.redacted(address: recipient, at: message.ulid.time)
        record.text = Erasures.isMarked(record.recipient) ? [] : erasures.redacted(text, at: message.ulid.time)
        record.eventID = erasures.redacted(eventID, at: message.ulid.time)
        return record
    }
}
