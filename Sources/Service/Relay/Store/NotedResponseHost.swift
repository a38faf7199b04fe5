internal import Coordination
internal import EventLoop
internal import Journal
internal import Logging
package import MailHistory
internal import Platform
internal import Primitives
package import SQLiteDatabase
internal import Store
internal import Synchronization

/// Connects `NotedResponses` to the journals and to the store. Thread-safe.
final class NotedResponseHost: Sendable {
    private static let batchInterval = Duration.seconds(5)
    private static let entriesPerTransaction = 500
    /// After this many batches in a row that no majority confirms, this node's store suffices, because their journals would fill
    /// the disk.
    private static let maximumUnconfirmedBatches = 6

    private let responses = Mutex(NotedResponses())

    func add(_ note: NoteRecord, in journal: JournalID, at offset: UInt64, log: LogWriter) {
        do throws(MalformedBytes) {
            for entry in try StoreExport.decode(note.payload) {
                responses.withLock { $0.add(entry, in: journal, at: offset) }
            }
        } catch {
            log.log("requests-failed", .error, [.init("reason", "a response in journal \(journal): \(error.reason)")])
        }
    }

    func entry(_ name: String) -> StoreEntry? { responses.withLock { $0.entry(name, at: Clock.wall()) } }

    func firstNeededOffset(in journal: JournalID) -> UInt64 { responses.withLock { $0.firstNeededOffset(in: journal) } }

    /// Stores batches until the node stops. Call it on the loop.
    func run(_ store: Store, on host: NodeHost) async {
        var unconfirmed = 0
        repeat {
            guard responses.withLock({ $0.beginBatch() }) else { continue }
            // The error can be dropped here, because the store logs it and `baton status` reports it.
            let write = Task(executorPreference: TaskPool.shared) { try await self.write(to: store) }
            guard (try? await write.value) != nil else {
                dropExcess(log: host.log)
                continue
            }
            let isReplicated = await store.waitForMajority(within: Self.batchInterval)
            // Without a live majority no notes are added, so waiting costs nothing.
            if !isReplicated, host.hasLiveMajority { unconfirmed += 1 }
            guard isReplicated || unconfirmed >= Self.maximumUnconfirmedBatches else { continue }
            responses.withLock { $0.endBatch() }
            unconfirmed = 0
        } while await host.sleepWhileRunning(Self.batchInterval)
    }

    private func dropExcess(log: LogWriter) {
        guard let count = responses.withLock({ $0.dropIfFull() }) else { return }
        log.log("requests-failed", .error, [.init("reason", "\(count) responses are left to the other nodes' stores")])
    }

    /// Writes all responses to this node's store. Every replica does so, which is harmless, because entries keep their times.
    func write(to store: Store) async throws(DatabaseError) {
        let all = Array(responses.withLock { $0.unstored })
        for start in stride(from: 0, to: all.count, by: NotedResponseHost.entriesPerTransaction) {
            let entries = Array(all[start...].prefix(NotedResponseHost.entriesPerTransaction))
            try await store.merge(entries)
            responses.withLock { $0.recordStored(entries) }
        }
    }
}

extension RelayHandle {
    /// Commits the response as a `note` frame. Returns false if the caller must write it to the store instead.
    package func note(_ response: StoredResponse) async -> Bool {
        // A note keeps its journal on the disk for as long as the store fails.
        guard stores.requests.status.writeFailure == nil, let entry = response.storeEntry else { return false }
        let payload = StoreExport.encode([entry])
        return await onLoopAsync { host in
            // Only if every node is a replica does each majority of voters include one that has the note.
            let note = NoteRecord(id: host.allotMessageID(), topic: .response, payload: payload)
            return await host.commit(note, minimumReplicas: host.clusterSize)
        }
    }

    package func notedResponse(_ name: String) -> StoredResponse? {
        host.notedResponses.entry(name).flatMap(StoredResponse.init)
    }

    /// Moves the noted responses to this node's store now, where an erasure finds them.
    package func storeNotedResponses() async throws(DatabaseError) {
        try await host.notedResponses.write(to: stores.requests)
    }
}
