internal import DataDirectory
internal import EventLoop
internal import Glibc
internal import Platform
internal import Primitives

/// The journals that the node has given up, but whose files are still there. A file is deleted only after its trace has been saved,
/// so until then the history may find the journal's frames nowhere.
package struct RetiringJournals {
    /// Wakes the waiting reader. Any thread may call `notify`, after a journal's trace has been saved or its file has gone.
    package struct Signal: Sendable {
        fileprivate let pending = Mailbox<Void>(limit: 1)

        package func notify() { pending.put(()) }
    }

    private let directory: DataDirectory
    private let signal: Signal
    private let longestWait: Duration
    private var firstSeen: [JournalID: Instant] = [:]

    /// - Parameter longestWait: Saving a trace mostly takes milliseconds. The default spares most queries a warning, within their
    ///   own wait.
    init(in directory: DataDirectory, signal: Signal, longestWait: Duration = .milliseconds(300)) {
        (self.directory, self.signal, self.longestWait) = (directory, signal, longestWait)
    }

    /// Waits briefly until these journals have a trace or are deleted. Returns false if a trace may still be missing.
    mutating func awaitTraces(of journals: Set<JournalID>) -> Bool {
        let now = Clock.instant()
        firstSeen = Dictionary(uniqueKeysWithValues: journals.map { ($0, firstSeen[$0] ?? now) })
        var received: [Void] = []
        while let newest = firstSeen.filter({ lacksTrace($0.key) }).values.max() {
            let left = longestWait - (Clock.instant() - newest)
            guard left > .zero else { return false }
            _ = signal.pending.receive(into: &received, within: left.inSeconds)
        }
        return true
    }

    private func lacksTrace(_ journal: JournalID) -> Bool {
        access(directory.journalPath(journal), F_OK) == 0
            && access("\(directory.historyPath)/\(journal).journal", F_OK) != 0
    }
}
