package import Primitives

/// Consecutive frames of one epoch that compaction has dropped (`queue.md`, 'Compaction').
///
/// A `gap` frame takes their place, so that all other frames keep their offsets. Its header gives the length of what was dropped.
/// It has no body: neither files nor messages hold the rest of its range.
package struct Gap: Hashable, Sendable {
    static let maximumLength: UInt64 = 1 << 30

    package var range: Range<UInt64>
    package var epoch: UInt64

    package init(_ range: Range<UInt64>, epoch: UInt64) {
        precondition((UInt64(FrameHeader.size)...Gap.maximumLength).contains(range.upperBound - range.lowerBound))
        self.range = range
        self.epoch = epoch
    }

    package func frame(of journal: JournalID) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: FrameHeader.size)
        bytes.withUnsafeMutableBytes {
            FrameHeader.seal(
                $0, kind: FrameKind.gap.rawValue, epoch: epoch, journal: journal, offset: range.lowerBound,
                omitted: range.count - FrameHeader.size)
        }
        return bytes
    }
}
