internal import Cluster
internal import Primitives
internal import Routing

struct RoutingShare: Sendable {
    /// What of each peer's gossip the router has heard.
    var heard: [ReplicaID: GossipDigest] = [:]
    var next: Instant
    /// Up to which change the router's records were read, by their kind.
    var recordsRead: [String: UInt64] = [:]

    init(at now: Instant) { next = now }
}

/// What the router learns is everyone's: each node tells what it has seen by gossip, and routes by the sum. What has to
/// outlive the processes stands in cluster records. What clients use is counted by the sum too (`ClientBook`).
extension Node {
    enum SharedKey {
        static let reputation = "reputation/"
        static let health = "health/"
        static let limits = "limits/"
        /// Kinds of the router's cluster records.
        static let recorded = ["count", "spent", "warmup"]
    }

    /// The longest time between two runs of `shareRouting`. A standalone node uses it while no mail waits for a limit.
    private static let longestInterval = Duration.seconds(1)
    /// For this long after its start, a node assumes that the listed peers are running even if it has never met them.
    private static let discoveryTime = Duration.seconds(5)

    /// With each pulse: hear, tell, and write down.
    mutating func shareRouting(_ now: Now, _ effects: inout [NodeEffect]) {
        guard now.instant >= shared.routing.next else { return }
        let live = cluster.live(at: now.instant)
        // A node whose disk was replaced lives with both for a moment; it is one node.
        let peers = cluster.otherNodes.filter { live.contains($0) }
        let names = (peers + [configuration.replica]).map(\.node).sorted()
        divideLimits(among: names, now)
        let isIdle = isAlone && outbound.lanes.indices.allSatisfy { outbound.lanes[$0].paced.isEmpty }
        let interval = isIdle ? Node.longestInterval : min(cluster.settings.pulseInterval, Node.longestInterval)
        shared.routing.next = now.instant + interval
        for lane in outbound.lanes.indices { router.health[lane].nodes(alive: names) }
        inbound.clients.nodes(alive: names)
        // A dead one's last word would look fresh.
        for peer in peers { hear(peer, now) }
        router.planBudgets(at: now)
        publishDemand()
        publish(now)
        // A share may have grown since the wait for it was calculated.
        if !isAlone { for lane in outbound.lanes.indices { outbound.lanes[lane].askLimits(at: now.instant) } }
        writeRoutingRecords(now, &effects)
        noteReputation(now, &effects)
    }

    /// Tells the limits which nodes share them.
    mutating func divideLimits(among alive: [String], _ now: Now) {
        let listed = now.instant - began < Node.discoveryTime ? configuration.listedNodes : 1
        router.limits.quorum = configuration.replicas / 2 + 1
        router.limits.nodes(alive: alive, known: max(cluster.otherNodes.count + 1, listed), at: now.instant)
    }

    private var isAlone: Bool { cluster.otherNodes.isEmpty && router.limits.isAlone }

    /// Nil where nothing is shared and no limit needs the time.
    var sharingDeadline: Instant? { isAlone && !router.needsTime ? nil : shared.routing.next }

    private mutating func hear(_ peer: ReplicaID, _ now: Now) {
        let (records, seen) = cluster.gossip.news(of: peer, since: shared.routing.heard[peer])
        shared.routing.heard[peer] = seen
        let name = peer.node
        for record in records {
            if record.key.hasPrefix(SharedKey.reputation) {
                router.reputation.absorb(
                    from: name, key: record.key, value: record.value, names: &router.providers, at: now.instant)
            } else if record.key.hasPrefix(SharedKey.limits) {
                router.limits.absorb(from: name, key: record.key, value: record.value, at: now)
            } else if record.key == ClientBook.record {
                inbound.clients.absorb(from: name, record.value)
            } else if record.key == EgressReport.key {
                heardEgressReport(record.value, from: peer)
            } else if record.key.hasPrefix(SharedKey.health) {
                let upstream = record.key.dropFirst(SharedKey.health.count)
                guard let lane = outbound.lanes.index(of: String(upstream)) else { continue }
                router.health[lane].absorb(from: name, value: record.value, at: now.instant)
            }
        }
    }

    private mutating func publish(_ now: Now) {
        for (key, value) in router.reputation.publish(names: router.providers, at: now.instant) {
            cluster.describe(key, value)
        }
        for (key, value) in router.limits.publish(at: now) { cluster.describe(key, value) }
        if let value = inbound.clients.publish(at: now.wall) { cluster.describe(ClientBook.record, value) }
        for lane in outbound.lanes.indices {
            guard let value = router.health[lane].publish(at: now.instant) else { continue }
            cluster.describe(SharedKey.health + outbound.lanes[lane].upstream.name, value)
        }
    }

    /// Lines of shares follow what waits.
    private mutating func publishDemand() {
        for lane in outbound.lanes.indices {
            for (provider, count) in outbound.lanes[lane].demand {
                router.limits.demand(upstream: lane, provider: provider, due: count)
            }
        }
    }

    private mutating func noteReputation(_ now: Now, _ effects: inout [NodeEffect]) {
        for event in router.reputation.events() {
            let upstream = outbound.lanes[event.upstream].upstream.name
            let provider = router.providers.name(event.provider)
            switch event.change {
            case .blocked(let reply):
                effects.append(.note(.upstreamBlocked(upstream, provider: provider, reply: reply)))
                moveBlocked(event.upstream, event.provider, now, &effects)
            case .returning(let percent):
                effects.append(.note(.upstreamReturning(upstream, provider: provider, percent: percent)))
            case .unblocked: effects.append(.note(.upstreamUnblocked(upstream, provider: provider)))
            }
        }
    }

    /// What is in line for an upstream that its provider blocks goes another way, if there is one.
    private mutating func moveBlocked(_ lane: Int, _ provider: ProviderID, _ now: Now, _ effects: inout [NodeEffect]) {
        for key in outbound.lanes[lane].remove(
            of: provider, where: { [jobs = queue.jobs] in jobs[$0].provider == provider })
        {
            leaveLine(key, lane)
            place(key, now, &effects)
        }
    }

    // MARK: Cluster records

    private mutating func writeRoutingRecords(_ now: Now, _ effects: inout [NodeEffect]) {
        let wanted = router.limits.recordsToWrite(at: now) + router.cost.recordsToWrite(at: now)
        guard !wanted.isEmpty else { return }
        do throws(RecordsError) {
            _ = try shared.records.set(
                wanted.map { RecordWrite(key: $0.key, value: $0.value, expiry: $0.expiry) }, at: now.wall)
        } catch {
            // Full: it is counted on in memory, and `status` says `records-full`.
            return
        }
        recordsChanged(now, &effects)
    }

    /// Others' counts, and this node's own of before its restart.
    mutating func applyRoutingRecords(_ now: Now) {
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
