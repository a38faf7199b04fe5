internal import Cluster
package import Node
package import Primitives

/// `GET /api/v1/status`. The keys are stable, because scripts and dashboards depend on them.
package struct StatusAnswer: Codable, Hashable, Sendable {
    package enum Verdict: String, Codable, Sendable { case healthy, degraded, starting, draining }

    /// The number of copies, and the failures that the cluster tolerates.
    package struct ReplicationAnswer: Codable, Hashable, Sendable {
        /// The number of copies that a new journal gets (`cluster.replicas`).
        package var wanted: Int
        /// The lowest number of copies that any message has on live nodes.
        package var fewest: Int
        /// How many arbitrary nodes may fail while mail is still accepted and delivered.
        package var mayFail: Int
        package var nodes: Int
        package var liveNodes: Int
        package var needed: Int
        package var majority: Bool
        /// The number of journals that have lost a copy with a disk.
        package var lackingJournals: Int
        /// Why fewer nodes may fail than the copies would allow; nil if that is not so.
        package var limitedBy: String?
        /// Whether `needed` is also a majority of all nodes, as it is unless the node is standalone.
        package var needsMajorityOfNodes: Bool?

        /// The majority of a journal's copies.
        package var quorum: Int { wanted / 2 + 1 }

        /// The live nodes that a cluster of this size needs.
        func needed(of nodes: Int) -> Int { needsMajorityOfNodes == true ? max(quorum, nodes / 2 + 1) : quorum }
    }

    package struct TakeoverAnswer: Codable, Hashable, Sendable {
        package var journal: String
        package var epoch: UInt64
        package var from: String
        package var to: String
        package var time: String
        package var messages: Int
        package var uncertain: Int
        package var firstDeliverySeconds: Double?
    }

    package var verdict: Verdict
    /// The verdict in words, with the fault tolerance left.
    package var summary: String
    package var warnings: Int
    /// Whether mail is accepted, by any node.
    package var ready: Bool
    package var time: String
    /// The node that answered.
    package var from: String
    package var cluster: String
    /// Nodes that did not answer this one.
    package var silent: [String]
    package var nodes: [NodeAnswer]
    package var copies: ReplicationAnswer
    /// Nil unless the nodes are in several zones.
    package var zones: ZonesAnswer?
    package var queue: QueueStatus
    package var recent5m: RecentTotals
    package var takeovers: [TakeoverAnswer]
    package var upstreams: [UpstreamStatus]
    package var journals: [JournalAnswer]
    /// A compact form of `journals`, which replaces it in responses between nodes.
    package var journalGroups: [JournalGroup]?
    package var peers: [PeerAnswer]?
    package var drainedNodes: [String]
    /// The nodes that `baton node remove` is emptying; nil if there are none.
    package var leavingNodes: [String]?
    package var disabledUpstreams: [String]
    /// Administrative rules for future mail.
    package var rules: [RuleAnswer]
    /// How many addresses are suppressed.
    package var suppressions: Int
    package var version: VersionAnswer
    /// The number of addresses that are banned from logging in.
    package var bans: Int
    package var flow: MailFlow
    /// Nil in a node's report to a peer.
    package var outcome: MailFlowHealthAnswer?
    /// Only in a node's report to a peer.
    var outcomes: OutcomeReport?
    package var problems: [ProblemAnswer]

    /// Whether the node that was asked has just started, and has no majority yet. The other nodes may be serving.
    package var isFindingPeers: Bool {
        !copies.majority && nodes.contains { $0.name == from && $0.upSeconds ?? .infinity < 3 }
    }

    /// Whether the takeovers cannot have lost accepted mail: every journal is in sight, and has kept a majority of its copies.
    package var isAllMailAccountedFor: Bool {
        copies.nodes - copies.liveNodes <= copies.wanted / 2
            && takeovers.allSatisfy { $0.epoch < Replica.epochJumpAfterDiskLoss }
            && !journals.contains(where: \.hasLostMajority)
            && !allProblems.contains { [.journalDamaged, .diskReverted].contains($0.kind) }
    }

    /// The nodes that count as alive, but did not respond. Each may be busy, or may have failed less than a lease ago.
    package var silentLiveNodes: [String] { nodes.filter(\.alive).map(\.name).filter(silent.contains) }

    var respondingNodeCount: Int { nodes.count { $0.alive && !silent.contains($0.name) } }

    /// Without it, the node that was asked may be cut off, and know nothing of most mail.
    var hasRespondingMajority: Bool { respondingNodeCount >= max(nodes.count / 2 + 1, copies.quorum) }

    /// Whether silent nodes leave too little in sight to call the cluster healthy.
    package var isMostlyUnknown: Bool { !silentLiveNodes.isEmpty && !hasRespondingMajority }

    /// Whether a silent node has queued mail, while no other node shows that mail leaves.
    package var isDeliveryUnknown: Bool {
        let silentOwners = silentLiveNodes
        return flow.all.departedCount == 0
            && journals.contains { $0.unfinished > 0 && $0.owner.map(silentOwners.contains) == true }
    }

    /// Also the problems that are folded into their causes.
    package var allProblems: [ProblemAnswer] { problems.flatMap { [$0] + ($0.includes ?? []) } }
}

/// One node's report on itself and its peers. `StatusMerge` combines these.
extension StatusAnswer {
    package init(_ status: NodeStatus, of me: ReplicaID, cluster: String, replicas: Int, upFor: Duration) {
        let membership = Membership(status, me: me.node)
        verdict = Verdict(status.state)
        summary = ""
        warnings = 0
        ready = status.isReady
        time = status.time.rfc3339
        from = me.node
        self.cluster = cluster
        silent = []
        nodes = [NodeAnswer(status, of: me, upFor: upFor)]
        copies = ReplicationAnswer(
            wanted: max(1, replicas), fewest: 0, mayFail: 0, nodes: 1, liveNodes: 1, needed: 1, majority: true,
            lackingJournals: 0, needsMajorityOfNodes: status.needsMajority ? true : nil)
        queue = status.queue
        recent5m = status.recent
        takeovers = status.takeovers.map { TakeoverAnswer($0, to: me.node) }
        upstreams = status.upstreams
        journals = status.journals.map { JournalAnswer($0, at: me, membership) }
        peers = membership.others.map(PeerAnswer.init)
        drainedNodes = status.drainedNodes.sorted()
        leavingNodes = status.leavingNodes.isEmpty ? nil : status.leavingNodes
        disabledUpstreams = status.disabledUpstreams.sorted()
        rules = status.rules.map(RuleAnswer.init)
        suppressions = status.suppressions
        bans = status.bans
        flow = status.flow
        outcomes = status.outcomes
        version = VersionAnswer(status.versions)
        problems = status.problems.map { ProblemAnswer($0, nodes: [me.node]) }
    }
}

extension StatusAnswer.TakeoverAnswer {
    init(_ takeover: NodeStatus.Takeover, to node: String) {
        journal = takeover.journal.description
        epoch = takeover.epoch
        from = takeover.from
        to = node
        time = takeover.at.rfc3339
        messages = takeover.messages
        uncertain = takeover.uncertain
        firstDeliverySeconds = takeover.timeToFirstDelivery?.inSeconds
    }
}

extension StatusAnswer.Verdict {
    init(_ state: NodeStatus.State) {
        switch state {
        case .starting: self = .starting
        case .draining, .drained: self = .draining
        case .serving: self = .healthy
        case .stalled: self = .degraded
        }
    }
}
