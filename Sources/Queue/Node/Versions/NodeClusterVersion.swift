internal import Cluster
internal import Primitives

/// The version of frames, records and messages that the whole cluster writes (`VersionGate`).
extension Node {
    /// Whether the formats introduced with this cluster version may be written.
    package func mayWrite(_ version: UInt32) -> Bool { versions.mayWrite(version) }

    package var activeVersion: UInt32 { versions.gate.activeVersion }

    package var wantedCopies: Int { configuration.replicas }

    package var isNewCluster: Bool { versions.gate.isNewCluster }

    /// `baton cluster finalize`: requires every node to have announced support for the version, including nodes that are down but
    /// not forgotten. `reason` records who asked for it, and why.
    mutating func finalize(_ ticket: Ticket, _ version: UInt32, reason: [UInt8]) {
        guard version > versions.gate.activeVersion else { return turn.emit(.writeAnswer(ticket, refused: nil)) }
        if let refusal = versions.refusalToFinalize(version, cluster, records, now) {
            return turn.emit(.writeAnswer(ticket, refused: refusal))
        }
        writeRecords(ticket, [RecordWrite(key: RecordKey.version(version), value: reason)])
    }

    // MARK: Adopting a version

    /// Takes the next step towards a finalized version: marks the disk, or activates the version. Called on each heartbeat, and
    /// when the cluster records, the disk's mark or a peer's version change.
    mutating func advanceClusterVersion() {
        versions.noticeExistingCluster(&cluster, records, configuration, &turn)
        guard versions.gate.activeVersion < versions.gate.readableVersions.upperBound else { return }
        versions.advance(cluster, records, configuration, &turn)
    }

    mutating func diskVersionStored(_ version: UInt32) {
        versions.recordDiskVersion(version)
        versions.announce(&cluster)
        advanceClusterVersion()
    }

    /// A peer's `Hello` reported this version as active.
    mutating func recordPeerVersion(_ version: UInt32) {
        versions.recordActive(atPeer: version)
        advanceClusterVersion()
    }
}
