import Cluster
import Node
import Primitives
import Routing
import SMTP

/// A fault that keeps one node from using an upstream that works for the other nodes.
package enum ReachabilityFault: CaseIterable, Sendable {
    /// Connecting fails immediately: no route, a firewall that rejects, or broken DNS.
    case refused
    /// All packets are dropped, also on established connections.
    case blackHole
    /// The node does not trust the upstream's certificate.
    case badCertificate
    /// The node's credential file is unusable.
    case badCredentials
    /// The upstream greets this node's address with 554.
    case blockedAtGreeting
    /// The upstream rejects this node's address at RCPT, as Postfix does by default.
    case blockedAtRecipient
    /// The upstream rejects this node's address at RCPT, because it is on a DNS blocklist.
    case blocklisted
}

/// Per-node reachability faults, and invariant 11: if any live node can deliver a message, it is delivered.
extension Simulation {
    /// How long deliverable mail may make no progress. After random faults, a journal's new owner may wait ten minutes for the
    /// result of the former owner's open attempt. With direct delivery, a peer may wait equally long for its turn to try the mail.
    private var deliveryProgressTimeout: Duration { plan.faults.isEmpty ? .minutes(1) : .minutes(30) }

    /// Puts a barrier between a node and an upstream; nil removes it.
    package func setBarrier(_ barrier: ReachabilityFault?, from node: Int, to upstream: String) {
        guard let index = upstreams.firstIndex(where: { $0.name == upstream }) else { return }
        upstreams[index].barriers[node] = barrier
        logTrace("between \(machines[node].name) and \(upstream): \(barrier.map { "\($0)" } ?? "no barrier")")
    }

    /// Schedules random barriers. A separate generator keeps the seed's other faults independent of them.
    func scheduleBarriers() {
        var random = SeededRandom(seed: plan.seed ^ 0xba22_1e25)
        for change in 0..<random.number(1...4) {
            let time = change == 0 && random.chance(0.5) ? .zero : random.duration(.zero...plan.duration)
            var barriers: [(ReachabilityFault?, node: Int, upstream: String)] = []
            let share = random.pick([0.3, 0.6, 0.9])
            let isPerNode = random.chance(0.5)
            for node in machines.indices {
                let isAffected = random.chance(share)
                for upstream in upstreams {
                    // Omit barriers that could bounce mail. With direct delivery, a rejection at RCPT is final. A blocklist
                    // rejection is final too, unless a peer takes the mail over within a minute, which other faults can prevent.
                    let kinds = ReachabilityFault.allCases.filter {
                        $0 != .blocklisted && ($0 != .blockedAtRecipient || upstream.settings.kind == .smtp)
                    }
                    let hasBarrier = isPerNode ? isAffected : random.chance(share)
                    barriers.append((hasBarrier ? random.pick(kinds) : nil, node, upstream.name))
                }
            }
            scheduler.after(time) { [unowned self, barriers] in
                guard !areFaultsHealed else { return }
                countFault(.egress)
                for (barrier, node, upstream) in barriers { setBarrier(barrier, from: node, to: upstream) }
            }
        }
    }

    func barrier(_ link: UpstreamLink) -> ReachabilityFault? {
        upstreams[link.upstreamIndex].barriers[link.machine.index]
    }

    /// How, and after how long, a barrier makes a new connection fail; nil if it lets the connection through.
    func barrierFailure(_ link: UpstreamLink) -> (after: Duration, failure: ConnectionSetupFailure)? {
        switch barrier(link) {
        case .refused: (randomUpstreamLatency(), ConnectionSetupFailure(stage: .connect, text: "no route to host"))
        case .blackHole:
            (
                upstreams[link.upstreamIndex].settings.timeouts.connect,
                ConnectionSetupFailure(stage: .connect, text: "timed out")
            )
        case .badCertificate:
            (randomUpstreamLatency(), ConnectionSetupFailure(stage: .startTLS, text: "unknown certificate authority"))
        case .badCredentials:
            (
                randomUpstreamLatency(),
                ConnectionSetupFailure(
                    stage: .login, text: "the password file is empty", isLoginNegotiationFailure: true)
            )
        case .blockedAtGreeting:
            (
                randomUpstreamLatency(),
                ConnectionSetupFailure(
                    stage: .greeting, reply: Reply(554, 5, 7, 1, "your address is blocked"), text: "")
            )
        case .blockedAtRecipient, .blocklisted, nil: nil
        }
    }

    /// Drops a packet that an established connection sends into a `blackHole` barrier. The connection stays silent afterwards.
    func dropPacket(_ link: UpstreamLink) {
        guard link.server.phase != .closed else { return }
        link.server.phase = .closed
        scheduleAfter(upstreams[link.upstreamIndex].settings.timeouts.connect, link) { [unowned self] in
            upstreams[link.upstreamIndex].unreachableFrom.insert(link.machine.index)
            if link.isReady { enqueueEvent(link.machine, .connectionSilent(link.id)) }
        }
    }

    // MARK: Invariants

    /// Runs with all faults healed except the barriers, until all mail that some node can deliver is finished. Then removes them.
    func deliverDespiteBarriers() {
        guard upstreams.contains(where: { !$0.barriers.isEmpty }) else { return }
        // Replace `blockedAtRecipient` with `refused`. After a rejection at RCPT, each node gets only one try in two hours, which
        // other faults may have used up. Scripted scenarios test `blockedAtRecipient` instead.
        for index in upstreams.indices {
            upstreams[index].barriers = upstreams[index].barriers.mapValues {
                $0 == .blockedAtRecipient ? .refused : $0
            }
        }
        var left = deliverableMessages
        var progressAt = scheduler.now
        while violation == nil, let first = left.first {
            if scheduler.now - progressAt > deliveryProgressTimeout {
                let owner = owner(of: first).map { machines[$0].name } ?? "nobody"
                let state = status(of: first)?.state.rawValue ?? "unknown"
                return fail(
                    "I11: \(first.abbreviation) is not delivered, although a live node can: \(state) on \(owner)")
            }
            run(for: .seconds(1))
            let before = left
            left = deliverableMessages
            if left != before { progressAt = scheduler.now }
        }
        for index in upstreams.indices { upstreams[index].barriers = [:] }
        logTrace("the barriers are removed")
    }

    /// The unfinished messages for which some node can reach an upstream that accepts them.
    private var deliverableMessages: [MessageID] {
        // Exclude nodes with a barrier to a direct (MX) upstream. A few unreachable domains do not mark that upstream down, so such
        // a node may never try the route's other upstreams.
        let nodes = machines.indices.filter { node in
            !upstreams.contains { $0.settings.kind == .mx && $0.barriers[node] != nil }
        }
        return oracle.messageIDsInOrder.filter { id in
            guard let message = oracle.messages[id], message.isDeliveryOwed, message.isPending, !message.isDamaged
            else {
                return false
            }
            // For the null sender, consider only the first upstream, because some plans route such mail to no other.
            return upstreams.prefix(message.reversePath == nil ? 1 : upstreams.count).contains { upstream in
                !upstream.everLackedRequiredCapability(message) && nodes.contains { upstream.barriers[$0] == nil }
                    && message.recipients.contains {
                        $0.finalState == nil && !$0.isHeld && !$0.resentFromUpstreams.contains(upstream.name)
                            && [nil, upstream.name].contains($0.filteringUpstream)
                    }
            }
        }
    }

    /// Checks that a node has no open delivery attempt when it hands over mail that it cannot deliver. An attempt whose final dot
    /// was sent on a broken connection is exempt.
    func checkHandover(_ journal: JournalID, _ epoch: UInt64, _ machine: Machine) {
        guard strandedJournals.remove(JournalEpoch(journal, epoch)) != nil,
            machine.node?.status(at: machine.now(scheduler.now)).state == .serving
        else { return }
        totals.strandedJournalTransfers += 1
        // After a pause, the node may not have seen yet that a connection has ended.
        guard machine.inbox.isEmpty else { return }
        for key in oracle.openAttempts where key.journal == journal && oracle.attempts[key]?.epoch == epoch {
            let isOnBrokenConnection = links.values.contains { link in
                link.machine === machine && upstreams[link.upstreamIndex].unreachableFrom.contains(machine.index)
                    && link.transactions.values.contains {
                        $0.message == key.message && $0.attempt == key.number
                            && link.transactionsWithContentSent.contains($0.request.id)
                    }
            }
            if !isOnBrokenConnection {
                fail("I11: \(machine.name) hands over \(key.message.abbreviation) with an open attempt")
            }
        }
    }

    /// A run in which the node that accepted a message is the only one that cannot reach the upstream.
    static func strandedMessageScenario(_ mutations: Set<Mutation>) -> Simulation {
        let simulation = makeThreeNodeCluster(mutations)
        simulation.setBarrier(.refused, from: 0, to: "up1")
        simulation.send(to: ["r@example.net"])
        simulation.run(for: .seconds(1))
        simulation.healAndRunToCompletion()
        return simulation
    }
}
