internal import Cluster
internal import Primitives
internal import Routing

struct RoutingShare: Sendable {
    /// How far each peer's gossip has been read.
    var heard: [ReplicaID: GossipDigest] = [:]
    var next: Instant
    /// For each kind of routing record, the change count at which it was last read.
    var recordsRead: [String: UInt64] = [:]

    init(at now: Instant) { next = now }
}

/// Shares routing state in the cluster. Each node publishes its observations by gossip, and routes by the sum of all.
/// Counts that must survive restarts are in cluster records. Client usage is shared in the same way (`ClientBook`).
extension Node {
    enum SharedKey {
        static let limits = "limits/"
        /// Kinds of the router's cluster records.
        static let recorded = ["count", "spent", "warmup"]
    }

    /// The longest time between two runs of `shareRouting`. A standalone node uses this interval while no mail waits for a limit.
    private static let longestInterval = Duration.seconds(1)
    /// For this long after its start, a node assumes that the listed peers are running even if it has never met them.
    private static let discoveryTime = Duration.seconds(5)

    /// Once per heartbeat: reads the peers' routing state, publishes this node's, and writes the durable counts.
    mutating func shareRouting() {
        guard now.instant >= shared.routing.next else { return }
        let live = cluster.live(at: now.instant)
        // After a node's disk is replaced, both disks briefly appear alive. Count the node once.
        let peers = cluster.otherNodes.filter { live.contains($0) }
        let names = (peers + [configuration.replica]).map(\.node).sorted()
        divideLimits(among: names)
        let isIdle = isAlone && outbound.lanes.indices.allSatisfy { !outbound.lanes[$0].isPaced }
        let interval = isIdle ? Node.longestInterval : min(cluster.settings.pulseInterval, Node.longestInterval)
        shared.routing.next = now.instant + interval
        router.monitor.nodes(alive: names)
        inbound.clients.nodes(alive: names)
        // Read only live peers, because a dead one's last report would be taken as current.
        for peer in peers { hear(peer) }
        router.planBudgets(at: now)
        publishDemand()
        publish()
        // This node's share of a limit may have grown since waiting jobs were given their retry time, so ask again.
        if !isAlone { for lane in outbound.lanes.indices { outbound.lanes[lane].askLimits(at: now.instant) } }
        writeRoutingRecords()
        noteReputation()
        if watchesSenders { reviewSenders() }
    }

    /// Tells the limits which nodes share them.
    mutating func divideLimits(among alive: [String]) {
        let listed = now.instant - began < Node.discoveryTime ? configuration.listedNodes : 1
        router.limits.heartbeat = cluster.settings.pulseInterval
        router.limits.quorum = configuration.replicas / 2 + 1
        router.limits.nodes(alive: alive, known: max(cluster.otherNodes.count + 1, listed), at: now.instant)
    }

    private var isAlone: Bool { cluster.otherNodes.isEmpty && router.limits.isAlone }

    /// When `shareRouting` must run next; nil on a standalone node whose router needs no timer.
    var sharingDeadline: Instant? { isAlone && !router.needsTime ? nil : shared.routing.next }

    private mutating func hear(_ peer: ReplicaID) {
        let (records, seen) = cluster.gossip.news(of: peer, since: shared.routing.heard[peer])
        shared.routing.heard[peer] = seen
        let name = peer.node
        for record in records {
            if record.key.hasPrefix(SharedKey.limits) {
                router.limits.absorb(from: name, key: record.key, value: record.value, at: now)
            } else if record.key == ClientBook.record {
                inbound.clients.absorb(from: name, record.value)
            } else if record.key == SenderGossip.record, watchesSenders {
                shared.senders.absorb(record.value, from: name, at: now)
            } else if record.key == EgressReport.key {
                egressReportReceived(record.value, from: peer)
            } else {
                router.monitor.absorb(
                    from: name, key: record.key, value: record.value, providers: &router.providers, at: now.instant)
            }
        }
    }

    private mutating func publish() {
        for (key, value) in router.monitor.publishReputation(providers: router.providers, at: now.instant) {
            cluster.describe(key, value)
        }
        for (key, value) in router.limits.publish(at: now) { cluster.describe(key, value) }
        if let value = inbound.clients.publish(at: now.wall) { cluster.describe(ClientBook.record, value) }
        for (key, value) in router.monitor.publishFailures(at: now.instant) { cluster.describe(key, value) }
    }

    /// Tells the limits how many jobs wait per upstream and provider. The nodes' shares follow this demand.
    private mutating func publishDemand() {
        for lane in outbound.lanes.indices {
            for (provider, count) in outbound.lanes[lane].demand {
                router.limits.demand(upstream: lane, provider: provider, due: count)
            }
        }
    }

    private mutating func noteReputation() {
        for event in router.monitor.takeBlockChanges() {
            let upstream = outbound.lanes[event.upstream].upstream.name
            let provider = router.providers.name(event.provider)
            switch event.change {
            case .blocked(let reply):
                turn.log(.upstreamBlocked(upstream, provider: provider, reply: reply))
                moveBlocked(event.upstream, event.provider)
            case .returning(let percent):
                turn.log(.upstreamReturning(upstream, provider: provider, percent: percent))
            case .unblocked: turn.log(.upstreamUnblocked(upstream, provider: provider))
            }
        }
    }

    /// Routes the jobs in an upstream's lane again after their provider has blocked that upstream.
    private mutating func moveBlocked(_ lane: Int, _ provider: ProviderID) {
        for key in outbound.lanes[lane].remove(
            of: provider, where: { [jobs = queue.jobs] in jobs[$0].provider == provider })
        {
            leaveLane(key, lane)
            place(key)
        }
    }

    // MARK: Cluster records

    private mutating func writeRoutingRecords() {
        let wanted = router.limits.recordsToWrite(at: now) + router.cost.recordsToWrite(at: now)
        guard !wanted.isEmpty else { return }
        do throws(RecordsError) {
            _ = try shared.records.set(
                wanted.map { RecordWrite(key: $0.key, value: $0.value, expiry: $0.expiry) }, at: now.wall)
        } catch {
            // The records are full. Counting continues in memory, and `status` reports `records-full`.
            return
        }
        recordsChanged()
    }

    /// Passes changed routing records to the router: the peers' counts, and this node's own from before a restart.
    mutating func applyRoutingRecords() {
        for kind in SharedKey.recorded where shared.records.changes(ofKind: kind) != shared.routing.recordsRead[kind] {
            shared.routing.recordsRead[kind] = shared.records.changes(ofKind: kind)
            for record in shared.records.records(prefix: kind + "/", at: now.wall) {
                router.limits.recordChanged(key: record.key, value: record.value, at: now)
                router.cost.recordChanged(key: record.key, value: record.value, at: now)
            }
        }
        router.planBudgets(at: now)
    }
}
