package import Primitives
internal import Synchronization

/// The journals' open files, shared with the threads that read them. A deleted file stays open for its current readers.
package final class JournalFiles: Sendable {
    private let files = Mutex<[JournalID: OpenJournal]>([:])

    package init() {}

    package subscript(journal: JournalID) -> OpenJournal? { files.withLock { $0[journal] } }

    package func removeAll() { files.withLock { $0 = [:] } }

    package func set(_ journal: JournalID, _ file: OpenJournal?) { files.withLock { $0[journal] = file } }
}
