internal import Cluster
internal import Primitives

/// Agrees with the other nodes on the version of frames, records and messages that all of them write.
struct ClusterVersionNegotiator: Sendable {
    private(set) var gate: VersionGate
    /// The highest cluster version that a peer already writes, according to its `Hello`.
    private var highestPeerVersion: UInt32 = 0
    /// The version that the disk is being marked with.
    private var pendingDiskVersion: UInt32 = 0
    /// Since when all live nodes are known to have marked their disks.
    private var allDisksMarkedSince: Instant?

    static let versionsKey = "protocols"
    private static let newClusterKey = "new-cluster"

    init(_ gate: VersionGate) { self.gate = gate }

    func mayWrite(_ version: UInt32) -> Bool { gate.mayWrite(version) }

    mutating func recordDiskVersion(_ version: UInt32) { gate.raiseDiskVersion(version) }

    mutating func recordActive(atPeer version: UInt32) { highestPeerVersion = max(highestPeerVersion, version) }

    /// The current disk of every other node that was not forgotten.
    private func currentDisks(_ cluster: ClusterNode, _ records: ClusterRecords, _ now: Now) -> [String: ReplicaID] {
        let known = cluster.gossip.knownNodes.filter { records.value(RecordKey.forgotten($0), at: now.wall) == nil }
        var disks: [String: ReplicaID] = [:]
        for disk in known + cluster.otherNodes where disk.node != cluster.settings.me.node { disks[disk.node] = disk }
        return disks
    }

    private func versionsAnnounced(by peer: ReplicaID, _ cluster: ClusterNode) -> ClosedRange<UInt32>? {
        cluster.gossip.value(Self.versionsKey, of: peer)
            .flatMap { VersionGate.parseAnnouncedRange(String(decoding: $0, as: UTF8.self)) }
    }

    func announce(_ cluster: inout ClusterNode) {
        cluster.publishGossip(Self.newClusterKey, gate.isNewCluster ? [1] : [])
        cluster.publishGossip(Self.versionsKey, Array(gate.announcedRange.utf8))
    }

    /// The version that a new cluster chooses without an operator; nil until all its configured nodes have met.
    private func versionOfNewCluster(
        _ cluster: ClusterNode, _ records: ClusterRecords, _ configuration: NodeConfiguration, _ now: Now
    ) -> UInt32? {
        guard gate.isNewCluster else { return nil }
        let others = currentDisks(cluster, records, now).values
        guard others.count + 1 >= max(configuration.listedNodes, configuration.replicas),
            others.allSatisfy({ cluster.gossip.value(Self.newClusterKey, of: $0) == [1] })
        else { return nil }
        return others.reduce(gate.readableVersions.upperBound) {
            min($0, versionsAnnounced(by: $1, cluster)?.upperBound ?? 0)
        }
    }

    /// Records on disk that the cluster is no longer new, so that neither an upgrade nor replacing every machine finalizes it. That
    /// is so once this node has met an existing cluster, or the new one has chosen the version that it started with.
    mutating func noticeExistingCluster(
        _ cluster: inout ClusterNode, _ records: ClusterRecords, _ configuration: NodeConfiguration, _ turn: inout Turn
    ) {
        guard gate.isNewCluster else { return }
        // Every release gossips `state`, and `newClusterKey` arrives first. So `state` without that key means an existing cluster.
        let isExisting = cluster.gossip.knownNodes.contains {
            cluster.gossip.value("state", of: $0) != nil && cluster.gossip.value(Self.newClusterKey, of: $0) != [1]
        }
        guard isExisting || versionOfNewCluster(cluster, records, configuration, turn.now) == gate.activeVersion else {
            return
        }
        gate.isNewCluster = false
        announce(&cluster)
        turn.emit(.cluster(.disk(.storeDiskVersion(version: max(gate.diskVersion, pendingDiskVersion)))))
    }

    private func finalizedVersion(_ records: ClusterRecords, _ now: Now) -> UInt32 {
        records.names(prefix: RecordKey.versionPrefix, at: now).compactMap { UInt32($0) }.max() ?? 0
    }

    /// Marks the disk, or activates a finalized version.
    mutating func advance(
        _ cluster: ClusterNode, _ records: ClusterRecords, _ configuration: NodeConfiguration, _ turn: inout Turn
    ) {
        // Prefer a version that a peer already writes: a higher one would have to wait until all nodes have marked their disks.
        let finalized =
            highestPeerVersion > gate.activeVersion
            ? highestPeerVersion
            : max(
                finalizedVersion(records, turn.now), versionOfNewCluster(cluster, records, configuration, turn.now) ?? 0
            )
        guard finalized > gate.activeVersion else { return }
        let live = cluster.liveNodes(at: turn.now.instant).filter { $0.node != cluster.settings.me.node }
        let isHeard = highestPeerVersion >= finalized || cluster.settings.has(.versionUnready)
        switch gate.nextUpgradeStep(
            to: finalized, live: live.map { versionsAnnounced(by: $0, cluster) }, isHeard: isHeard)
        {
        case .storeDiskVersion(let version):
            guard version > pendingDiskVersion else { return }
            pendingDiskVersion = version
            allDisksMarkedSince = nil
            turn.emit(.cluster(.disk(.storeDiskVersion(version: version))))
        case .activate(let version):
            // Wait for gossip: a peer that activates before it knows that all disks are marked would disconnect other nodes.
            let since = allDisksMarkedSince ?? turn.now.instant
            allDisksMarkedSince = since
            guard isHeard || turn.now.instant - since >= cluster.settings.heartbeatInterval * 2 || live.isEmpty else {
                return
            }
            allDisksMarkedSince = nil
            gate.activate(version)
            let ready = live.filter {
                versionsAnnounced(by: $0, cluster)?.lowerBound ?? 0 >= version || cluster.settings.has(.versionUnready)
            }
            turn.emit(.versionActive(gate.helloVersionRange, with: Set(ready)))
        case nil: break
        }
    }

    func refusalToFinalize(
        _ version: UInt32, _ cluster: ClusterNode, _ records: ClusterRecords, _ now: Now
    ) -> String? {
        guard gate.readableVersions.contains(version) else {
            return "\(cluster.settings.me.node) supports versions \(gate.announcedRange): upgrade it first"
        }
        for (node, announced) in currentDisks(cluster, records, now).mapValues({ versionsAnnounced(by: $0, cluster) })
            .sorted(
                by: { $0.key < $1.key })
        where announced?.upperBound ?? 0 < version {
            let speaks =
                announced.map { "supports versions \($0.lowerBound)-\($0.upperBound)" }
                ?? "has not reported which versions it supports"
            return "\(node) \(speaks): upgrade it first, or remove it: baton node forget \(node)"
        }
        return nil
    }
}
