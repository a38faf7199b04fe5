package import Journal
package import Primitives

/// An in-memory index of one copy of a journal: its end, the epochs that wrote it, its replica set, and whether it is retired or
/// damaged (`protocol.md`, 'Names', 'Damaged copy').
///
/// The frames themselves are on disk. The scan at start-up builds the index, and every write and truncation updates it.
package struct JournalCopyIndex: Sendable {
    package private(set) var epochRuns = EpochRuns()
    /// False from when start-up finds a bad frame until the copy has caught up with the owner. Start-up persists this flag before
    /// it truncates the bad frame away, because the next start could no longer detect the damage.
    package var isUndamaged = true
    /// Whether this start-up found the first damage in the copy, and no revert has been detected since.
    package var isNewlyDamaged = false
    /// Counts truncations. Bytes that were read under an earlier generation may be stale.
    package private(set) var truncationGeneration: UInt64 = 0
    package private(set) var retireFrameEnd: UInt64?
    /// Whether the copy has a frame of a kind unknown to this version. Such a journal is replicated, but never claimed.
    package private(set) var hasUnknownFrameKinds = false
    /// Where the last gap that was found or received ends. Only committed frames are ever replaced by gaps.
    private(set) var lastGapEnd: UInt64 = 0
    /// Every replica set that a frame of this copy names, with that frame's end offset.
    private var replicaSetHistory: [(end: UInt64, replicas: [ReplicaID])] = []

    package init() {}

    package var end: UInt64 { epochRuns.end }
    package var lastEpoch: UInt64 { epochRuns.lastEpoch }
    package var isEmpty: Bool { end == 0 }
    /// The replica set `R(J)` according to this copy; nil while the copy is empty.
    package var replicas: [ReplicaID]? { replicaSetHistory.last?.replicas }
    /// The member that the last change removed, if it removed exactly one.
    var lastRemovedReplica: ReplicaID? {
        guard let current = replicas, let previous = replicaSetHistory.dropLast().last?.replicas,
            previous.count == current.count + 1
        else { return nil }
        return previous.first { !current.contains($0) }
    }
    /// Every disk that was ever in the journal's replica set. A tombstone lists them.
    package var pastAndPresentReplicas: Set<ReplicaID> { Set(replicaSetHistory.lazy.flatMap(\.replicas)) }

    /// Indexes the next frame that the scan at start-up found.
    package mutating func append(_ frame: ScannedFrame) {
        precondition(frame.offset == end, "a frame that does not follow the last one")
        epochRuns.append(count: UInt64(frame.header.frameLength), epoch: frame.header.epoch)
        switch frame.record {
        case .open(let open): replicaSetHistory.append((end, open.replicas))
        case .replicas(let replicas): replicaSetHistory.append((end, replicas))
        case .retire: retireFrameEnd = end
        case .gap: lastGapEnd = end
        case .unknown: hasUnknownFrameKinds = true
        default: break
        }
    }

    /// Indexes frames appended to the copy. `bytes` begin at journal offset `offset` and contain at least these frames.
    package mutating func append(_ frames: some Sequence<FrameSummary>, in bytes: [UInt8], at offset: UInt64) {
        var index = Int(end - offset)
        for frame in frames {
            precondition(frame.offset == end, "a frame that does not follow the last one")
            epochRuns.append(count: UInt64(frame.length), epoch: frame.epoch)
            if let replicas = replicaSet(of: frame, in: bytes, from: index) {
                replicaSetHistory.append((end, replicas))
            }
            index += frame.storedLength
            if frame.isGap { lastGapEnd = end }
            if frame.kind == FrameKind.retire.rawValue { retireFrameEnd = end }
            if FrameKind(rawValue: frame.kind) == nil { hasUnknownFrameKinds = true }
        }
    }

    /// Indexes `count` appended bytes of one epoch without parsing them. The bytes must contain no frame of a kind that this index
    /// tracks, such as `open`, `replicas` or `retire`.
    mutating func append(count: Int, epoch: UInt64) { epochRuns.append(count: UInt64(count), epoch: epoch) }

    package mutating func truncate(to offset: UInt64) {
        guard offset < end else { return }
        epochRuns.truncate(to: offset)
        replicaSetHistory.removeAll { $0.end > offset }
        if let retired = retireFrameEnd, retired > offset { retireFrameEnd = nil }
        lastGapEnd = min(lastGapEnd, offset)
        truncationGeneration += 1
    }

    /// Compares `frames` with the copy by epoch. `present` counts the leading frames that the copy already has.
    /// `difference` is the offset of the first conflicting frame, or nil if there is no conflict.
    package func compare(_ frames: [FrameSummary]) -> (present: Int, difference: UInt64?) {
        for (index, frame) in frames.enumerated() {
            guard frame.end <= end else { return (index, frame.offset < end ? frame.offset : nil) }
            if epochRuns.epoch(endingAt: frame.end) != frame.epoch
                || epochRuns.runStart(endingAt: frame.end) > frame.offset
            {
                return (index, frame.offset)
            }
        }
        return (frames.count, nil)
    }
}
