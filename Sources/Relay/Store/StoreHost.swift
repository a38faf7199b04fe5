internal import Cluster
internal import EventLoop
internal import EventStore
internal import Logging
internal import Node
internal import Primitives
internal import Store
internal import Synchronization

/// Connects the store to the node's peers, log and status, once cluster version 2 is active. Confined to the loop.
final class StoreHost {
    static let version: UInt32 = 2
    static let tickInterval = Duration.milliseconds(500)

    let store: Store
    let suppressions: SuppressionStore
    let trackingKeys: TrackingKeyStore
    private unowned let host: NodeHost

    init(_ host: NodeHost, directory: String) {
        self.host = host
        let (loop, log) = (host.loop, host.log)
        let environment = Store.Environment(
            now: { Clock.now() },
            send: { [weak host] bytes, name in loop.post { [weak host] _ in host?.send(bytes, on: .store, to: name) } },
            changed: { [weak host] entries in
                let hashes = entries.compactMap { SuppressionStore.filterHash(of: $0.key, in: $0.collection) }
                let collections = Set(entries.lazy.map(\.collection))
                loop.post { [weak host] _ in
                    host?.feed(.suppressions(.keys(hashes)))
                    if collections.contains(Unsubscriptions.collection) { host?.feed(.suppressions(.unsubscribed)) }
                    if collections.contains(TrackingKeyStore.collection) { host?.store?.trackingKeys.load() }
                }
            },
            failed: { log.log("store-failed", .error, [.init("reason", $0)]) })
        store = Store(directory: directory, peers: host.peerNames, overwrites: true, environment)
        suppressions = SuppressionStore(store, host)
        trackingKeys = TrackingKeyStore(store)
    }

    func start(isNew: Bool) {
        suppressions.start(isNew: isNew)
        let (host, store, keys) = (host, store, trackingKeys)
        host.loop.spawnLocal {
            repeat {
                await store.tick(peers: host.peerNames)
                keys.review(needsKey: host.eventSettings.withLock { $0.isTrackingOn })
            } while await host.pause(StoreHost.tickInterval)
        }
    }

    /// Whether this node has all changes of its live peers, and these are a majority.
    var isCurrent: Bool {
        let live = Set(host.borrow { $0.live(at: Clock.now()) }.map(\.node)).intersection(host.peerNames)
        return live.isSubset(of: store.status.caughtUp) && 2 * (live.count + 1) > host.peerNames.count + 1
    }

    func describe(in status: inout NodeStatus) {
        let stored = store.status
        // The records count until their move is complete.
        status.suppressions = max(status.suppressions, stored.counts[SuppressionStore.collection] ?? 0)
        let live = Set(status.peers.filter { $0.isAlive || $0.isConnected }.map(\.replica.node))
            .intersection(host.peerNames)
        status.isStoreCurrent = live.isSubset(of: stored.caughtUp) && stored.readFailure == nil
        if let backlog = stored.backlog.filter({ live.contains($0.key) }).values.max() {
            status.problems.append(
                Problem(
                    .storeBehind, severity: .warning,
                    summary: "the store has up to \(backlog) changes left to fetch from other nodes",
                    effect: "this node may still send mail to addresses that it does not know to be suppressed",
                    baton: "keeps fetching them", you: "before stopping another node: baton wait --for can-lose-one"))
        }
        if let failure = stored.readFailure ?? stored.writeFailure {
            status.problems.append(
                Problem(
                    .databaseFailed, severity: .warning, summary: failure.description,
                    effect: stored.readFailure == nil
                        ? "this node cannot store changes to the suppression list"
                        : "this node cannot check the suppression list, and sends mail to addresses on it",
                    baton: "accepts and delivers mail as usual, and keeps trying",
                    you: "check the file's permissions and the free space: df -h"))
        }
        status.problems += stored.damaged.map(Problem.storeDamaged)
    }
}

extension Problem {
    static func storeDamaged(_ path: String) -> Problem {
        Problem(
            .storeDamaged, severity: .warning, summary: "the store's file was damaged, and was moved to \(path)",
            effect: "entries in the damaged part are lost unless another node has them",
            baton: "fills a new file from the readable entries and from the other nodes",
            you: "check the disk: dmesg · once its name ends in .damaged, delete the file")
    }
}

extension NodeHost {
    /// - Parameter isNew: The version was not active when the process started, so there is no file yet.
    func openStoreIfActive(isNew: Bool) {
        guard store == nil, borrow({ $0.mayWrite(StoreHost.version) }) else { return }
        store = StoreHost(self, directory: storePath)
        store?.start(isNew: isNew)
        eventHost = mail.map { EventHost(self, directory: eventsPath, erasures: $0.erasures) }
        eventHost?.start()
    }

    /// The first byte of a `Store` message between nodes says which store it is for.
    enum StoreChannel: UInt8 { case store, events }

    func send(_ bytes: [UInt8], on channel: StoreChannel, to name: String) {
        guard let peer = acquainted.last(where: { $0.replica.node == name }) else { return }
        peers?.send(.store([channel.rawValue] + bytes), to: peer.replica)
    }

    func receive(forStore bytes: [UInt8], from name: String) {
        let receiver = bytes.first == StoreChannel.events.rawValue ? eventHost?.log.store : store?.store
        receiver?.receive(Array(bytes.dropFirst()), from: name)
    }

    var peerNames: Set<String> {
        Set(acquainted.map(\.replica.node)).subtracting([borrow { $0.replica.node }])
    }

    /// Returns false if the node has stopped, which ends the calling task's loop.
    func pause(_ time: Duration) async -> Bool {
        do { try await loop.sleep(until: Clock.instant() + time) } catch { return false }
        return !isStopped
    }
}
