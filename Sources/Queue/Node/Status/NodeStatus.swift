package import Cluster
package import Primitives
internal import Routing

/// A snapshot of a node, from which `baton status`, `/api/v1/status`, `/metrics` and `/readyz` are built.
package struct NodeStatus: Sendable {
    /// A `drained` node only stores copies. A `stalled` one has withdrawn because its disk completes no writes.
    package enum State: String, Sendable { case starting, serving, draining, drained, stalled }

    package struct UpstreamProviderTrust: Hashable, Sendable {
        package var upstream: String
        package var provider: String
        /// The upstream's reputation at the provider, from 0 to 100.
        package var trust: Int
    }

    /// A gate that holds mail.
    package struct DestinationStatus: Sendable {
        /// The domain, provider or upstream that defers.
        package var domain: String
        package var parked: Int
        package var since: WallTime
        /// The time between two attempts.
        package var gap: Duration
        package var lastReply: String
    }

    package struct JournalStatus: Sendable {
        package enum Role: String, Sendable {
            /// `blind` means that the node cannot use its copy, because the copy is damaged or was written by a newer version.
            case owner, takingOver = "taking over", claiming, replica, blind
        }

        package struct Copy: Sendable {
            package var replica: ReplicaID
            /// The offset up to which the owner knows this copy to be durable; nil if this node does not know.
            package var acknowledgedOffset: UInt64?
            package var isAlive: Bool
            /// Whether it has lacked committed frames for seconds; nil if this node is not the owner.
            package var isBehind: Bool?
        }

        package var id: JournalID
        package var role: Role
        package var isSealed: Bool
        package var epoch: UInt64
        /// The node to which this node has promised the journal.
        package var owner: ReplicaID?
        /// The time left of this node's lease or promise; nil if it never ends, as with a single replica.
        package var leaseLeft: Duration?
        package var bytes: ByteCount
        package var committed: UInt64
        package var unfinished: Int
        package var copies: [Copy]
        /// The node that is receiving a copy in order to replace a lost one.
        package var replacementCopy: Copy?
        /// False while a copy that start-up found damaged has not caught up.
        package var isCopyIntact: Bool
        /// Whether it holds the position of a producer, such as a broadcast that has not finished.
        package var hasProducer = false
        /// Whether this node has just released it, so that its successor may not own it yet.
        package var isHandingOver = false
    }

    /// A peer's state, according to gossip.
    package struct PeerStatus: Sendable {
        package var replica: ReplicaID
        package var isAlive: Bool
        package var isConnected: Bool
        /// The time since the peer's gossip last changed; nil if none was ever received.
        package var silentFor: Duration?
        /// Whether the peer's closed port has proved that its process is dead.
        package var isProvedDead: Bool
        /// The peer's gossip values: `state`, `address`, `version`, `zone` and others.
        package var gossipValues: [String: [UInt8]]
        package var isForgotten: Bool
        /// Identifies the peer's process. After a restart it changes at once, while `gossipValues` may still be the old process's.
        package var incarnation: UInt64?
    }

    /// A recent takeover of another node's journal, for the `TAKEOVER` line of `status`.
    package struct Takeover: Sendable {
        package var journal: JournalID
        package var epoch: UInt64
        package var from: String
        package var at: WallTime
        package var messages: Int
        package var uncertain: Int
        /// The time from the takeover to the first delivery.
        package var timeToFirstDelivery: Duration?
    }

    package var state: State
    package var isReady: Bool
    package var time: WallTime
    package var queue: QueueStatus
    package var recent: RecentTotals
    package var acceptedPerSecond = 0.0
    package var sentPerSecond = 0.0
    package var upstreams: [UpstreamStatus]
    /// The pairs of upstream and provider with a reduced reputation.
    package var reducedTrustScores: [UpstreamProviderTrust]
    /// Those with the most waiting mail first.
    package var pacedDestinations: [DestinationStatus] = []
    /// The messages that wait at gates, each counted once per gate.
    package var parked: Int { pacedDestinations.reduce(0) { $0 + $1.parked } }
    package var journals: [JournalStatus]
    package var peers: [PeerStatus]
    package var takeovers: [Takeover]
    /// The drains, disabled upstreams and rules that are in force in the cluster records.
    package var drainedNodes: [String]
    package var leavingNodes: [String] = []
    package var disabledUpstreams: [String]
    package var rules: [MailRule] = []
    /// The entries in force in the store, which the host counts.
    package var suppressions = 0
    /// Whether this node's store has every change that the live nodes' stores have; nil until the host has filled it in.
    package var isStoreCurrent: Bool?
    package var versions = VersionGate()
    /// The number of addresses that are banned from logging in.
    package var bans = 0
    package var diskFree: ByteCount
    package var diskTotal: ByteCount
    package var problems: [Problem]
    package var counters: NodeCounters
    package var flow = MailFlow()
    package var outcomes = OutcomeReport()
    package var zone = ""
    /// Whether the node accepts mail only while a majority of the members is alive.
    package var needsMajority = false
}

/// Monotonic counters since the start of the process.
package struct NodeCounters: Sendable {
    package struct ResultKey: Hashable, Sendable {
        package var upstream: String
        package var status: String
        /// The mailbox provider; `other` for domains without a known one.
        package var provider: String
        /// The `ReplyClass` of a rejection; otherwise empty.
        package var replyClass: String
    }

    package var accepted: UInt64 = 0
    /// The resubmissions that were recognised and answered with the original's id.
    package var resubmissions: UInt64 = 0
    package var results: [ResultKey: UInt64] = [:]
    package var takeovers: UInt64 = 0
    package var uncertain: UInt64 = 0
    package var bouncesDropped: UInt64 = 0
    /// Recipients that were queued again after an upstream had accepted them.
    package var resent: UInt64 = 0
    /// Unconfirmed recipients whose message was discarded early, for lack of disk space or memory.
    package var unconfirmedDroppedEarly: UInt64 = 0
    /// Recipients refused or failed because they are on the suppression list.
    package var suppressed: UInt64 = 0
    package var acceptTime = Histogram()
    package var timeToSend = Histogram()
}

extension Node {
    /// - Parameter counted: A recent count of the queue. If nil, the whole queue is counted now, in time proportional to
    ///   its length.
    package mutating func status(at now: Now, counted: IncrementalQueueCount? = nil) -> NodeStatus {
        let count = counted ?? countQueue(at: now)
        let queue = count.status
        let sent = outbound.upstreamIDs.reduce(0) { $0 + outbound[$1].recent.total(.sent, at: now.instant) }
        return NodeStatus(
            state: state, isReady: readinessRefusal(at: now) == nil, time: now.wall, queue: queue,
            recent: RecentTotals(statistics.recent, at: now.instant),
            acceptedPerSecond: statistics.recent.perSecond(.accepted, at: now.instant),
            sentPerSecond: statistics.recent.perSecond(.sent, at: now.instant),
            upstreams: outbound.lanesInStatus(router).map {
                report(onUpstream: $0, at: now).status(
                    sentByAll: sent, restraints(of: $0, at: now), node: replica.node, hostname: configuration.hostname)
            },
            reducedTrustScores: router.monitor.reputation.degradedPairs(at: now.instant).map {
                NodeStatus.UpstreamProviderTrust(
                    upstream: outbound[$0.upstream].upstream.name, provider: router.providers.name($0.provider),
                    trust: $0.trust.score)
            },
            pacedDestinations: waits.gates.destinations(self.queue, router, at: now),
            journals: journals.statuses(at: now, cluster, pastCommits),
            peers: cluster.peerStatuses(at: now, records, peers, members), takeovers: statistics.takeovers,
            drainedNodes: records.names(prefix: "drain/", at: now),
            leavingNodes: members.leaving.map(\.node).sorted(),
            disabledUpstreams: records.names(prefix: RecordKey.upstreamPrefix, suffix: "/off", at: now),
            rules: rulesInForce(at: now), versions: versions.gate,
            bans: banCount(at: now),
            diskFree: diskSpace.free, diskTotal: diskSpace.total,
            problems: problems(queue, count.stormMail, at: now),
            counters: statistics.allCounters(namedBy: router),
            flow: flow.report(with: count.overdue, limit: router.overdueThreshold, at: now.instant),
            outcomes: flow.outcomes(with: count.overdue, since: began, at: now.instant),
            zone: configuration.zone, needsMajority: !configuration.isStandalone)
    }

    func report(onUpstream lane: UpstreamID, at now: Now) -> UpstreamSnapshot {
        UpstreamSnapshot(
            lane: lane, router: router, checks: checks, load: .init(of: lane, jobs, outbound[lane]),
            stalledMessageCount: waits.stalled.count(for: lane), now: now)
    }
}
