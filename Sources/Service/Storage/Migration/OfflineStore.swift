internal import DataDirectory
internal import EventLoop
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Store

/// A store of a node that does not run. Its functions block.
struct OfflineStore {
    /// Not a `DatabaseError`, so that it is never taken for damage in the file that is being read.
    private struct WriteError: Error, CustomStringConvertible {
        let description: String
    }

    private let store: Store

    init(_ channel: StoreChannel, in dataPath: String) {
        // `merge` throws the failures.
        let environment = Store.Environment(
            now: { Clock.systemNow() }, send: { _, _ in }, onChange: { _ in }, onFailure: { _ in })
        store = channel.makeStore(in: dataPath, peers: [], environment)
    }

    /// Returns once the entries are synced.
    func merge(_ entries: [StoreEntry]) throws {
        var failure = write(entries)
        // The store has set its damaged file aside, and begins a new one.
        if failure?.isDamaged == true { failure = write(entries) }
        if let failure { throw WriteError(description: failure.description) }
    }

    func close() { store.stop() }

    private func write(_ entries: [StoreEntry]) -> DatabaseError? {
        let result = Mailbox<DatabaseError?>()
        store.merge({ entries }, done: { result.put($0) })
        var received: [DatabaseError?] = []
        while received.isEmpty { _ = result.receive(into: &received) }
        return received[0]
    }
}
