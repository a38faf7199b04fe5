internal import EventLoop
internal import Glibc
internal import Primitives

/// The journals that the node has given up, but whose files are still there. A file is deleted only after its trace has been saved,
/// so until then the history may find the journal's frames nowhere.
struct RetiringJournals {
    /// Saving a trace mostly takes milliseconds. Waiting this long spares most queries a warning, within their own wait.
    private static let longestWait = Duration.milliseconds(300)
    /// A file that cannot be deleted must not put the history of all other journals in doubt for good.
    private static let patience = Duration.seconds(30)
    private static let pollMicroseconds: UInt32 = 5000

    private let directory: DataDirectory
    private var firstSeen: [JournalID: Instant] = [:]

    init(in directory: DataDirectory) { self.directory = directory }

    /// Waits briefly until the files of these journals are deleted. Returns false if a trace may still be missing.
    mutating func awaitTraces(of journals: Set<JournalID>) -> Bool {
        let now = Clock.instant()
        firstSeen = Dictionary(uniqueKeysWithValues: journals.map { ($0, firstSeen[$0] ?? now) })
        let paths = firstSeen.filter { now - $0.value < Self.patience }.keys.map(directory.journalPath)
        while paths.contains(where: { access($0, F_OK) == 0 }) {
            guard Clock.instant() - now < Self.longestWait else { return false }
            usleep(Self.pollMicroseconds)
        }
        return true
    }
}
