package import Node
internal import Primitives

extension StatusAnswer {
    /// A node's status. If the node did not respond, it has only what other nodes know about it.
    package struct NodeAnswer: Codable, Hashable, Sendable {
        package var name: String
        /// `starting`, `serving`, `draining`, `drained`, `stalled`, `down`, or `no answer` from one that is alive.
        package var state: String
        package var alive: Bool
        package var version: String?
        package var upSeconds: Double?
        package var acceptedPerSecond: Double?
        package var sentPerSecond: Double?
        /// The number of journals that the node owns.
        package var journals: Int
        /// The total bytes by which the node's copies of other nodes' journals lag.
        package var copyLagBytes: UInt64?
        /// Whether its store has caught up with the other live nodes.
        package var storeCurrent: Bool?
        package var syncP99Seconds: Double?
        package var diskFreeBytes: UInt64?
        package var diskTotalBytes: UInt64?
        package var clientConnections: Int?
        /// The drain's progress; set only while it waits for load balancers or clients.
        package var drain: DrainProgress?
        /// The other nodes that are connected to it and consider it alive.
        package var seenBy: [String]
        package var silentSeconds: Double?
        /// Whether the node's port refuses connections, which proves that its process is gone.
        package var provedDead: Bool
        /// How far its system clock is ahead of the responding node's.
        package var clockOffsetSeconds: Double?
        /// The offset that it adds to its system clock to match the majority's time; absent if there is none.
        package var clockCorrectionSeconds: Double?
        /// Whether a majority of the nodes have agreed on the time since this node started.
        package var timeAgreed: Bool?
        package var address: String
        package var zone: String
        package var disk: String
        package var protocols: String
        package var configuration: String
        /// A checksum for each section that `configuration` covers.
        package var configurationSections: [String: String]?
        /// How many runs of `config apply` and `config rollback` its settings include; nil before the first.
        package var configurationRevision: UInt32?
        package var certificateExpiry: String?
        /// `ok`, `warning` or `critical`, for its most urgent certificate.
        package var certificateUrgency: String?
        /// The node's progress in copying history; nil if it keeps no history.
        package var history: HistoryProgress?
        /// For a node that did not respond, those with which it last shared a journal; nil if that is unknown.
        package var partners: [String]?
    }

    /// The responding node's view of one peer (`scope=local` only).
    package struct PeerAnswer: Codable, Hashable, Sendable {
        package var name: String
        package var disk: String
        package var alive: Bool
        package var connected: Bool
        package var silentSeconds: Double?
        package var provedDead: Bool
        package var says: [String: String]
    }
}

extension StatusAnswer.NodeAnswer {
    init(_ status: NodeStatus, of me: ReplicaID, upFor: Duration) {
        name = me.node
        state = status.state.rawValue
        alive = true
        version = BatonVersion.current
        upSeconds = upFor.inSeconds
        acceptedPerSecond = status.acceptedPerSecond
        sentPerSecond = status.sentPerSecond
        journals = status.journals.count { $0.role == .owner || $0.role == .takingOver }
        storeCurrent = status.isStoreCurrent
        diskFreeBytes = status.diskFree.bytes
        diskTotalBytes = status.diskTotal.bytes
        seenBy = []
        provedDead = false
        address = ""
        zone = status.zone
        disk = me.disk.description
        protocols = status.versions.announcedRange
        // `StatusMerge` fills this in from the node's gossip.
        configuration = ""
    }

    /// Describes a node that has not responded, from what a peer knows about it.
    init(_ peer: StatusAnswer.PeerAnswer) {
        name = peer.name
        state = peer.alive ? "no answer" : "down"
        alive = peer.alive
        version = peer.says["version"]
        journals = 0
        seenBy = []
        silentSeconds = peer.silentSeconds
        provedDead = peer.provedDead
        address = peer.says["address"] ?? ""
        zone = peer.says["zone"] ?? ""
        disk = peer.disk
        partners = AbsentNodes.partners(in: peer.says[AbsentNodes.gossipKey])
        protocols = peer.says["protocols"] ?? ""
        configuration = peer.says["configuration"] ?? ""
        configurationRevision = peer.says["revision"].flatMap { UInt32($0) }
        configurationSections = peer.says["sections"].map { "\($0) \(peer.says["settings"] ?? "")" }.map { text in
            Dictionary(text.split(bytes: " ").compactMap { $0.split(atLast: "=") }.map { ($0.before, $0.after) }) { $1 }
        }
    }
}

extension StatusAnswer.PeerAnswer {
    init(_ member: Membership.Member) {
        name = member.name
        disk = member.status.replica.disk.description
        alive = member.status.isAlive
        connected = member.status.isConnected
        silentSeconds = member.status.silentFor.map { $0.inSeconds }
        provedDead = member.status.isProvedDead
        says = member.status.gossipValues.mapValues { String(decoding: $0, as: UTF8.self) }
    }
}
