internal import EventLoop
internal import Glibc
internal import Journal
internal import Logging
internal import MailHistory
internal import Platform
package import Primitives

/// The trace files: what finished messages went through, kept when their journal is compacted or deleted. They hold the same
/// frames without content (`TraceFilter`), in the same format, so that one scan reads both. Bounded by age and size.
package final class History: Sendable {
    package struct Limits: Hashable, Sendable {
        package var age = Duration.days(7)
        package var size = ByteCount.gibibytes(1)
        package init() {}
    }

    private let drafts: TraceDrafts
    private let directory: DataDirectory
    private let limits: Limits
    private let erasures: Erasures
    private let keepsSubjects: @Sendable () -> Bool
    private let log: LogWriter

    init(
        directory: DataDirectory, limits: Limits, erasures: Erasures, drafts: TraceDrafts, log: LogWriter,
        keepsSubjects: @escaping @Sendable () -> Bool
    ) {
        self.directory = directory
        self.limits = limits
        self.erasures = erasures
        self.drafts = drafts
        self.keepsSubjects = keepsSubjects
        self.log = log
    }

    /// History is not mail: a failure is logged, and the queue goes on.
    private func logFailure(_ work: () throws -> Void) {
        do {
            try work()
        } catch {
            log.log("history-failed", .warning, [.init("reason", "\(error)")])
        }
    }

    // MARK: Writing, on the background thread

    func filter(for source: OpenJournal) -> TraceFilter {
        logFailure { try erasures.load() }
        return TraceFilter(erasures: erasures, subjectsFrom: keepsSubjects() ? source : nil)
    }

    /// Writes the trace file of a journal that is about to be deleted.
    func keep(_ journal: JournalID, _ file: OpenJournal) {
        let draft = drafts.take(journal)
        logFailure {
            let hasParts = try file.layout.tail > 0 || files().contains { $0.hasPrefix("\(journal).0") }
            if try hasParts || !keepExtract(journal, file, continuing: draft) { try keepLastPart(journal, file) }
        }
        bound()
    }

    /// False if the journal has a checkpoint: its frames then need their offsets, which only parts keep.
    private func keepExtract(_ journal: JournalID, _ file: OpenJournal, continuing draft: TraceDraft?) throws -> Bool {
        var (extract, filter, hasCheckpoint) = (Extract(journal: journal), filter(for: file), false)
        var start: (offset: UInt64, epoch: UInt64) = (0, 0)
        // A draft is not redacted.
        if let draft, draft.hasSubjects == keepsSubjects(), !erasures.mayCover(draft.oldestMessage) {
            (extract, start) = (draft.extract, (draft.end, draft.epoch))
        }
        try scanHistory(of: journal, in: file.file, from: start.offset, epoch: start.epoch) { frame in
            if case .checkpoint = frame.record { hasCheckpoint = true }
            if !hasCheckpoint, let record = try filter.record(of: frame) { extract.add(record, of: frame) }
        }
        if !hasCheckpoint { try writeFile("\(journal).journal", in: directory.historyPath, extract.bytes) }
        return !hasCheckpoint
    }

    /// A journal that was compacted has parts instead of one extract.
    private func keepLastPart(_ journal: JournalID, _ file: OpenJournal) throws {
        var (part, filter) = (HistoryPart.Writer(journal, after: 0), filter(for: file))
        var end: UInt64 = 0
        try scanHistory(of: journal, in: file.file) { frame in
            if let record = try filter.record(of: frame) { part.add(record, of: frame) }
            end = frame.end
        }
        try part.write(end: end, in: directory)
    }

    // MARK: Erasure, on the background thread

    /// The names of each journal's trace files, oldest first. Deletes the files that a crash left half written.
    func filesToRedact() throws -> [JournalID: [String]] {
        for name in try directoryEntries(directory.historyPath) where name.hasSuffix(".journal.new") {
            try removeFile(at: "\(directory.historyPath)/\(name)")
        }
        var names: [JournalID: [String]] = [:]
        for name in try files().sorted() {
            if let id = ULID(text: name.prefix { $0 != "." }) { names[JournalID(id), default: []].append(name) }
        }
        return names
    }

    /// Rewrites those of a journal's trace files that have erased data, or damage that could hide some.
    func redact(_ journal: JournalID, _ names: [String]) throws {
        // One for all parts, since an outcome can be in a later part than its accept.
        var filter = TraceFilter(erasures: erasures)
        for name in names {
            guard let file = try History.open("\(directory.historyPath)/\(name)") else { continue }
            let isExtract = name == "\(journal).journal"
            var (extract, part) = (Extract(journal: journal), HistoryPart.Writer(journal, after: 0))
            try scanHistory(of: journal, in: file) { frame in
                guard let record = try filter.record(of: frame) else { return }
                if isExtract { extract.add(record, of: frame) } else { part.add(record, of: frame) }
            }
            let bytes = isExtract ? extract.bytes : part.bytes
            if try file.read(at: 0, count: bytes.count + 1) != bytes {
                try rewriteFile(name, in: directory.historyPath, bytes)
            }
        }
    }

    // MARK: Limits

    /// Drops the oldest files beyond the limits.
    func bound() { logFailure(dropOldest) }

    private func dropOldest() throws {
        var left = limits.size.bytes
        let oldest = Clock.wall() + (Duration.zero - limits.age)
        for name in try files().sorted(by: >) {
            let path = directory.historyPath + "/" + name
            var status = stat()
            guard stat(path, &status) == 0 else { continue }
            let size = UInt64(status.st_size)
            if size > left || WallTime(milliseconds: Int64(status.st_mtim.tv_sec) * 1000) < oldest {
                try removeFile(at: path)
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

    /// Nil if the file was retired or has expired since it was listed.
    static func open(_ path: String) throws(FileError) -> OpenFile? {
        do throws(FileError) {
            return try OpenFile(path, .read)
        } catch {
            guard error.code == ENOENT else { throw error }
            return nil
        }
    }

    /// A message's life as this node's disk knows it; nil when no file names it. Blocks: for a thread that may.
    func trace(_ id: MessageID, until end: Instant = .distantFuture) -> Trace? {
        var builder = TraceBuilder(id, node: directory.replica.node)
        var files: [(journal: JournalID, paths: [String])] = []
        logFailure { files = try History.files(in: directory) }
        for (journal, paths) in files {
            // Within one node ids only grow: a journal that was opened after a message was taken holds nothing of it, unless
            // it was moved there from a damaged one.
            guard journal.ulid < id.ulid || !builder.isFound else { break }
            // The newest file that has the accept has all of the message's frames.
            for path in paths.reversed() {
                guard Clock.instant() < end else { return nil }
                var (next, redaction) = (builder, FrameRedaction(erasures))
                next.begin(journal)
                logFailure {
                    guard let file = try History.open(path) else { return }
                    try scanHistory(of: journal, in: file) { original in
                        var frame = original
                        // An erasure shows at once, before the files are rewritten.
                        if frame.record.messages.contains(id) { frame.record = redaction.redacted(frame.record) }
                        next.add(frame)
                    }
                }
                guard next.home == journal else { continue }
                builder = next
                break
            }
        }
        return builder.finish()
    }

    /// The files that hold each journal's frames, oldest first: the parts that compaction left, then the journal or its extract.
    static func files(in directory: DataDirectory) throws -> [(journal: JournalID, paths: [String])] {
        // Listed first: a journal that is deleted meanwhile is in the history by then.
        let journals = try directory.journals()
        let names = try directoryEntries(directory.historyPath)
        var paths = Dictionary(grouping: HistoryPart.all(among: names, in: directory), by: \.journal)
            .mapValues { $0.map(\.path) }
        for journal in journals { paths[journal, default: []].append(directory.journalPath(journal)) }
        for name in names where name.hasSuffix(".journal") {
            if let id = ULID(text: name.dropLast(8)) { paths[JournalID(id)] = [directory.historyPath + "/" + name] }
        }
        return paths.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}
