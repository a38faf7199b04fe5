/// Decides which frames, records and messages may be written (`protocol.md`, 'Versions side by side').
///
/// The cluster version covers every format that older builds cannot read. To add a format, raise the upper end of `readable` and
/// write the format only while `mayWrite` of that version holds. After a version is finalized, the nodes adopt it in two steps, so
/// that no build receives data that it cannot read:
///
/// 1. Each node *marks* its disk with the version. Older builds then refuse to start on it.
/// 2. When all live nodes have done so, the version is *active*: nodes write it, and reject peers with a lower active version.
///    `Hello` carries the active version, so a returning node marks its disk and connects again.
package struct VersionGate: Hashable, Sendable {
    /// The cluster versions that this build supports.
    package static let readable: ClosedRange<UInt32> = 1...2

    package let readable: ClosedRange<UInt32>
    package private(set) var marked: UInt32
    package private(set) var active: UInt32
    /// The disk was created empty, and has only met other such disks. A cluster of them needs no `baton cluster finalize`.
    package var isNewCluster: Bool

    /// - Parameter marked: The disk's mark. It counts as active, because other nodes may have activated it meanwhile.
    package init(
        readable: ClosedRange<UInt32> = VersionGate.readable, marked: UInt32 = VersionGate.readable.lowerBound,
        isNewCluster: Bool = false
    ) {
        precondition(readable.contains(marked), "a disk that this build does not start on")
        self.readable = readable
        self.marked = marked
        active = marked
        self.isNewCluster = isNewCluster
    }

    /// Whether what came with this version may be written now.
    package func mayWrite(_ version: UInt32) -> Bool { version <= active }

    /// For a greeting: what may come from here, and what may be sent here.
    package var spoken: ClosedRange<UInt32> { active...readable.upperBound }

    /// For gossip: `1-2`.
    package var announced: String { "\(marked)-\(readable.upperBound)" }

    /// What another node announced; nil when it makes no sense.
    package static func announced(_ text: String) -> ClosedRange<UInt32>? {
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { UInt32($0) }
        guard ends.count == 2, let lowest = ends[0], let highest = ends[1], lowest <= highest else { return nil }
        return lowest...highest
    }

    // MARK: Taking a version over

    package enum Step: Hashable, Sendable {
        case mark(UInt32)
        case activate(UInt32)
    }

    /// What has to be done about the newest version that was finalized.
    ///
    /// - Parameters:
    ///   - live: What each live node announces; nil for one that has not.
    ///   - isHeard: Another node greeted with it: it is active there.
    package func step(
        to finalized: UInt32, live: some Sequence<ClosedRange<UInt32>?>, isHeard: Bool
    ) -> Step? {
        guard finalized > active, readable.contains(finalized) else { return nil }
        guard marked >= finalized else { return .mark(finalized) }
        return isHeard || live.allSatisfy { $0?.lowerBound ?? 0 >= finalized } ? .activate(finalized) : nil
    }

    /// No older build starts on this disk any more.
    package mutating func mark(_ version: UInt32) { marked = max(marked, version) }

    package mutating func activate(_ version: UInt32) {
        precondition(version <= marked, "what is written before the disk is marked for it")
        active = max(active, version)
    }
}
