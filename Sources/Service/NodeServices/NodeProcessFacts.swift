internal import EventLoop
package import FeedbackRecording
package import Node
package import Primitives
package import Relay
package import SMTPServer

/// Status data that the deterministic `Node` does not have: the process's settings, connections and timings.
package struct NodeProcessFacts: Sendable {
    package struct RefusalKey: Hashable, Sendable {
        package var code: Int
        package var reason: String
    }

    /// A peer that the cluster's transport rejects.
    package struct RefusedPeer: Hashable, Sendable {
        package var address: String
        package var reason: String
        /// What the operator should do; empty if `reason` already says it.
        package var remedy = ""
        /// The peer uses the name of a node that is already running elsewhere.
        package var isNameTaken: Bool
    }

    package var name: String
    package var cluster: String
    package var uptime: Duration
    /// The number of copies of a new journal.
    package var replicaCount = 1
    package var disk = DiskID(ULID(high: 0, low: 0))
    package var zone = ""
    /// The address at which peers reach this node; empty without a cluster.
    package var address = ""
    package var refusedPeers: [RefusedPeer] = []
    /// By peer name, the share of this node's packets that were retransmitted recently.
    package var packetLoss: [String: Double] = [:]
    /// How long the disk took for each sync since the process began.
    package var diskSyncTimes = Histogram()
    package var refusalCounts: [RefusalKey: UInt64] = [:]
    /// The counts of feedback events, by upstream and kind.
    package var feedbackEventCounts: [FeedbackRecorder.EventCountKey: UInt64] = [:]
    package var clientConnectionCount = 0
    package var drain: DrainProgress?
    /// The certificates that this node uses.
    package var certificates: [PresentedCertificate] = []
    package var handshakes = TLSHandshakeLimiter()
    /// How far the node's cluster-agreed time is ahead of its system clock; nil if the two agree.
    package var clockCorrection: Duration?
    package var isTimeAgreed = true
}

extension NodeProcessFacts {
    package init(_ relay: RelayHandle) async {
        let configuration = relay.startupConfiguration
        self.init(
            name: configuration.node.name, cluster: configuration.cluster.name,
            uptime: Clock.instant() - relay.startedAt.instant)
        let reloaded = relay.currentConfiguration
        replicaCount = reloaded.cluster.replicas
        disk = relay.directory.replica.disk
        zone = reloaded.node.zone ?? ""
        address = await relay.advertisedAddress() ?? ""
        let peers = await relay.peers()
        refusedPeers = RefusedPeer.recentlyRefused(peers.refusals)
        for peer in peers.connections where peer.isConnected {
            if let name = peer.id?.node { packetLoss[name] = peer.packetLossRatio }
        }
        let (used, system) = (Clock.now().monotonicOrigin, Clock.systemNow().monotonicOrigin)
        clockCorrection = used.agrees(with: system) ? nil : used - system
        isTimeAgreed = Clock.agreedWall() != nil
        diskSyncTimes = relay.diskSyncDurations
        clientConnectionCount = await relay.smtpConnectionCount()
        drain = await relay.drainProgress()
        certificates = await relay.certificates()
        handshakes = await relay.tlsHandshakeCounts()
        feedbackEventCounts = relay.feedback.eventCounts()
        for (key, count) in await relay.smtpRefusalCounts() {
            refusalCounts[RefusalKey(code: key.code, reason: key.reason), default: 0] += count
        }
    }
}

extension NodeProcessFacts.RefusedPeer {
    /// The refusals of the last 20 s (a refused peer retries every few seconds), except for replaced disks, which need no action.
    fileprivate static func recentlyRefused(_ refusals: [PeerRefusal]) -> [NodeProcessFacts.RefusedPeer] {
        let since = Clock.wall() + .seconds(-20)
        return refusals.filter { $0.lastOccurredAt > since && $0.cause != .otherDisk }.map {
            NodeProcessFacts.RefusedPeer(
                address: $0.peerName, reason: $0.reason, remedy: $0.remedy, isNameTaken: $0.cause == .nameTaken)
        }
    }
}
