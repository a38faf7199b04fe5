internal import EventLoop
package import Primitives
package import Relay
package import SMTPServer

/// The shell's own figures.
package struct NodeFacts: Sendable {
    package struct RefusalKey: Hashable, Sendable {
        package var code: Int
        package var reason: String

        package init(code: Int, reason: String) {
            self.code = code
            self.reason = reason
        }
    }

    /// Somebody whom the cluster's transport does not speak to.
    package struct RefusedPeer: Hashable, Sendable {
        package var address: String
        package var reason: String
        /// What to do about it; empty where the reason says so.
        package var remedy: String
        /// It has the name of a node that runs elsewhere.
        package var isNameTaken: Bool

        package init(address: String, reason: String, remedy: String = "", isNameTaken: Bool) {
            self.address = address
            self.reason = reason
            self.remedy = remedy
            self.isNameTaken = isNameTaken
        }
    }

    package var name: String
    package var cluster: String
    package var upFor: Duration
    /// Copies that a new journal gets.
    package var replicas = 1
    package var disk = ""
    package var zone = ""
    /// Where peers reach it; empty without a cluster.
    package var address = ""
    package var refusedPeers: [RefusedPeer] = []
    /// By peer name, the share of this node's packets that were retransmitted recently.
    package var packetLoss: [String: Double] = [:]
    /// How long the disk took for each sync since the process began.
    package var syncTime = Histogram()
    package var refusals: [RefusalKey: UInt64] = [:]
    /// What was heard of mail after its 250, by upstream and event.
    package var feedback: [FeedbackDesk.CountKey: UInt64] = [:]
    package var clientConnections = 0
    /// In force here.
    package var certificates: [ShownCertificate] = []
    package var handshakes = Handshakes()

    package init(name: String, cluster: String, upFor: Duration) {
        self.name = name
        self.cluster = cluster
        self.upFor = upFor
    }
}

extension NodeFacts {
    init(_ relay: RelayHandle) async {
        let configuration = relay.configuration
        self.init(
            name: configuration.node.name, cluster: configuration.cluster.name,
            upFor: Clock.instant() - relay.began.instant)
        let present = relay.presentConfiguration
        replicas = present.cluster.replicas
        disk = relay.directory.replica.disk.description
        zone = present.node.zone ?? ""
        address = await relay.advertised() ?? ""
        let peers = await relay.peers()
        refusedPeers = RefusedPeer.current(peers.refusals)
        for peer in peers.connections where peer.isConnected {
            if let name = peer.id?.node { packetLoss[name] = peer.packetLoss }
        }
        syncTime = relay.syncTimes
        clientConnections = await relay.smtpConnections()
        certificates = await relay.certificates()
        handshakes = await relay.handshakes()
        feedback = relay.feedback.counts()
        for (key, count) in await relay.refusals() {
            refusals[RefusalKey(code: key.code, reason: key.reason), default: 0] += count
        }
    }
}

extension NodeFacts.RefusedPeer {
    /// A refused peer retries every few seconds, so older refusals have ended. Refusals for a replaced disk end by themselves.
    fileprivate static func current(_ refusals: [PeerRefusal]) -> [NodeFacts.RefusedPeer] {
        let since = Clock.wall() + .seconds(-20)
        return refusals.filter { $0.last > since && $0.cause != .otherDisk }.map {
            NodeFacts.RefusedPeer(
                address: $0.about, reason: $0.reason, remedy: $0.remedy, isNameTaken: $0.cause == .nameTaken)
        }
    }
}
