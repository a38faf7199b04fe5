internal import EventLoop
internal import EventStore
internal import Node
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Submission
internal import Suppressions
internal import Synchronization

/// Connects the store to the node's peers, log and status. Confined to the loop.
final class StoreHost: ProblemSource {
    static let tickInterval = Duration.milliseconds(500)
    private static let catchUpTimeout = Duration.seconds(8)

    let store: Store
    let suppressions: SuppressionHost
    let trackingKeys: TrackingKeyStore
    private unowned let host: NodeHost

    init(_ host: NodeHost) {
        self.host = host
        let loop = host.loop
        store =
            StoreLink(.store, host) { [weak host] entries in
                let hashes = entries.compactMap { SuppressionStore.filterHash(of: $0.key, in: $0.collection) }
                let optOuts = entries.filter(SuppressionStore.isOptOut)
                    .compactMap { SuppressionStore.filterHash(of: $0.key, in: $0.collection) }
                let collections = Set(entries.lazy.map(\.collection))
                loop.post { [weak host] _ in
                    host?.feed(.suppressions(.keysStored(hashes)))
                    if !optOuts.isEmpty { host?.feed(.suppressions(.optedOut(optOuts))) }
                    if collections.contains(TrackingKeyStore.collection) { host?.storeHost.trackingKeys.load() }
                }
            }.store
        suppressions = SuppressionHost(store, host)
        trackingKeys = TrackingKeyStore(store)
    }

    func start() {
        host.stopSources.update()
        suppressions.start()
        let (host, store) = (host, store)
        host.loop.spawnLocal {
            repeat {
                await store.tick(peers: host.peerNames)
                await self.suppressions.repeatFailedRead()
                host.stopSources.update()
                await self.loadOrCreateTrackingKeys()
            } while await host.sleepWhileRunning(StoreHost.tickInterval)
        }
    }

    /// Follows the store's read lease.
    func setBehind(_ isBehind: Bool) {
        guard suppressions.isBehind != isBehind else { return }
        suppressions.isBehind = isBehind
        guard !isBehind else { return }
        let host = host
        host.loop.spawnLocal { if !host.isStopped { await self.loadOrCreateTrackingKeys() } }
    }

    private func loadOrCreateTrackingKeys() async {
        await trackingKeys.loadOrCreateKeys(
            needsKey: host.eventSettings.withLock { $0.isTrackingOn }, isStoreBehind: suppressions.isBehind)
    }

    /// Whether this node has every change from its live peers, and these peers form a majority together with this node.
    var isCaughtUp: Bool {
        store.status.caughtUpPeers.isSuperset(of: host.livePeers.map(\.node)) && host.hasLiveMajority
    }

    /// Fetches every change that any node has confirmed so far. Returns false if that fails; the store logs its own failures.
    func catchUp() async -> Bool {
        guard host.hasLiveMajority else { return false }
        // Tell the store about newly discovered peers first, or it would compute too small a majority.
        if !store.status.caughtUpPeers.isSuperset(of: host.peerNames) { await store.tick(peers: host.peerNames) }
        guard case .success(true) = await store.catchUp(within: StoreHost.catchUpTimeout) else { return false }
        return true
    }

    /// Fetches everything that one peer has now.
    func catchUp(with peer: String) async -> Bool {
        guard case .success(true) = await store.catchUp(with: peer, within: StoreHost.catchUpTimeout) else {
            return false
        }
        return true
    }

    /// Whether the store cannot be read, or cannot take the changes that its peers have.
    var hasFailed: Bool {
        let status = store.status
        return status.readFailure != nil || status.writeFailure != nil && status.changesToFetch > 0
    }

    func reportStatus(in status: inout NodeStatus) {
        let stored = store.status
        status.suppressions = stored.entryCounts[SuppressionStore.collection] ?? 0
        let live = Set(status.peers.filter { $0.isAlive || $0.isConnected }.map(\.replica.node))
            .intersection(host.peerNames)
        status.isStoreCurrent =
            live.isSubset(of: stored.caughtUpPeers) && stored.readFailure == nil && !host.sendingKeys.isCatchingUp
        let isBehind = host.readLeases.timeBehind > .seconds(1) && host.hasLiveMajority && !hasFailed
        if isBehind || stored.backlogByPeer.keys.contains(where: live.contains) {
            status.problems.append(behindProblem(changes: stored.changesToFetch))
        }
        if let failure = stored.readFailure ?? stored.writeFailure { status.problems.append(failureProblem(failure)) }
        status.problems += stored.damagedFiles.map(Problem.storeDamaged)
        if let problem = host.stopSources.problem { status.problems.append(problem) }
    }

    private func behindProblem(changes: Int) -> Problem {
        let effect =
            if host.sendingKeys.isCatchingUp {
                "this node accepts no mail until it has every confirmed change"
            } else if host.readLeases.isCurrent {
                "this node has every confirmed change, but may miss recent automatic suppressions"
            } else {
                "no node is known to be up to date, so this one accepts mail although it may miss recent changes"
            }
        return Problem(
            .storeBehind, severity: .warning,
            summary: changes > 0
                ? "the store has up to \(changes) changes left to fetch from other nodes"
                : "this node has not compared its keys, rules and store with enough other nodes",
            effect: effect, automaticAction: "keeps fetching the changes",
            remedy: [.step("before stopping another node", run: "baton wait --for can-lose-one")])
    }

    private func failureProblem(_ failure: DatabaseError) -> Problem {
        var problem = Problem.storeFailed(
            failure,
            effect: store.status.readFailure == nil
                ? "this node cannot store changes to the suppression list"
                : "this node cannot check the suppression list")
        if suppressions.readFailure != nil {
            problem.automaticAction =
                host.sendingKeys.isCatchingUp ? "leaves new mail to the other nodes, and keeps trying" : "keeps trying"
        } else if host.sendingKeys.isCatchingUp {
            problem.automaticAction = "leaves new mail to the other nodes, delivers its queue, and keeps trying"
        }
        return problem
    }
}

extension NodeHost {
    /// The other members (`protocol.md`, 'Members').
    var peerNames: Set<String> {
        withNode { $0.otherMemberNames }
    }

    var livePeers: [ReplicaID] {
        let names = peerNames
        return withNode { $0.live(at: Clock.now()) }.filter { names.contains($0.node) }
    }

    /// The number of members, but at least the configured number of replicas, because a new node knows no peers yet.
    var clusterSize: Int { max(peerNames.count + 1, withNode { $0.wantedCopies }) }

    var hasLiveMajority: Bool { 2 * (Set(livePeers.map(\.node)).count + 1) > clusterSize }

    /// Sleeps for `time`. Returns false if the node has stopped or the sleep was cancelled, so that the caller can end its loop.
    func sleepWhileRunning(_ time: Duration) async -> Bool {
        do { try await loop.sleep(until: Clock.instant() + time) } catch { return false }
        return !isStopped
    }
}
