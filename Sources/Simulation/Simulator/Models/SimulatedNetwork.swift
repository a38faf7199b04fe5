import Cluster
import Node
import Primitives

/// The faults of the network between nodes: partitions in each direction, loss, delay, duplication and reordering.
struct SimulatedNetwork {
    /// `isCut[from][to]` is true if all traffic in that direction is dropped.
    var isCut: [[Bool]]
    var lossProbability = 0.0
    var duplicationProbability = 0.0
    var delay: ClosedRange<Duration> = .microseconds(50)...(.milliseconds(2))
    /// The share of messages that are delayed for much longer, and their maximum delay.
    var stragglerProbability = 0.0
    var maximumStragglerDelay = Duration.milliseconds(400)
    /// Whether messages may be reordered.
    var reordersMessages = false

    /// A connection times out after it has been partitioned for this long. A timeout does not prove a process dead.
    static let partitionTimeout = Duration.seconds(3)

    init(nodes: Int) { isCut = Array(repeating: Array(repeating: false, count: nodes), count: nodes) }

    mutating func heal() { self = SimulatedNetwork(nodes: isCut.count) }

    mutating func removePartitions() {
        for from in isCut.indices { for to in isCut.indices { isCut[from][to] = false } }
    }
}

extension Simulation {
    func networkDelay() -> Duration {
        if network.stragglerProbability > 0, random.chance(network.stragglerProbability) {
            return random.duration(.zero...network.maximumStragglerDelay)
        }
        return random.duration(network.delay)
    }

    /// Sends a message to a peer. Without a connection, the message is lost.
    func send(_ message: Message, to peer: ReplicaID, from machine: Machine) {
        for (journal, epoch) in message.acknowledgedEpochs {
            machine.disk.acknowledgedEpochs[journal] = max(epoch, machine.disk.acknowledgedEpochs[journal] ?? 0)
        }
        guard let other = machines.first(where: { $0.replica == peer }),
            let connection = machine.peers[other.index], connection.replica == peer,
            !network.isCut[machine.index][other.index],
            network.lossProbability == 0 || !random.chance(network.lossProbability)
        else { return }
        if case .claimAnswers(let answers) = message { checkClaimGrants(answers, machine) }
        traffic?.record(message)
        if case .append(let append) = message, append.bytes.count > Append.maximumBytes {
            fail("an append of \(append.bytes.count) bytes does not fit a message")
        }
        let sender = machine.replica
        let version = machine.advertisedVersions.lowerBound
        let incarnation = machine.incarnation
        repeat {
            var arrival = scheduler.now + networkDelay()
            if !network.reordersMessages {
                arrival = max(arrival, connection.lastArrival)
                machine.peers[other.index]?.lastArrival = arrival
            }
            scheduler.at(arrival) { [unowned self] in
                other.runWhenUnpaused { [unowned self] in
                    guard other.peers[machine.index]?.connectionNumber == connection.connectionNumber else { return }
                    receiveHelloVersion(version, of: machine, other)
                    enqueueEvent(other, .cluster(.received(message, from: sender, incarnation: incarnation)))
                }
            }
        } while network.duplicationProbability > 0 && random.chance(network.duplicationProbability)
    }

    // MARK: Connections

    func isReachable(_ a: Machine, _ b: Machine) -> Bool {
        !network.isCut[a.index][b.index] && !network.isCut[b.index][a.index]
    }

    func connectSoon(_ a: Machine, _ b: Machine) {
        let wait = random.duration(.milliseconds(1)...(.milliseconds(100)))
        let process = a.processNumber
        scheduler.after(wait) { [unowned self] in
            guard a.processNumber == process, a.isUp, a.peers[b.index] == nil else { return }
            guard a.isRunningUnpaused, b.isRunningUnpaused, isReachable(a, b), negotiateVersion(a, b) else {
                return connectSoon(a, b)
            }
            connect(a, b)
        }
    }

    private func connect(_ a: Machine, _ b: Machine) {
        let connection = random.next()
        for (near, far) in [(a, b), (b, a)] {
            near.peers[far.index] = Machine.Peer(
                connectionNumber: connection, replica: far.replica, version: far.advertisedVersions.lowerBound)
            enqueueEvent(near, .cluster(.peerConnected(far.replica, incarnation: far.incarnation)))
            replicate(Array(far.disk.suppressions.values), to: near)
        }
    }

    /// Tells `machine` that its connection to `peer` has ended, and schedules a reconnect.
    func reportDisconnect(
        _ machine: Machine, _ peer: Machine, _ connection: UInt64, _ end: PeerDeathDetector.DisconnectReason
    ) {
        guard let known = machine.peers[peer.index], known.connectionNumber == connection else { return }
        machine.peers[peer.index] = nil
        guard machine.isUp else { return }
        enqueueEvent(machine, .cluster(.disconnected(known.replica, end)))
        connectSoon(machine, peer)
    }

    func scheduleDisconnect(
        _ machine: Machine, _ peer: Machine, _ connection: UInt64, _ end: PeerDeathDetector.DisconnectReason,
        after wait: Duration
    ) {
        scheduler.after(wait) { [unowned self] in
            machine.runWhenUnpaused { [unowned self] in reportDisconnect(machine, peer, connection, end) }
        }
    }

    /// Ends a dead process's connections. Reachable peers see EOF or a reset; after a power loss they only time out.
    func endConnections(of machine: Machine) {
        for (index, peer) in machine.peers.sorted(by: { $0.key < $1.key }) {
            let other = machines[index]
            if !machine.hasPower || network.isCut[machine.index][index] {
                scheduleDisconnect(
                    other, machine, peer.connectionNumber, .timedOut, after: SimulatedNetwork.partitionTimeout)
            } else {
                let end = random.pick([PeerDeathDetector.DisconnectReason.endOfFile, .reset])
                let arrival = network.reordersMessages ? Instant(nanoseconds: 0) : peer.lastArrival
                let wait = random.duration(.zero...(.milliseconds(20)))
                scheduleDisconnect(
                    other, machine, peer.connectionNumber, end, after: max(wait, arrival - scheduler.now))
            }
        }
        machine.peers = [:]
    }

    /// Times out the connection at `machine` if the peer stays silent. The peer sees EOF if it is reachable.
    func timeOut(_ machine: Machine, _ peer: Machine) {
        guard let connection = machine.peers[peer.index]?.connectionNumber else { return }
        scheduler.after(SimulatedNetwork.partitionTimeout) { [unowned self] in
            guard machine.peers[peer.index]?.connectionNumber == connection,
                network.isCut[peer.index][machine.index] || peer.isPaused
            else { return }
            machine.runWhenUnpaused { [unowned self] in reportDisconnect(machine, peer, connection, .timedOut) }
            guard !network.isCut[machine.index][peer.index] else { return }
            scheduleDisconnect(peer, machine, connection, .endOfFile, after: networkDelay())
        }
    }

    /// Resets some of the machine's connections, as a network device might. Both processes stay alive.
    func resetConnections(of machine: Machine) {
        for (index, peer) in machine.peers.sorted(by: { $0.key < $1.key }) where random.chance(0.5) {
            scheduleDisconnect(machine, machines[index], peer.connectionNumber, .reset, after: networkDelay())
            scheduleDisconnect(machines[index], machine, peer.connectionNumber, .reset, after: networkDelay())
        }
    }

    /// Simulates a test connection to the peer. It is refused only if the machine has power and the process is dead.
    func probePort(_ peer: ReplicaID, by machine: Machine) {
        var result = PeerDeathDetector.PortProbeResult.inconclusive
        var wait = networkDelay()
        if let other = machines.first(where: { $0.name == peer.node }) {
            if !isReachable(machine, other) || !other.hasPower || other.isPaused {
                wait += PeerDeathDetector.connectTimeout
            } else if other.isUp {
                result = random.chance(0.2) ? .closedBeforeHello : .helloReceived
            } else {
                result = random.chance(0.2) ? .closedBeforeHello : .refused
            }
        }
        logTrace("    \(machine.name) knocks at \(peer.node): \(result)")
        scheduleAfter(wait, machine) { [unowned self] in enqueueEvent(machine, .cluster(.portProbed(peer, result))) }
    }

    /// For a negative test: forges resets, and then refused connections, on behalf of a live process.
    ///
    /// - Parameter share: The share of the peers that are deceived.
    func forgeDeath(of victim: Machine, share: Double = 0.8) {
        countFault(.forgedDeath)
        logTrace("someone forges the death of \(victim.name)")
        for index in victim.peers.keys.sorted() where share >= 1 || random.chance(share) {
            let other = machines[index]
            guard let peer = other.peers[victim.index] else { continue }
            other.peers[victim.index] = nil
            let process = other.processNumber
            other.runWhenUnpaused { [unowned self] in
                guard other.processNumber == process, other.isUp else { return }
                enqueueEvent(other, .cluster(.disconnected(peer.replica, .reset)))
                enqueueEvent(other, .cluster(.portProbed(peer.replica, .refused)))
            }
            connectSoon(other, victim)
        }
    }

    // MARK: Checks of peer messages

    /// Records the late outcomes and journal releases that a process has received, to check later that the process honours them.
    func recordReceivedMessage(_ event: ClusterEvent, _ machine: Machine) {
        guard case .received(let message, let sender, _) = event else { return }
        checkVersion(of: sender, heardBy: machine)
        switch message {
        case .lateOutcome(let late):
            let place = LateOutcomeKey(journal: late.journal, message: late.message, recipient: late.recipient)
            if late.epoch >= machine.lateOutcomes[place]?.epoch ?? 0 { machine.lateOutcomes[place] = late }
        case .release(let epochs):
            for item in epochs where journalOracles[item.journal]?.ownersByEpoch[item.epoch]?.node == sender.node {
                machine.receivedReleases.insert(item)
            }
        default: break
        }
    }

    /// Invariant 9: a disk that never had a copy of a journal grants no claim for it.
    private func checkClaimGrants(_ answers: ClaimAnswers, _ machine: Machine) {
        for case .granted(let offer) in answers.items {
            if let chronicle = journalOracles[offer.journal],
                !chronicle.pastAndPresentReplicas.contains(machine.replica)
            {
                // Exempt a joining node: it can have the longest copy, and the claimant then needs its grant (`betterWitness`).
                if offer.end > 0 { continue }
                fail("I9: \(machine.name) grants \(offer.journal.abbreviation), whose replica it is not")
            }
        }
    }
}

extension Message {
    /// The epochs that this message acknowledges. The sender's disk must never forget them (invariant 2).
    fileprivate var acknowledgedEpochs: [(journal: JournalID, epoch: UInt64)] {
        switch self {
        case .durable(let durable): [(durable.journal, durable.epoch)]
        case .pulseReply(let reply): reply.renewedLeases.map { ($0.journal, $0.epoch) }
        case .claimAnswers(let answers):
            answers.items.compactMap { if case .granted(let offer) = $0 { (offer.journal, offer.epoch) } else { nil } }
        default: []
        }
    }
}
