/// Which frames, records and messages may be written now (`protocol.md`, 'Messages').
///
/// One number counts all that older builds can't read. Who adds a kind of frame, record or message raises the upper end of
/// `readable`, and writes the kind only while `mayWrite` of that number holds. `baton cluster finalize` chooses the number; the
/// nodes then take it over in two steps, so that nothing new ever reaches a build that can't read it:
///
/// 1. Each *marks* its disk with it: no older build starts there any more.
/// 2. When all live nodes have done so it is *active*: it is written, and nobody speaks with a node where a lower one is. A
///    greeting says which is active. So who was away learns of it, marks its disk, and greets again.
package struct VersionGate: Hashable, Sendable {
    /// The cluster versions that this build supports.
    package static let readable: ClosedRange<UInt32> = 1...2

    package let readable: ClosedRange<UInt32>
    package private(set) var marked: UInt32
    package private(set) var active: UInt32

    /// - Parameter marked: What the disk is marked with: everyone may have written it since.
    package init(readable: ClosedRange<UInt32> = VersionGate.readable, marked: UInt32 = VersionGate.readable.lowerBound)
    {
        precondition(readable.contains(marked), "a disk that this build does not start on")
        self.readable = readable
        self.marked = marked
        active = marked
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
