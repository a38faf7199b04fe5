internal import Primitives

/// Verifies that punched `body` frames, whose disk space was freed, belong to finished messages (`queue.md`, 'Recovery').
///
/// Pass it every scanned frame and every finished message. A punched frame that belongs to no finished message is either part of an
/// aborted transfer, or damage. A replica with such a frame does not count as intact.
package struct PunchedBodyVerifier: Sendable {
    private var frames: [Range<UInt64>] = []
    private var finishedFrameOffsets: Set<UInt64> = []

    package mutating func add(_ frame: ScannedFrame) {
        if frame.isPunched { frames.append(frame.offset..<frame.end) }
    }

    /// Records that a message is finished, which explains the punched frames that held its content.
    package mutating func markFinished(_ content: AcceptRecord.Content) {
        guard case .pieces(_, let pieces) = content, !frames.isEmpty else { return }
        for piece in pieces { if let frame = frame(holding: piece) { finishedFrameOffsets.insert(frame.lowerBound) } }
    }

    package func frame(holding piece: ContentPiece) -> Range<UInt64>? {
        let index = frames.partitioningIndex { $0.upperBound > piece.offset }
        return index < frames.count && frames[index].contains(piece.offset) ? frames[index] : nil
    }

    package var framesOfUnfinishedMessages: [Range<UInt64>] {
        frames.filter { !finishedFrameOffsets.contains($0.lowerBound) }
    }
}
