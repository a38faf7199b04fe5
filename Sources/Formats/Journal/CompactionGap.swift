package import Primitives

/// Consecutive frames of one epoch that compaction has dropped (`queue.md`, 'Compaction').
///
/// Compaction replaces the dropped frames with one `gap` frame of the same total length, so later frames keep their
/// offsets. Only the gap's header is stored on disk and sent to other nodes.
package struct CompactionGap: Hashable, Sendable {
    static let maximumLength: UInt64 = 1 << 30

    package var range: Range<UInt64>
    package var epoch: UInt64

    package init(_ range: Range<UInt64>, epoch: UInt64) {
        precondition(
            (UInt64(FrameHeader.size)...CompactionGap.maximumLength).contains(range.upperBound - range.lowerBound))
        self.range = range
        self.epoch = epoch
    }

    package func frame(of journal: JournalID) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: FrameHeader.size)
        bytes.withUnsafeMutableBytes {
            FrameHeader.writeHeader(
                $0, kind: FrameKind.gap.rawValue, epoch: epoch, journal: journal, offset: range.lowerBound,
                omitted: range.count - FrameHeader.size)
        }
        return bytes
    }
}
