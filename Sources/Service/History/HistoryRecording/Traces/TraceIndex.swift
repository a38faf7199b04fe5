package import DataDirectory
internal import EventLoop
internal import Glibc
package import Journal
package import Logging
internal import MailHistory
internal import Platform
package import Primitives
internal import Synchronization

/// Finds a message's frames in the journals and trace files without reading the others (`queue.md`, 'The trace index').
/// Its methods block.
///
/// A lookup indexes whatever it needs. A thread does that in advance, so that little is left.
package final class TraceIndex: Sendable {
    private static let updateSeconds = 5.0
    /// Under load the newest journal becomes a trace file before this age. Indexing it in advance would do the work twice.
    private static let ageToIndexNewestJournal = Duration.minutes(1)

    private let directory: DataDirectory
    private let openJournals: JournalFiles
    private let log: LogWriter
    private let listing: DirectorySummary<TraceListing>
    /// By the path of the indexed file.
    private let indexes = Mutex<[String: FileIndex]>([:])
    /// The paths whose failure was logged.
    private let failedPaths = Mutex<Set<String>>([])
    private let stopSignal = Mailbox<Bool>()
    private let thread = Mutex<SystemThread?>(nil)

    package init(directory: DataDirectory, openJournals: JournalFiles, log: LogWriter) {
        (self.directory, self.openJournals, self.log) = (directory, openJournals, log)
        listing = TraceListing.following(directory)
    }

    private var folder: String { directory.historyPath + "/index" }

    // MARK: Lookups

    /// The files that hold each journal's frames, oldest first: any `TracePart`s, then the journal or its final trace file.
    package func files() throws -> [TraceListing.JournalPaths] {
        // List the journals first, so that one deleted meanwhile appears among the trace files.
        let journals = try directory.journals()
        return try listing.current().files(with: journals, in: directory)
    }

    /// Visits, in order, the messages' frames in a file and those that name the journal's owner, among some others. A file that
    /// does not mention them may be skipped. Returns false if the file does not exist.
    @discardableResult
    package func scan(
        for ids: [MessageID], in path: String, of journal: JournalID, _ visit: (ScannedFrame) throws -> Void
    )
        throws -> Bool
    {
        if indexes.withLock({ $0[path]?.rulesOut(ids) }) == true { return true }
        guard let file = try open(path, of: journal) else { return false }
        for part in try withIndex(of: file, journal, at: path, { try $0.parts(mentioning: ids, in: file) }) {
            try scanTraceFrames(of: journal, in: file, range: part.range, shift: part.shift, visit)
        }
        return true
    }

    /// Prefers the disk thread's file, because opening a compacted journal reads its whole table of extents.
    private func open(_ path: String, of journal: JournalID) throws -> OpenJournal? {
        if isJournal(path), let file = openJournals[journal] { return file }
        return try TraceFiles.open(path).map { try OpenJournal(journal, $0) }
    }

    private func isJournal(_ path: String) -> Bool { path.hasPrefix(bytes: directory.journalsPath) }

    private func withIndex<Value: Sendable>(
        of file: OpenJournal, _ journal: JournalID, at path: String, _ body: (inout FileIndex) throws -> Value
    ) throws -> Value {
        try indexes.withLock { indexes in
            var index = indexes[path] ?? FileIndex(of: journal, isGrowing: isJournal(path), storedAt: indexPath(path))
            try index.update(from: file)
            let value = try body(&index)
            // Blocks that cannot be saved stay in memory, and still serve lookups.
            loggingFirstFailure(of: folder) { try index.save(in: folder) }
            indexes[path] = index
            return value
        }
    }

    private func indexPath(_ path: String) -> String {
        let name = (path.split(atLast: "/")?.after ?? path).removing(suffix: ".journal") ?? ""
        return "\(folder)/\(name)\(isJournal(path) ? ".live" : "").index"
    }

    // MARK: The thread

    package func start() {
        thread.withLock {
            $0 = SystemThread("trace-index") { [self] in
                var signals: [Bool] = []
                repeat {
                    loggingFirstFailure(of: directory.path) {
                        try update { !stopSignal.receive(into: &signals, within: 0) }
                    }
                } while stopSignal.receive(into: &signals, within: TraceIndex.updateSeconds)
            }
        }
    }

    package func stop() {
        stopSignal.close()
        thread.withLock { $0.take() }?.join()
    }

    /// Indexes new frames, newest journal first, and deletes the indexes of files that are gone.
    func update(isStopping: () -> Bool = { false }) throws {
        let files = try self.files()
        for (journal, paths) in files.reversed() {
            let age = Clock.wall() - journal.ulid.time
            let isYoung = journal == files.last?.0 && (.zero..<Self.ageToIndexNewestJournal).contains(age)
            for path in paths where isJournal(path) ? !isYoung : indexes.withLock({ $0[path] == nil }) {
                guard !isStopping() else { return }
                loggingFirstFailure(of: path) {
                    if let file = try open(path, of: journal) { try withIndex(of: file, journal, at: path) { _ in } }
                }
            }
        }
        try removeIndexes(but: Set(files.flatMap(\.paths)))
    }

    private func removeIndexes(but paths: Set<String>) throws {
        indexes.withLock { $0 = $0.filter { paths.contains($0.key) } }
        guard access(folder, F_OK) == 0 else { return }
        let wanted = Set(paths.map(indexPath))
        for name in try directoryEntries(folder) where !wanted.contains("\(folder)/\(name)") {
            try removeFile(at: "\(folder)/\(name)")
        }
    }

    /// The work is repeated every few seconds, and a lasting failure must not flood the log.
    private func loggingFirstFailure(of path: String, _ work: () throws -> Void) {
        do {
            try work()
        } catch {
            if failedPaths.withLock({ $0.insert(path).inserted }) { log.logHistoryFailure(error) }
        }
    }
}
