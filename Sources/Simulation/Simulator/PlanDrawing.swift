import Cluster
import Node
import Primitives
import Routing

extension Plan {
    /// Draws a short plan with a random subset of the faults.
    ///
    /// - Parameter mutant: The safety check to disable; see `mutants`.
    package init(seed: UInt64, nodes: Int = 1, mutant: String? = nil) {
        var random = SeededRandom(seed: nodes == 1 ? seed : seed &* 31 &+ UInt64(nodes))
        var configuration = Plan.configuration(upstreams: random.number(1...3), seed: random.next())
        Plan.randomize(&configuration, &random)
        if nodes > 1 { Plan.configureCluster(&configuration, nodes, &random) }
        configuration.mutations = Set([mutant.flatMap { Mutation(rawValue: $0) }].compactMap { $0 })
        let duration =
            nodes == 1
            ? random.duration(acrossOrdersOf: .seconds(20)...(.hours(12)))
            : random.duration(.seconds(40)...(.seconds(80)))
        self.init(seed: seed, duration: duration, messages: random.number(3...25), configuration: configuration)
        self.nodes = nodes
        let share = random.fraction()
        // A separate generator keeps the other faults of recorded seeds unchanged.
        var barriers = SeededRandom(seed: seed ^ 0xe62e_5500)
        if nodes > 1, barriers.chance(0.4) { faults.insert(.egress) }
        if Plan.hasDiskStalls(seed: seed), nodes > 1 { faults.insert(.diskStall) }
        let separate: Set<Fault> = [.forgedDeath, .egress, .diskStall, .revertedDisk, .longAbsence]
        for fault in Fault.allCases where !separate.contains(fault) && random.chance(share) {
            faults.insert(fault)
        }
        meanCrashInterval = duration / random.number(1...8)
        crashProbabilityPerEffect = random.pick([0, 0, 0.002, 0.01])
        faultProfileChangeInterval = duration / random.number(1...10)
        maximumRecipients = random.pick([1, 3, 20])
        deadRecipientFraction = random.pick([0, 0, 0.1, 0.5])
        if random.chance(0.3) { upstreamLatency = .milliseconds(5)...(.milliseconds(random.number(10...2000))) }
        if random.chance(0.02) { maximumContentBytes = 300_000 }
        if random.chance(0.01) { messages *= 10 }
        if nodes > 1 { shortenIntervals(&random) }
        // Each of the following features has its own generator, which keeps recorded seeds reproducible.
        var other = SeededRandom(seed: seed ^ 0x0e17_5ca1_ab1e)
        usesEnvelopeOptions = other.chance(0.5)
        var mixed = SeededRandom(seed: seed ^ 0x0b50_1e7e)
        hasMixedVersions = mixed.chance(0.3)
        var suppressions = SeededRandom(seed: seed ^ 0x5099_7e55)
        reusesAddresses = suppressions.chance(0.2)
        if reusesAddresses, suppressions.chance(0.5) { self.configuration.suppressions.check = .routing }
        var direct = SeededRandom(seed: seed ^ 0xd1ec7)
        if direct.chance(0.3) {
            let last = self.configuration.upstreams.count - 1
            self.configuration.upstreams[last].kind = .mx
            self.configuration.upstreams[last].addresses = []
            self.configuration.upstreams[last].maximumConnectionsPerDomain = direct.number(1...4)
        }
        var compaction = SeededRandom(seed: seed ^ 0xc0_3bac7)
        if compaction.chance(0.85) {
            self.configuration.compaction.maximumFinishedAge = duration / compaction.pick([8, 30, 200])
            self.configuration.compaction.delay = .milliseconds(compaction.pick([0, 1000]))
            self.configuration.compaction.laggingReplicaTimeout = .seconds(compaction.pick([0, 0, 2]))
            self.configuration.compaction.minimumFinishedSize = 0
            if compaction.chance(0.5) { compactionRequestInterval = duration / compaction.number(3...30) }
        }
    }

    /// The names of the safety checks that can be disabled.
    package static var mutants: [String] { Mutation.allCases.map(\.rawValue) }

    private mutating func shortenIntervals(_ random: inout SeededRandom) {
        clientsResendAfterDisconnect = random.chance(0.3)
        drainTimeout = .milliseconds(random.pick([500, 2000, 8000]))
        meanClusterFaultInterval = .milliseconds(random.number(800...8000))
        meanCrashInterval = .seconds(random.number(3...20))
        crashProbabilityPerEffect = random.pick([0, 0, 0.0005, 0.002])
        faultProfileChangeInterval = .seconds(random.number(3...20))
        if random.chance(0.3) { messages *= 3 }
        if upstreamLatency.upperBound > .milliseconds(500) { upstreamLatency = .milliseconds(5)...(.milliseconds(500)) }
    }

    /// Configures replication, and shortens all waits to seconds, so that a minute of a cluster's run covers as much as hours of a
    /// single node's run.
    private static func configureCluster(
        _ configuration: inout NodeConfiguration, _ nodes: Int, _ random: inout SeededRandom
    ) {
        configuration.replicas = nodes == 5 && random.chance(0.5) ? 5 : 3
        configuration.lease = random.pick([.milliseconds(1000), .seconds(2), .seconds(2), .seconds(3)])
        configuration.isFastFailover = random.chance(0.85)
        // A separate generator keeps recorded seeds reproducible.
        var aside = SeededRandom(seed: configuration.seed ^ 0x4ea1)
        configuration.healAfter = aside.pick([.seconds(4), .seconds(10), .minutes(15)])
        configuration.retry = random.pick([[.seconds(1), .seconds(4)], [.seconds(3)], [.seconds(2), .seconds(10)]])
        configuration.lifetime = random.chance(0.2) ? .seconds(Int64(random.number(15...60))) : .hours(3)
        configuration.nullSenderLifetime = configuration.lifetime
        configuration.delayWarning = random.chance(0.2) ? .seconds(10) : nil
        configuration.journalLimit = .kibibytes(UInt64(random.pick([8, 32, 4096])))
        configuration.maximumQueuedMessages = 1_000_000
        for index in configuration.upstreams.indices {
            configuration.upstreams[index].timeouts.connect = .seconds(random.number(1...5))
            configuration.upstreams[index].timeouts.greeting = .seconds(random.number(2...8))
            configuration.upstreams[index].timeouts.command = .seconds(random.number(2...10))
            configuration.upstreams[index].timeouts.data = .seconds(random.number(2...10))
            configuration.upstreams[index].timeouts.finalDot = .seconds(random.number(3...20))
        }
    }

    private static func randomize(_ configuration: inout NodeConfiguration, _ random: inout SeededRandom) {
        if random.chance(0.5) { configuration.retry = [.seconds(20), .minutes(2), .minutes(10)] }
        if random.chance(0.3) { configuration.lifetime = .minutes(Int64(random.number(5...200))) }
        if random.chance(0.3) { configuration.nullSenderLifetime = .minutes(Int64(random.number(5...200))) }
        if random.chance(0.3) { configuration.delayWarning = .minutes(Int64(random.number(2...120))) }
        if random.chance(0.4) { configuration.uncertain = .hold }
        if random.chance(0.1) { configuration.bounces.send = false }
        if random.chance(0.1) { configuration.softBounce = true }
        configuration.journalLimit = .kibibytes(UInt64(random.pick([4, 16, 64, 4096])))
        if random.chance(0.1) { configuration.maximumQueuedMessages = random.number(2...10) }
        // A separate generator keeps recorded seeds reproducible.
        var aside = SeededRandom(seed: configuration.seed ^ 0xbda7)
        for index in configuration.upstreams.indices {
            configuration.upstreams[index].chunking = aside.chance(0.2)
            configuration.upstreams[index].weight = random.pick([0, 1, 1, 1, 5])
            configuration.upstreams[index].maximumConnections = random.number(1...4)
            configuration.upstreams[index].maximumMessagesPerConnection = random.pick([1, 2, 100])
            configuration.upstreams[index].maximumRecipients = random.pick([1, 2, 5, 100])
            configuration.upstreams[index].pipelining = random.chance(0.8)
            if random.chance(0.1) { configuration.upstreams[index].nullSender = false }
            if random.chance(0.1) { configuration.upstreams[index].maximumMessageSize = .kibibytes(1) }
            if random.chance(0.2) {
                configuration.upstreams[index].idleTimeout = .milliseconds(random.number(10...2000))
            }
            if random.chance(0.3) { configuration.upstreams[index].timeouts.finalDot = .seconds(random.number(5...60)) }
            if random.chance(0.3) { configuration.upstreams[index].timeouts.command = .seconds(random.number(2...60)) }
        }
        if configuration.upstreams.count > 1, random.chance(0.3) {
            let names = configuration.upstreams.map(\.name)
            configuration.routes = [Route(upstreams: Array(names.dropLast()))]
            configuration.routes[0].fallback = [Array(names.suffix(1))]
        }
        if random.chance(0.1) { configuration.bounces.upstreams = [configuration.upstreams[0].name] }
        // At least one upstream must accept the null reverse-path.
        configuration.upstreams[0].nullSender = true
        if configuration.upstreams.allSatisfy({ $0.weight == 0 }) { configuration.upstreams[0].weight = 1 }
    }
}
