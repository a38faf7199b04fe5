internal import Cluster
internal import EventLoop
internal import Logging
internal import Node
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Submission
internal import Suppressions

/// Carries out the node's lookups and automatic changes of the suppression list, and fills its Bloom filter.
// Sendable: the mutable state is confined to the loop.
final class SuppressionHost: @unchecked Sendable {
    /// The maximum number of automatic changes that wait in memory while the store cannot be written.
    private static let maximumPendingChanges = 10_000
    private static let retryInterval = Duration.seconds(2)
    private static let indexInterval = Duration.seconds(5)
    private static let catchUpPollInterval = Duration.milliseconds(100)

    let list: SuppressionStore
    private let store: Store
    private unowned let host: NodeHost
    private let loop: Loop
    private var pendingChanges: [SuppressionChange] = []
    private var isWriting = false
    /// Each waits until so many more of `pendingChanges` are written.
    private var flushWaiters: [(count: Int, continuation: CheckedContinuation<Bool, Never>)] = []
    /// The last read that failed, until it succeeds. Other reads may succeed meanwhile, because they need other pages.
    private var failedRead: (keys: [String], error: DatabaseError)?
    /// Whether the store may lack confirmed changes, so that lookups must wait.
    var isBehind = false {
        didSet { if isBehind != oldValue, !host.isStopped { host.feed(.suppressions(.storeBehind(isBehind))) } }
    }

    init(_ store: Store, _ host: NodeHost) {
        self.store = store
        self.host = host
        loop = host.loop
        list = SuppressionStore(store, replica: host.withNode { $0.replica }) { [weak host, loop] event in
            await loop.perform { [host] in host?.publish(event) }
        }
    }

    func start() {
        let host = host
        host.feed(.suppressions(.storeOpened))
        loop.spawnLocal {
            for collection in SuppressionStore.filteredCollections { await self.loadKeys(in: collection, for: host) }
            host.feed(.suppressions(.keysLoaded))
            while await host.sleepWhileRunning(SuppressionHost.indexInterval) { await self.list.updateIndex() }
        }
    }

    private func loadKeys(in collection: String, for host: NodeHost) async {
        var next: String? = ""
        while let after = next, !host.isStopped {
            let result = await store.read { file throws(DatabaseError) -> ([KeyFilter.Hash], String?) in
                let keys = try file.keys(in: collection, after: after, limit: SuppressionStore.batchSize)
                return (keys.compactMap { SuppressionStore.filterHash(of: $0, in: collection) }, keys.last)
            }
            if let (hashes, last) = checkRead(result, of: []) {
                host.feed(.suppressions(.keysStored(hashes)))
                next = last
            } else if await !host.sleepWhileRunning(SuppressionHost.retryInterval) {
                return
            }
        }
    }

    /// If the store is lost or unreadable, the result lacks entries. Mail is then accepted, and the node knows that it must wait.
    func lookUp(_ keys: [String]) async -> SuppressionLookupResult {
        let host = host
        while mustAwaitChanges, await host.sleepWhileRunning(SuppressionHost.catchUpPollInterval) {}
        return SuppressionLookupResult(checkRead(await list.records(keys), of: keys) ?? [])
    }

    var readFailure: DatabaseError? { failedRead?.error }

    func repeatFailedRead() async {
        guard let keys = failedRead?.keys, case .success = await list.records(keys) else { return }
        if failedRead?.keys == keys { failedRead = nil }
    }

    /// Tells the node of a failure or a loss before it gets the read's result.
    private func checkRead<Value>(_ result: Result<Value, DatabaseError>, of keys: [String]) -> Value? {
        defer { host.stopSources.update() }
        switch result {
        case .success(let value): return value
        case .failure(let error):
            // The store replaces a damaged file, and its mark shows that.
            if !error.isDamaged || store.completeness?.reading.state != .lost { failedRead = (keys, error) }
            return nil
        }
    }

    /// Queued mail waits for the missing changes too, if they can arrive.
    private var mustAwaitChanges: Bool {
        isBehind && host.sendingKeys.isCatchingUp && host.hasLiveMajority && !host.storeHost.hasFailed
    }

    func carryOut(_ request: SuppressionRequest) {
        switch request {
        case .find(let ticket, let keys):
            let host = host
            loop.spawnLocal { host.feed(.suppressions(.lookupCompleted(ticket, await self.lookUp(keys)))) }
        case .change(let change):
            guard pendingChanges.count < SuppressionHost.maximumPendingChanges else {
                let reason = "too many changes wait for the store; dropped that of \(change.keys.first ?? "")"
                return host.log("store-failed", .error, [.init("reason", reason)])
            }
            pendingChanges.append(change)
            if !isWriting { writePending() }
        }
    }

    var hasPendingChanges: Bool { !pendingChanges.isEmpty }

    /// Waits until the automatic changes so far are on this node's disk. Returns false after a failed write, which is repeated.
    func flush() async -> Bool {
        await withCheckedContinuation { continuation in
            guard hasPendingChanges, !host.isStopped else { return continuation.resume(returning: !hasPendingChanges) }
            flushWaiters.append((pendingChanges.count, continuation))
        }
    }

    /// - Parameter written: Nil if the write has failed.
    private func resumeFlushWaiters(written: Int?) {
        flushWaiters = flushWaiters.compactMap { waiter in
            if let written, written < waiter.count { return (waiter.count - written, waiter.continuation) }
            waiter.continuation.resume(returning: written != nil)
            return nil
        }
    }

    /// Writes the pending changes in one transaction. Changes that arrive meanwhile go into the next transaction.
    private func writePending() {
        let (changes, host) = (pendingChanges, host)
        isWriting = !changes.isEmpty
        guard isWriting else { return }
        store.update { [self] file throws(DatabaseError) in
            try list.evaluate(changes, in: file)
        } done: { [self] (result: Result<[LogEvent], DatabaseError>) in
            loop.post { [self] _ in
                guard !host.isStopped, case .success(let logEvents) = result else {
                    resumeFlushWaiters(written: nil)
                    loop.spawnLocal {
                        if await host.sleepWhileRunning(SuppressionHost.retryInterval) { self.writePending() }
                    }
                    return
                }
                for logEvent in logEvents { host.publish(logEvent) }
                pendingChanges.removeFirst(changes.count)
                resumeFlushWaiters(written: changes.count)
                writePending()
            }
        }
    }
}
