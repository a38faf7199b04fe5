internal import Cluster
internal import Primitives

/// On the way to another version: the newest that another node greeted with, and the one that the disk is being marked with.
struct VersionChange: Sendable {
    var heard: UInt32 = 0
    var marking: UInt32 = 0
}

/// The version of frames, records and messages that the whole cluster writes (`VersionGate`).
extension Node {
    /// Whether what came with this version may be written now.
    package func mayWrite(_ version: UInt32) -> Bool { shared.versions.mayWrite(version) }

    /// The newest that may be.
    package var activeVersion: UInt32 { shared.versions.active }

    /// `baton cluster finalize`: from now on all nodes write it. Each has to have said that it reads it, a dead one too until it
    /// is forgotten; `reason` tells people who asked for it, and why.
    mutating func finalize(
        _ ticket: Ticket, _ version: UInt32, reason: [UInt8], _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard version > shared.versions.active else { return effects.append(.recorded(ticket, refused: nil)) }
        guard shared.versions.readable.contains(version) else {
            let refused =
                "\(configuration.replica.node) supports versions \(shared.versions.announced): upgrade it first"
            return effects.append(.recorded(ticket, refused: refused))
        }
        for (node, announced) in announcements(now).sorted(by: { $0.key < $1.key })
        where announced?.upperBound ?? 0 < version {
            let speaks =
                announced.map { "supports versions \($0.lowerBound)-\($0.upperBound)" }
                ?? "has not reported which versions it supports"
            let refused = "\(node) \(speaks): upgrade it first, or remove it: baton node forget \(node)"
            return effects.append(.recorded(ticket, refused: refused))
        }
        record(ticket, [RecordWrite(key: RecordKey.version(version), value: reason)], by: "", now, &effects)
    }

    /// What every other node that was not forgotten says that it reads; of a node's disks the present one counts.
    private func announcements(_ now: Now) -> [String: ClosedRange<UInt32>?] {
        let known = cluster.gossip.known.filter { shared.records.value(RecordKey.forgotten($0), at: now.wall) == nil }
        var disks: [String: ReplicaID] = [:]
        for disk in known + cluster.otherNodes where disk.node != configuration.replica.node { disks[disk.node] = disk }
        return disks.mapValues { announced(by: $0) }
    }

    private func announced(by peer: ReplicaID) -> ClosedRange<UInt32>? {
        cluster.gossip.value(Node.versionsKey, of: peer)
            .flatMap { VersionGate.announced(String(decoding: $0, as: UTF8.self)) }
    }

    static let versionsKey = "protocols"

    mutating func announceVersions() {
        cluster.describe(Node.versionsKey, Array(shared.versions.announced.utf8))
    }

    // MARK: Taking it over

    /// With each pulse, and when something changed.
    mutating func followVersion(_ now: Now, _ effects: inout [NodeEffect]) {
        let finalized = max(finalizedVersion(now), shared.versionChange.heard)
        guard finalized > shared.versions.active else { return }
        let live = cluster.live(at: now.instant).filter { $0.node != configuration.replica.node }
        let isHeard = shared.versionChange.heard >= finalized || has(.versionUnready)
        switch shared.versions.step(to: finalized, live: live.map { announced(by: $0) }, isHeard: isHeard) {
        case .mark(let version):
            guard version > shared.versionChange.marking else { return }
            shared.versionChange.marking = version
            effects.append(.cluster(.disk(.markDisk(version: version))))
        case .activate(let version):
            shared.versions.activate(version)
            let ready = live.filter { announced(by: $0)?.lowerBound ?? 0 >= version || has(.versionUnready) }
            effects.append(.versionActive(shared.versions.spoken, with: Set(ready)))
        case nil: break
        }
    }

    /// The newest that people chose.
    private func finalizedVersion(_ now: Now) -> UInt32 {
        recordedNames(prefix: RecordKey.version, at: now).compactMap { UInt32($0) }.max() ?? 0
    }

    mutating func diskMarked(_ version: UInt32, _ now: Now, _ effects: inout [NodeEffect]) {
        shared.versions.mark(version)
        announceVersions()
        followVersion(now, &effects)
    }

    /// Another node greeted with it.
    mutating func versionHeard(_ version: UInt32, _ now: Now, _ effects: inout [NodeEffect]) {
        shared.versionChange.heard = max(shared.versionChange.heard, version)
        followVersion(now, &effects)
    }
}
