package import Node
package import Primitives
import Routing

/// The parameters of a run, either drawn from a seed or written by a test.
package struct Plan: Sendable {
    package var seed: UInt64
    /// The node count: 1, 3 or 5. A single node has an exact clock and a long run with few events; clusters have short, dense runs.
    package var nodes = 1
    /// How long clients submit mail and faults occur. Afterwards all faults are healed, and the queue must empty.
    package var duration: Duration
    /// The number of messages that clients submit, spread over the duration.
    package var messages: Int
    package var configuration: NodeConfiguration
    package var faults: Set<Fault>
    /// The mean time between two crashes, if a kind of crash is enabled.
    package var meanCrashInterval = Duration.minutes(10)
    /// The chance of a crash between any two effects.
    package var crashProbabilityPerEffect = 0.0
    /// The mean time between two of the faults in `ClusterChaos.swift`.
    package var meanClusterFaultInterval = Duration.seconds(3)
    /// The mean time between two changes of an upstream's fault probabilities.
    package var faultProfileChangeInterval = Duration.minutes(10)
    /// The one-way network delay to an upstream.
    package var upstreamLatency: ClosedRange<Duration> = .microseconds(50)...(.milliseconds(5))
    package var maximumContentBytes = 2000
    package var maximumRecipients = 20
    /// The share of recipients whose mailboxes do not exist.
    package var deadRecipientFraction = 0.0
    /// All messages draw from the same few addresses, so that many recipients are suppressed.
    package var reusesAddresses = false
    package var diskCapacity = ByteCount.gibibytes(100)
    /// How long a drain waits for transactions in flight.
    package var drainTimeout = Duration.minutes(30)
    /// Clients use DSN, scheduled delivery, priorities and REQUIRETLS, and the upstreams differ in which they support.
    package var usesEnvelopeOptions = false
    /// Clients resend a message when their connection breaks after the final dot.
    package var clientsResendAfterDisconnect = false
    /// How long a client waits before it resends or retries a message.
    package var clientRetryDelay: ClosedRange<Duration> = .milliseconds(20)...(.seconds(5))
    /// The number of turns after which the run counts as endless; nil for a default by the number of nodes.
    package var turnLimitOverride: Int?
    /// Whether nodes are upgraded to the next build and downgraded again, and its cluster version is finalized, at random times.
    package var hasMixedVersions = false
    /// The mean time between two requests to compact all journals; nil for none.
    package var compactionRequestInterval: Duration?
    /// Every message has events, which a collector on each node stores.
    package var collectsEvents = false
    /// Whether simulated producers add messages to journals of their own, as broadcasts do (`Producers.swift`).
    package var hasProducers = false
    private(set) var usesIdempotencyKeys = false
    /// For a negative test: clock rates differ by more than leases tolerate.
    package var exceedsClockDriftBound = false
    /// For scenarios: each node's clock rate, by its index. If empty, the rates are random.
    package var clockRates: [Double] = []

    package init(
        seed: UInt64, duration: Duration, messages: Int, configuration: NodeConfiguration, faults: Set<Fault> = []
    ) {
        self.seed = seed
        self.duration = duration
        self.messages = messages
        self.configuration = configuration
        self.faults = faults
    }

    /// Gives most mail an idempotency key, and makes the nodes look keys up on their peers, as large clusters do.
    package mutating func useIdempotencyKeyLookups() {
        (usesIdempotencyKeys, clientsResendAfterDisconnect) = (true, true)
        configuration.largestClusterWithoutKeyLookups = 1
    }

    /// Adds nodes that return with a reverted disk, or after a long absence. A quarter of the plans get wall clock jumps instead of
    /// reverts. No plan gets both, because repairing a revert requires the nodes' clocks to agree.
    package mutating func useStaleNodes() {
        guard nodes > 1 else { return }
        let hasWrongClocks = seed / 4 % 4 == 0
        faults.formUnion([.longAbsence, hasWrongClocks ? .wallJump : .revertedDisk])
        if !hasWrongClocks { faults.subtract([.wallJump, .wipedDisk, .formerDisk]) }
    }

    /// What `baton setup` writes, apart from the lease.
    package static func configuration(upstreams: Int, seed: UInt64) -> NodeConfiguration {
        let names = (0..<upstreams).map { "up\($0 + 1)" }
        var configuration = NodeConfiguration(
            cluster: "simulated", replica: ReplicaID(node: "a", disk: DiskID(ULID(high: 1, low: 1))),
            hostname: "relay.example.com", upstreams: names.map { Upstream(name: $0, addresses: ["\($0).example:25"]) },
            routes: [Route(upstreams: names)], seed: seed)
        configuration.senderReputation.policy = .hold
        // A single node needs no heartbeats, which would otherwise dominate a run of several hours.
        configuration.lease = .hours(1)
        return configuration
    }

    /// A configuration with a route for each upstream: mail for the domain `NAME.example` can use only the upstream
    /// `NAME`.
    package static func configuration(separateUpstreams count: Int, seed: UInt64) -> NodeConfiguration {
        var configuration = configuration(upstreams: count, seed: seed)
        configuration.routes = configuration.upstreams.map { upstream in
            var route = Route(upstreams: [upstream.name])
            route.recipientDomains = ["\(upstream.name).example"]
            return route
        }
        return configuration
    }

    /// Whether the plan violates the assumptions behind leases.
    var mayBreakLeases: Bool { exceedsClockDriftBound || faults.contains(.forgedDeath) }

    // MARK: Limits that depend on the number of nodes

    var isMultiNode: Bool { nodes > 1 }
    /// The longest delay before a process that ended is restarted.
    var maximumDowntime: Duration { isMultiNode ? .seconds(4) : .minutes(2) }
    var maximumDiskFullTime: Duration { isMultiNode ? .seconds(20) : .hours(1) }
    var maximumSyncTime: Duration { isMultiNode ? .seconds(2) : .seconds(60) }
    var maximumReplyDelay: Duration { isMultiNode ? .seconds(15) : .minutes(9) }
    var maximumDrainTime: Duration { isMultiNode ? .seconds(15) : .minutes(45) }
    /// The time allowed for the queue to empty, in addition to the retry delays. For a single node it covers the longest
    /// transaction. For a cluster it covers a new owner's wait for the attempts that the former owner left open.
    var maximumSettlingTime: Duration { isMultiNode ? .minutes(15) : .hours(2) }
    var alternativeRetrySchedules: [[Duration]] {
        isMultiNode
            ? [[.seconds(2)], [.seconds(1), .seconds(3), .seconds(8)]]
            : [[.seconds(30), .minutes(5)], [.minutes(1), .minutes(10), .hours(1)]]
    }
    /// Far more turns than any plan needs. A run that reaches the limit is in a livelock.
    var turnLimit: Int { turnLimitOverride ?? (isMultiNode ? 3_000_000 : 400_000) }
}
