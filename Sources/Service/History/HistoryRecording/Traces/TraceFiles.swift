package import Crashes
package import DataDirectory
internal import EventLoop
internal import Glibc
internal import Journal
package import Logging
package import MailHistory
package import Platform
package import Primitives

/// Manages trace files, which preserve the history of finished messages when their journal is compacted or deleted. A trace file
/// has the journal format without message content (`TraceFilter`), so one scanner reads both. Age and size are limited.
package final class TraceFiles: Sendable {
    package struct Limits: Hashable, Sendable {
        package var maximumAge = Duration.days(7)
        package var maximumTotalSize = ByteCount.gibibytes(1)
        package init() {}
    }

    package let index: TraceIndex
    private let drafts: TraceDrafts
    private let directory: DataDirectory
    private let limits: Limits
    private let erasures: Erasures
    private let quarantine: QuarantinedItems
    private let keepsSubjects: @Sendable () -> Bool
    private let oldestUnreadTime: @Sendable () -> WallTime?
    private let log: LogWriter

    package init(
        directory: DataDirectory, limits: Limits, erasures: Erasures, drafts: TraceDrafts, index: TraceIndex,
        quarantine: QuarantinedItems, log: LogWriter,
        keepsSubjects: @escaping @Sendable () -> Bool, oldestUnreadTime: @escaping @Sendable () -> WallTime? = { nil }
    ) {
        self.oldestUnreadTime = oldestUnreadTime
        self.directory = directory
        self.limits = limits
        self.erasures = erasures
        self.drafts = drafts
        self.index = index
        self.quarantine = quarantine
        self.keepsSubjects = keepsSubjects
        self.log = log
    }

    // MARK: Writing, on the background thread

    package func filter(for source: OpenJournal) -> TraceFilter {
        log.catchingHistoryFailure { try erasures.load() }
        return TraceFilter(erasures: erasures, subjectsFrom: keepsSubjects() ? source : nil, quarantine: quarantine)
    }

    /// Writes the trace file of a journal that is about to be deleted.
    package func save(_ journal: JournalID, _ file: OpenJournal) {
        let draft = drafts.take(journal)
        log.catchingHistoryFailure {
            let hasParts = try file.layout.compactedEndOffset > 0 || files().contains { $0.hasPrefix("\(journal).0") }
            if try hasParts || !saveAsSingleFile(journal, file, continuing: draft) { try saveLastPart(journal, file) }
        }
        enforceLimits()
    }

    /// Writes the whole trace as one file. Returns false if the journal has a checkpoint: only a `TracePart` keeps frame offsets.
    private func saveAsSingleFile(_ journal: JournalID, _ file: OpenJournal, continuing draft: TraceDraft?) throws
        -> Bool
    {
        var (extract, filter, hasCheckpoint) = (TraceFileContents(journal: journal), filter(for: file), false)
        var start: (offset: UInt64, epoch: UInt64) = (0, 0)
        // Drafts are not redacted, so use one only if no erasure can apply to it.
        if let draft, draft.hasSubjects == keepsSubjects(), !erasures.mayAffectMailAcceptedAt(draft.oldestMessageTime) {
            (extract, start) = (draft.contents, (draft.endOffset, draft.epoch))
        }
        var unconfirmed = UnconfirmedAccepts()
        try scanTraceFrames(of: journal, in: file.file, from: start.offset, epoch: start.epoch) { frame in
            unconfirmed.add(frame, traceSize: extract.bytes.count)
            if case .checkpoint = frame.record { hasCheckpoint = true }
            if !hasCheckpoint, let record = try filter.record(of: frame) { try extract.add(record, of: frame) }
        }
        guard !hasCheckpoint else { return false }
        let bytes = unconfirmed.first.map { Array(extract.bytes[..<$0.traceSize]) } ?? extract.bytes
        try writeFileAtomically("\(journal).journal", in: directory.historyPath, bytes)
        return true
    }

    /// Writes the last `TracePart` of a compacted journal, whose trace is spread over several files.
    private func saveLastPart(_ journal: JournalID, _ file: OpenJournal) throws {
        var (part, filter) = (TracePart.Writer(journal, after: 0), filter(for: file))
        var (end, unconfirmed) = (UInt64(0), UnconfirmedAccepts())
        try scanTraceFrames(of: journal, in: file.file) { frame in
            unconfirmed.add(frame, traceSize: part.size)
            if let record = try filter.record(of: frame) { try part.add(record, of: frame) }
            end = frame.end
        }
        if let first = unconfirmed.first { part.truncate(to: first.traceSize) }
        try part.write(end: unconfirmed.first?.offset ?? end, in: directory)
    }

    // MARK: Erasure, on the background thread

    /// The names of each journal's trace files, oldest first. Deletes the files that a crash left half written.
    package func filesToRedact() throws -> [JournalID: [String]] {
        for name in try directoryEntries(directory.historyPath) where name.hasSuffix(".journal.new") {
            try removeFile(at: "\(directory.historyPath)/\(name)")
        }
        var names: [JournalID: [String]] = [:]
        for name in try files().sorted() {
            if let id = ULID(text: name.prefix { $0 != "." }) { names[JournalID(id), default: []].append(name) }
        }
        return names
    }

    /// Rewrites each of a journal's trace files that contains an erased address, or damage that could hide one.
    package func redact(_ journal: JournalID, _ names: [String]) throws {
        // All parts share one filter, since an outcome can be in a later part than its accept.
        var filter = TraceFilter(erasures: erasures)
        for name in names {
            guard let file = try TraceFiles.open("\(directory.historyPath)/\(name)") else { continue }
            let isExtract = name == "\(journal).journal"
            var (extract, part) = (TraceFileContents(journal: journal), TracePart.Writer(journal, after: 0))
            try scanTraceFrames(of: journal, in: file) { frame in
                guard let record = try filter.record(of: frame) else { return }
                if isExtract { try extract.add(record, of: frame) } else { try part.add(record, of: frame) }
            }
            let bytes = isExtract ? extract.bytes : part.bytes
            if try file.read(at: 0, count: bytes.count + 1) != bytes {
                try rewriteFileKeepingTimestamp(name, in: directory.historyPath, bytes)
            }
        }
    }

    // MARK: Limits

    /// Deletes the oldest trace files beyond the age and size limits, except those that the history still needs.
    package func enforceLimits() { log.catchingHistoryFailure(dropOldest) }

    private func dropOldest() throws {
        var left = limits.maximumTotalSize.bytes
        let oldest =
            (RetentionClock.timeForDeletion(retention: limits.maximumAge) ?? .epoch)
            + (Duration.zero - limits.maximumAge)
        // File times come from a coarser clock.
        let unread = oldestUnreadTime().map { $0 + .seconds(-2) }
        for name in try files().sorted(by: >) {
            let path = directory.historyPath + "/" + name
            var status = stat()
            guard stat(path, &status) == 0 else { continue }
            let size = UInt64(status.st_size)
            let written = WallTime.epoch + .seconds(status.st_mtim.tv_sec)
            if size > left || written < oldest {
                if unread.map({ written < $0 }) ?? true { try removeFile(at: path) }
                left = size > left ? 0 : left
            } else {
                left -= size
            }
        }
    }

    private func files() throws -> [String] {
        try directoryEntries(directory.historyPath).filter { $0.hasSuffix(".journal") }
    }

    // MARK: Reading

    /// Opens a journal or trace file. Returns nil if it has been deleted since it was listed.
    package static func open(_ path: String) throws(FileError) -> OpenFile? {
        do throws(FileError) {
            return try OpenFile(path, .read)
        } catch {
            guard error.code == ENOENT else { throw error }
            return nil
        }
    }

    /// Builds a message's trace from the local files; nil if none mentions it, or the deadline passes. It blocks.
    package func trace(_ id: MessageID, until end: Instant = .distantFuture) -> Trace? {
        var searched: [String] = []
        while Clock.instant() < end {
            var files: [TraceListing.JournalPaths] = []
            log.catchingHistoryFailure { files = try index.files() }
            // A compaction or a deletion during the search moves the message's frames to a new file.
            guard files.flatMap(\.paths) != searched else { break }
            if let trace = trace(id, in: files, until: end) { return trace }
            searched = files.flatMap(\.paths)
        }
        return nil
    }

    private func trace(_ id: MessageID, in files: [TraceListing.JournalPaths], until end: Instant) -> Trace? {
        var builder = TraceBuilder(id, node: directory.replica.node)
        for (journal, paths) in files {
            // A journal opened after the message was accepted contains it only if the message was recovered from a damaged journal.
            guard journal.ulid < id.ulid || !builder.hasAcceptRecord else { break }
            // Search newest first: the newest file with the message's `accept` frame has all of its frames.
            for path in paths.reversed() {
                guard Clock.instant() < end else { return nil }
                var (next, redaction) = (builder, FrameRedaction(erasures))
                next.begin(journal)
                log.catchingHistoryFailure {
                    try index.scan(for: [id], in: path, of: journal) { original in
                        var frame = original
                        // Redact while reading, so that an erasure takes effect before the files are rewritten.
                        if frame.record.messages.contains(id) { frame.record = redaction.redacted(frame.record) }
                        next.add(frame)
                    }
                }
                guard next.acceptingJournal == journal else { continue }
                builder = next
                break
            }
        }
        return builder.finish()
    }

    /// See `FinishedRecipients`. It blocks.
    package func finishedAddresses(of ids: Set<MessageID>, until end: Instant) throws -> [MessageID: Set<String>] {
        try FinishedRecipients(of: ids, in: index, until: end).addresses
    }
}

extension LogWriter {
    package func logHistoryFailure(_ error: any Error) {
        log("history-failed", .warning, [.init("reason", "\(error)")])
    }

    /// Logs errors instead of throwing, because a history failure must not stop the queue.
    package func catchingHistoryFailure(_ work: () throws -> Void) {
        do { try work() } catch { logHistoryFailure(error) }
    }
}
