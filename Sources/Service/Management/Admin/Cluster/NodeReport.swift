internal import ClusterStatus
package import Node
package import NodeServices
internal import Primitives

extension StatusAnswer {
    /// A node's report on itself, with what only its process knows.
    init(_ status: NodeStatus, _ facts: NodeProcessFacts) {
        self.init(
            status, of: ReplicaID(node: facts.name, disk: facts.disk), cluster: facts.cluster,
            replicas: facts.replicaCount, upFor: facts.uptime)
        nodes[0].add(facts, at: status.time)
    }
}

extension StatusAnswer.NodeAnswer {
    fileprivate mutating func add(_ facts: NodeProcessFacts, at time: WallTime) {
        syncP99Seconds = facts.diskSyncTimes.count > 0 ? facts.diskSyncTimes.quantile(0.99).inSeconds : nil
        clientConnections = facts.clientConnectionCount
        drain = facts.drain
        clockCorrectionSeconds = facts.clockCorrection?.inSeconds
        timeAgreed = facts.isTimeAgreed
        address = facts.address
        zone = facts.zone
        certificateExpiry = facts.certificates.compactMap(\.certificate.expiry).min()?.rfc3339
        let urgencies = facts.certificates.map { $0.certificate.expiryUrgency(at: time) }
        certificateUrgency = [.critical, .warning, .ok].first(where: urgencies.contains)?.rawValue
    }
}

extension NodeProcessFacts: ProblemSource {
    package func reportStatus(in status: inout NodeStatus) {
        status.problems += refusedPeerProblems + packetLossProblems
    }

    /// One problem for each link on which at least 5 % of the packets are retransmitted. Both ends use the same subject.
    private var packetLossProblems: [Problem] {
        packetLoss.filter { $0.value >= 0.05 }.sorted { $0.key < $1.key }.map { peer, share in
            Problem(
                .packetLoss, severity: .warning, subject: [name, peer].sorted().joined(separator: " and "),
                summary: "\(name) retransmits \(Int((share * 100).rounded())) % of its packets to \(peer)",
                effect: "replication between them is slow, so clients may wait longer",
                automaticAction: "acknowledges mail as soon as any majority has stored it",
                remedy: ["check the network between \(name) and \(peer): ping, mtr, ip -s link"])
        }
    }

    /// One problem for each reason, however many peers are refused for it.
    private var refusedPeerProblems: [Problem] {
        var reasons: [String] = []
        for peer in refusedPeers where !reasons.contains(peer.reason) { reasons.append(peer.reason) }
        return reasons.map { reason in
            let peers = refusedPeers.filter { $0.reason == reason }
            let more = peers.count > 1 ? " and \(peers.count - 1) more" : ""
            var first = peers[0]
            first.address += more
            return .refusedPeerProblem(first)
        }
    }
}

extension Problem {
    /// The problem to report when a peer connects to the cluster port and is rejected.
    fileprivate static func refusedPeerProblem(_ peer: NodeProcessFacts.RefusedPeer) -> Problem {
        if peer.isNameTaken {
            return Problem(
                .nodeNameTaken, severity: .warning, subject: peer.reason, summary: "\(peer.address): \(peer.reason)",
                effect: "one of the two nodes with this name is excluded from the cluster",
                automaticAction: "uses the one that connected first",
                remedy: ["give the other node a unique node.name; after a replacement, wait a few minutes instead"])
        }
        return Problem(
            .peerRefused, severity: .warning, subject: peer.reason, summary: "\(peer.address): \(peer.reason)",
            effect: "this node cannot communicate with that peer", automaticAction: "retries every second",
            remedy: peer.remedy.isEmpty
                ? ["fix the cause given above; run baton doctor on both nodes"] : [.step(peer.remedy)])
    }
}
