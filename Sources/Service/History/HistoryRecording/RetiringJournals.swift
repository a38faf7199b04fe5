internal import DataDirectory
internal import EventLoop
internal import Glibc
internal import Primitives

/// The journals that the node has given up, but whose files are still there. A file is deleted only after its trace has been saved,
/// so until then the history may find the journal's frames nowhere.
struct RetiringJournals {
    /// Saving a trace mostly takes milliseconds. Waiting this long spares most queries a warning, within their own wait.
    private static let longestWait = Duration.milliseconds(300)
    private static let pollMicroseconds: UInt32 = 5000

    private let directory: DataDirectory
    private var firstSeen: [JournalID: Instant] = [:]

    init(in directory: DataDirectory) { self.directory = directory }

    /// Waits briefly until these journals have a trace or are deleted. Returns false if a trace may still be missing.
    mutating func awaitTraces(of journals: Set<JournalID>) -> Bool {
        let now = Clock.instant()
        firstSeen = Dictionary(uniqueKeysWithValues: journals.map { ($0, firstSeen[$0] ?? now) })
        while let newest = firstSeen.filter({ lacksTrace($0.key) }).values.max() {
            guard Clock.instant() - newest < Self.longestWait else { return false }
            usleep(Self.pollMicroseconds)
        }
        return true
    }

    private func lacksTrace(_ journal: JournalID) -> Bool {
        access(directory.journalPath(journal), F_OK) == 0
            && access("\(directory.historyPath)/\(journal).journal", F_OK) != 0
    }
}
