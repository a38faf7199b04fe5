internal import Primitives
internal import Synchronization

/// The journals' open files, shared with the threads that read them. A deleted file stays open for its current readers.
final class JournalFiles: Sendable {
    private let files = Mutex<[JournalID: OpenJournal]>([:])

    subscript(journal: JournalID) -> OpenJournal? { files.withLock { $0[journal] } }

    func removeAll() { files.withLock { $0 = [:] } }

    func set(_ journal: JournalID, _ file: OpenJournal?) { files.withLock { $0[journal] = file } }
}
