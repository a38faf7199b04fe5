package import Journal

extension HistoryWriter {
    /// How far a journal has been read.
    package struct ReadPosition: Hashable, Sendable {
        /// From a checkpoint on, a frame's number is its offset plus this constant, which exceeds any journal's frame count.
        private static let offsetNumberingBase: UInt64 = 1 << 40

        /// The number of the last frame that was read (see `advance`).
        package var lastFrameNumber: UInt64 = 0
        package var offset: UInt64 = 0
        package var epoch: UInt64 = 0
        /// The node that opened the journal, followed by the other replicas.
        package var replicaNodes: [String] = []
        /// Whether the journal is retired and was read to its end.
        package var isReadToEnd = false

        package init() {}

        /// The number of the frame at this offset, from the journal's first checkpoint on.
        package static func frameNumber(at offset: UInt64) -> UInt64 { offsetNumberingBase + offset }

        package static func followsCheckpoint(_ frameNumber: Int) -> Bool { frameNumber >= offsetNumberingBase }

        /// Numbers the next frame. Returns false if the history ignores this kind of frame.
        ///
        /// Nodes compare and copy segments by these numbers, so all nodes must give a frame the same number. The number is a
        /// running count that skips content-only frames, because a retired journal's trace file keeps neither those frames nor the
        /// offsets. After a checkpoint a copy may have gaps, which make counting impossible, so the offset is used instead.
        package mutating func advance(to frame: ScannedFrame) -> Bool {
            let byOffset = ReadPosition.frameNumber(at: frame.offset)
            switch frame.record {
            case .body, .abort, .gap, .position, .cursor, .answered, .note, .unknown: return false
            case .checkpoint:
                lastFrameNumber = byOffset
                return false
            case .open(let open):
                replicaNodes = [open.origin.node] + open.replicas.map(\.node).filter { $0 != open.origin.node }
            default: break
            }
            lastFrameNumber = lastFrameNumber < ReadPosition.offsetNumberingBase ? lastFrameNumber + 1 : byOffset
            return true
        }
    }
}
