/// Decides which frames, records and messages may be written (`protocol.md`, 'Versions side by side').
///
/// The cluster version covers every format that older builds cannot read. To add a format, raise the upper end of
/// `readableVersions` and write the format only while `mayWrite` of that version holds. After a version is finalized, the nodes
/// adopt it in two steps, so that no build receives data that it cannot read:
///
/// 1. Each node *marks* its disk with the version. Older builds then refuse to start on it.
/// 2. When all live nodes have done so, the version is *active*: nodes write it, and reject peers with a lower active
///    version. `Hello` carries the active version, so a returning node marks its disk and connects again.
package struct VersionGate: Hashable, Sendable {
    /// The cluster versions that this build supports.
    package static let readableVersions: ClosedRange<UInt32> = 4...4
    package let readableVersions: ClosedRange<UInt32>
    package private(set) var diskVersion: UInt32
    package private(set) var activeVersion: UInt32
    /// True if this disk was created empty, and so were the disks of all peers that it has met. Such a new cluster chooses its
    /// first version without `baton cluster finalize`. The flag is cleared once it has chosen, even if it keeps the version.
    package var isNewCluster: Bool

    /// - Parameter diskVersion: The version stored on the disk. It counts as active, as peers may have activated it meanwhile.
    package init(
        readableVersions: ClosedRange<UInt32> = VersionGate.readableVersions,
        diskVersion: UInt32 = VersionGate.readableVersions.lowerBound,
        isNewCluster: Bool = false
    ) {
        precondition(readableVersions.contains(diskVersion), "a disk that this build does not start on")
        self.readableVersions = readableVersions
        self.diskVersion = diskVersion
        activeVersion = diskVersion
        self.isNewCluster = isNewCluster
    }

    /// Whether the formats that `version` introduced may be written now.
    package func mayWrite(_ version: UInt32) -> Bool { version <= activeVersion }

    /// The range for `Hello`: from the active version to the newest that this build can read.
    package var helloVersionRange: ClosedRange<UInt32> { activeVersion...readableVersions.upperBound }

    /// The marked and the newest readable version as published by gossip, such as `4-5`.
    package var announcedRange: String { "\(diskVersion)-\(readableVersions.upperBound)" }

    /// Parses another node's `announcedRange` text; nil if it is malformed.
    package static func parseAnnouncedRange(_ text: String) -> ClosedRange<UInt32>? {
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { UInt32($0) }
        guard ends.count == 2, let lowest = ends[0], let highest = ends[1], lowest <= highest else { return nil }
        return lowest...highest
    }

    // MARK: Adopting a version

    package enum UpgradeStep: Hashable, Sendable {
        case storeDiskVersion(UInt32)
        case activate(UInt32)
    }

    /// The next step towards the newest finalized version; nil if there is nothing to do yet.
    ///
    /// - Parameters:
    ///   - live: The range that each live node announces; nil for a node that has announced none.
    ///   - isHeard: Whether a peer's `Hello` showed that the version is already active there.
    package func nextUpgradeStep(
        to finalized: UInt32, live: some Sequence<ClosedRange<UInt32>?>, isHeard: Bool
    ) -> UpgradeStep? {
        guard finalized > activeVersion, readableVersions.contains(finalized) else { return nil }
        guard diskVersion >= finalized else { return .storeDiskVersion(finalized) }
        return isHeard || live.allSatisfy { $0?.lowerBound ?? 0 >= finalized } ? .activate(finalized) : nil
    }

    /// Records that the disk is marked, so that builds which cannot read `version` no longer start on it.
    package mutating func raiseDiskVersion(_ version: UInt32) { diskVersion = max(diskVersion, version) }

    package mutating func activate(_ version: UInt32) {
        precondition(version <= diskVersion, "what is written before the disk is marked for it")
        activeVersion = max(activeVersion, version)
        isNewCluster = false
    }
}
