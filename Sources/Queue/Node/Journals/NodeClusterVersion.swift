internal import Cluster
internal import Primitives

struct VersionChange: Sendable {
    /// The highest cluster version that a peer already writes, according to its `Hello`.
    var heard: UInt32 = 0
    /// The version that the disk is being marked with.
    var marking: UInt32 = 0
    /// Since when all live nodes are known to have marked their disks.
    var allMarkedSince: Instant?
}

/// The version of frames, records and messages that the whole cluster writes (`VersionGate`).
extension Node {
    /// Whether the formats introduced with this cluster version may be written.
    package func mayWrite(_ version: UInt32) -> Bool { shared.versions.mayWrite(version) }

    package var activeVersion: UInt32 { shared.versions.active }

    package var wantedCopies: Int { configuration.replicas }

    package var isNewCluster: Bool { shared.versions.isNewCluster }

    /// `baton cluster finalize`: requires every node to have announced support for the version, including nodes that are down but
    /// not forgotten. `reason` records who asked for it, and why.
    mutating func finalize(_ ticket: Ticket, _ version: UInt32, reason: [UInt8]) {
        guard version > shared.versions.active else { return turn.emit(.recorded(ticket, refused: nil)) }
        guard shared.versions.readable.contains(version) else {
            let refused =
                "\(configuration.replica.node) supports versions \(shared.versions.announced): upgrade it first"
            return turn.emit(.recorded(ticket, refused: refused))
        }
        for (node, announced) in currentDisks().mapValues({ announced(by: $0) }).sorted(by: { $0.key < $1.key })
        where announced?.upperBound ?? 0 < version {
            let speaks =
                announced.map { "supports versions \($0.lowerBound)-\($0.upperBound)" }
                ?? "has not reported which versions it supports"
            let refused = "\(node) \(speaks): upgrade it first, or remove it: baton node forget \(node)"
            return turn.emit(.recorded(ticket, refused: refused))
        }
        guard version < 4 || !isInMinority else {
            let refused =
                "version 4 would stop mail, because it needs a majority of all nodes: start those that are down, "
                + "or remove them with baton node forget"
            return turn.emit(.recorded(ticket, refused: refused))
        }
        record(ticket, [RecordWrite(key: RecordKey.version(version), value: reason)], by: "")
    }

    /// The current disk of every other node that was not forgotten.
    private func currentDisks() -> [String: ReplicaID] {
        let known = cluster.gossip.known.filter { shared.records.value(RecordKey.forgotten($0), at: now.wall) == nil }
        var disks: [String: ReplicaID] = [:]
        for disk in known + cluster.otherNodes where disk.node != configuration.replica.node { disks[disk.node] = disk }
        return disks
    }

    private func announced(by peer: ReplicaID) -> ClosedRange<UInt32>? {
        cluster.gossip.value(Node.versionsKey, of: peer)
            .flatMap { VersionGate.announced(String(decoding: $0, as: UTF8.self)) }
    }

    static let versionsKey = "protocols"
    private static let newClusterKey = "new-cluster"
    private static let automaticKey = "may-finalize"

    mutating func announceVersions() {
        cluster.describe(Node.newClusterKey, isNewCluster ? [1] : [])
        if shared.versions.wantsAutomaticVersion { cluster.describe(Node.automaticKey, [1]) }
        cluster.describe(Node.versionsKey, Array(shared.versions.announced.utf8))
    }

    // MARK: New clusters

    /// The version that a new cluster chooses without an operator; nil until all its configured nodes have met.
    private func versionOfNewCluster() -> UInt32? {
        guard isNewCluster else { return nil }
        let others = currentDisks().values
        guard others.count + 1 >= max(configuration.listedNodes, configuration.replicas),
            others.allSatisfy({ says(Node.newClusterKey, of: $0) == [1] })
        else { return nil }
        return others.reduce(shared.versions.readable.upperBound) { min($0, announced(by: $1)?.upperBound ?? 0) }
    }

    /// Records on disk that this node has met an existing cluster, so that replacing every machine does not make it look new.
    private mutating func noticeExistingCluster() {
        guard isNewCluster else { return }
        // Every release gossips `state`, and `newClusterKey` arrives first. So `state` without that key means an existing cluster.
        let isExisting = cluster.gossip.known.contains {
            says("state", of: $0) != nil && says(Node.newClusterKey, of: $0) != [1]
        }
        guard isExisting else { return }
        shared.versions.isNewCluster = false
        announceVersions()
        turn.emit(.cluster(.disk(.markDisk(version: max(shared.versions.marked, shared.versionChange.marking)))))
    }

    // MARK: Adopting a version

    /// Finalizes `VersionGate.automatic` once every member is up, and has announced that its disk allows it.
    private mutating func finalizeAutomatically() {
        guard shared.versions.wantsAutomaticVersion, storage.recovery.isOver,
            finalizedVersion() < VersionGate.automatic
        else { return }
        let others = currentDisks().values
        // To a node that has just started, gossip about a dead peer is news, which makes that peer seem alive.
        let live = cluster.live(at: now.instant).filter { cluster.isConnected($0) }
        guard others.count + 1 >= max(configuration.listedNodes, configuration.replicas),
            others.allSatisfy({ live.contains($0) && says(Node.automaticKey, of: $0) == [1] })
        else { return }
        let write = RecordWrite(key: RecordKey.version(VersionGate.automatic), value: Array(Node.ownName.utf8))
        // If the records are full, status reports `records-full`.
        if (try? shared.records.set([write], at: now.wall)) != nil { recordsChanged() }
    }

    /// Takes the next step towards a finalized version: marks the disk, or activates the version. Called on each heartbeat, and
    /// when the cluster records, the disk's mark or a peer's version change.
    mutating func followVersion() {
        guard shared.versions.active < shared.versions.readable.upperBound else { return }
        noticeExistingCluster()
        finalizeAutomatically()
        // Prefer a version that a peer already writes: a higher one would have to wait until all nodes have marked their disks.
        let heard = shared.versionChange.heard
        let finalized =
            heard > shared.versions.active ? heard : max(finalizedVersion(), versionOfNewCluster() ?? 0)
        guard finalized > shared.versions.active else { return }
        let live = cluster.live(at: now.instant).filter { $0.node != configuration.replica.node }
        let isHeard = heard >= finalized || has(.versionUnready)
        switch shared.versions.step(to: finalized, live: live.map { announced(by: $0) }, isHeard: isHeard) {
        case .mark(let version):
            guard version > shared.versionChange.marking else { return }
            shared.versionChange.marking = version
            shared.versionChange.allMarkedSince = nil
            turn.emit(.cluster(.disk(.markDisk(version: version))))
        case .activate(let version):
            // Wait for gossip: a peer that activates before it knows that all disks are marked would disconnect other nodes.
            let since = shared.versionChange.allMarkedSince ?? now.instant
            shared.versionChange.allMarkedSince = since
            guard isHeard || now.instant - since >= cluster.settings.pulseInterval * 2 || live.isEmpty else { return }
            shared.versionChange.allMarkedSince = nil
            shared.versions.activate(version)
            let ready = live.filter { announced(by: $0)?.lowerBound ?? 0 >= version || has(.versionUnready) }
            turn.emit(.versionActive(shared.versions.spoken, with: Set(ready)))
        case nil: break
        }
    }

    private func finalizedVersion() -> UInt32 {
        recordedNames(prefix: RecordKey.version, at: now).compactMap { UInt32($0) }.max() ?? 0
    }

    mutating func diskMarked(_ version: UInt32) {
        shared.versions.mark(version)
        announceVersions()
        followVersion()
    }

    /// A peer's `Hello` reported this version as active.
    mutating func versionHeard(_ version: UInt32) {
        shared.versionChange.heard = max(shared.versionChange.heard, version)
        followVersion()
    }
}
