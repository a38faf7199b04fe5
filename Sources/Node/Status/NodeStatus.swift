package import Cluster
package import Primitives
internal import Routing

/// A node at a glance: what `baton status`, `/api/v1/status`, `/metrics` and `/readyz` are made of.
package struct NodeStatus: Sendable {
    /// A `drained` node only stores copies. A `stalled` one has withdrawn because its disk completes no writes.
    package enum State: String, Sendable { case starting, serving, draining, drained, stalled }

    package struct PairTrust: Hashable, Sendable {
        package var upstream: String
        package var provider: String
        /// 0 to 100.
        package var trust: Int
    }

    /// A recipient domain that defers.
    package struct DestinationStatus: Sendable {
        package enum State: String, Sendable {
            /// Nothing goes there until the next probe.
            case closed
            /// One message is its probe.
            case probing
            /// It takes mail again, more with each message.
            case opening
        }

        package var domain: String
        package var state: State
        /// Messages that wait until it takes more.
        package var parked: Int
        /// Deferred transactions in a row, and since when.
        package var failures: Int
        package var since: WallTime
        package var nextProbe: Duration?
        package var lastReply: String
    }

    /// One journal as this node sees it.
    package struct JournalStatus: Sendable {
        package enum Role: String, Sendable {
            /// `blind`: it holds a copy that it can't read (a newer version's, or damaged beyond recovery).
            case owner, takingOver = "taking over", claiming, replica, blind
        }

        package struct Copy: Sendable {
            package var replica: ReplicaID
            /// How far it is known to hold the journal durably: the owner's view; nil when this node does not know.
            package var acknowledged: UInt64?
            package var isAlive: Bool
        }

        package var id: JournalID
        package var role: Role
        package var isSealed: Bool
        package var epoch: UInt64
        /// To whom this node has promised it.
        package var owner: ReplicaID?
        /// How long the owner's lease (this node's view) or the promise still binds; nil when it never ends (R = 1).
        package var leaseLeft: Duration?
        package var bytes: ByteCount
        package var committed: UInt64
        package var unfinished: Int
        package var copies: [Copy]
        /// Gets a copy, to take the place of a lost one.
        package var joining: Copy?
        /// The copy caught up since start-up found it damaged.
        package var isWhole: Bool
    }

    /// Another node, as gossip tells of it.
    package struct PeerStatus: Sendable {
        package var replica: ReplicaID
        package var isAlive: Bool
        package var isConnected: Bool
        /// Since its version last moved; nil when it never was heard.
        package var silentFor: Duration?
        /// Proved by its closed port.
        package var isProvedDead: Bool
        /// What it says of itself: `state`, `address`, `version`, `zone`, …
        package var says: [String: [UInt8]]
        package var isForgotten: Bool
    }

    /// What came from a dead or silent node lately, for `TAKEOVER`.
    package struct Takeover: Sendable {
        package var journal: JournalID
        package var epoch: UInt64
        package var from: String
        package var at: WallTime
        package var messages: Int
        package var uncertain: Int
        /// From the takeover's frame to the first delivery.
        package var firstDelivery: Duration?
    }

    package var state: State
    package var isReady: Bool
    package var time: WallTime
    package var queue: QueueStatus
    package var recent: RecentTotals
    package var acceptedPerSecond = 0.0
    package var sentPerSecond = 0.0
    package var upstreams: [UpstreamStatus]
    /// Pairs of upstream and provider with evidence against them.
    package var trust: [PairTrust]
    /// The backed-off destinations that most messages wait for, at most `destinationsShown` of `destinationsDeferred`.
    package var destinations: [DestinationStatus] = []
    package var destinationsDeferred = 0
    /// Messages that wait for those, each counted once for each destination.
    package var parked = 0
    package static let destinationsShown = 20
    package var journals: [JournalStatus]
    package var peers: [PeerStatus]
    package var takeovers: [Takeover]
    /// Of the cluster's records, those that are in force.
    package var drainedNodes: [String]
    package var disabledUpstreams: [String]
    package var rules: [MailRule] = []
    package var suppressions = 0
    /// Whether the store has all that the live nodes have; nil before cluster version 2.
    package var isStoreCurrent: Bool?
    package var versions = VersionGate()
    /// Addresses from which no login is taken.
    package var bans = 0
    /// How many replicas a new journal would have, of how many are wanted; 0 when it can't be opened.
    package var replicas: Int
    package var diskFree: ByteCount
    package var diskTotal: ByteCount
    package var problems: [Problem]
    package var counters: NodeCounters
}

/// What only grows, since the process began.
package struct NodeCounters: Sendable {
    package struct ResultKey: Hashable, Sendable {
        package var upstream: String
        package var status: String
        /// The mailbox provider, `other` for the long tail.
        package var provider: String
        /// Of a refusal (`ReplyClass`); empty for none.
        package var replyClass: String
    }

    package var accepted: UInt64 = 0
    /// Messages that clients sent again without having heard the first 250.
    package var repeated: UInt64 = 0
    package var results: [ResultKey: UInt64] = [:]
    package var takeovers: UInt64 = 0
    package var uncertain: UInt64 = 0
    package var bouncesDropped: UInt64 = 0
    /// Recipients refused or failed because they are on the suppression list.
    package var suppressed: UInt64 = 0
    package var acceptTime = Histogram()
    package var timeToSend = Histogram()

    package init() {}
}

extension Node {
    /// - Parameter queue: As it was counted shortly before: that takes time with each message in it.
    package mutating func status(at now: Now, queue: QueueStatus? = nil) -> NodeStatus {
        NodeStatus(
            state: state, isReady: admission(at: now) == nil, time: now.wall, queue: queue ?? queueStatus(at: now),
            recent: RecentTotals(statistics.recent, at: now.instant),
            acceptedPerSecond: statistics.recent.perSecond(.accepted, at: now.instant),
            sentPerSecond: statistics.recent.perSecond(.sent, at: now.instant),
            upstreams: presentLanes.map { upstreamStatus($0, at: now) },
            trust: router.reputation.notable(at: now.instant).map {
                NodeStatus.PairTrust(
                    upstream: outbound.lanes[$0.upstream].upstream.name, provider: router.providers.name($0.provider),
                    trust: $0.trust.trust)
            },
            destinations: waits.destinations.worst(NodeStatus.destinationsShown, at: now),
            destinationsDeferred: waits.destinations.limitedCount, parked: waits.destinations.parkedCount,
            journals: journalStatuses(at: now), peers: peerStatuses(at: now), takeovers: statistics.takeovers,
            drainedNodes: recordedNames(prefix: "drain/", at: now),
            disabledUpstreams: recordedNames(prefix: RecordKey.upstream, suffix: "/off", at: now),
            rules: rulesInForce(at: now), suppressions: shared.suppressions.count, versions: shared.versions,
            bans: banCount(at: now),
            replicas: replicasOfNext(now)?.count ?? 0,
            diskFree: storage.disk.free, diskTotal: storage.disk.total, problems: problems(at: now),
            counters: allCounters)
    }

    private var allCounters: NodeCounters {
        var all = statistics.counters
        for (kind, count) in statistics.results {
            let key = NodeCounters.ResultKey(
                upstream: kind.lane >= 0 ? outbound.lanes[kind.lane].upstream.name : "", status: kind.status.rawValue,
                provider: router.providers.name(kind.provider), replyClass: kind.replyClass?.rawValue ?? "")
            all.results[key, default: 0] += count
        }
        return all
    }

    /// Those of the configuration, and those that are gone from it while connections to them are open.
    private var presentLanes: [Int] {
        outbound.lanes.indices.filter { !router.health[$0].isRemoved || outbound.lanes[$0].open > 0 }
    }
}
