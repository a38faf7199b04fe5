internal import Journal
package import Primitives

/// A frame's position and header fields, without its body.
package struct FrameSummary: Hashable, Sendable {
    package var offset: UInt64
    package var length: Int
    package var epoch: UInt64
    package var kind: UInt8

    package var end: UInt64 { offset + UInt64(length) }
    package var isGap: Bool { kind == FrameKind.gap.rawValue }
    /// The bytes that the frame occupies in a buffer. A gap, which replaces compacted frames, occupies only its header.
    package var storedLength: Int { isGap ? FrameHeader.size : length }
}

/// Lists the frames in `bytes`, which begin at journal offset `offset`. Stops at the first incomplete or invalid frame.
///
/// Only headers are verified. Their checksums cover the journal id and offset, so misplaced bytes are always rejected. Bodies are
/// not verified, so that a body whose disk space was freed (all zeros) is replicated like any other.
package func walkFrames(_ bytes: [UInt8], of journal: JournalID, at offset: UInt64) -> [FrameSummary] {
    var frames: [FrameSummary] = []
    frames.reserveCapacity(min(64, bytes.count / FrameHeader.size))
    var (index, place) = (0, offset)
    while bytes.count - index >= FrameHeader.size {
        guard case .header(let header) = FrameHeader.parse(bytes, at: index, journal: journal, offset: place),
            bytes.count - index >= header.storedLength
        else { break }
        frames.append(FrameSummary(offset: place, length: header.frameLength, epoch: header.epoch, kind: header.kind))
        index += header.storedLength
        place += UInt64(header.frameLength)
    }
    return frames
}

extension Sequence<FrameSummary> {
    var storedLength: Int { reduce(0) { $0 + $1.storedLength } }
}

/// The length of the frame at the start of `bytes`; nil if they do not begin with a valid header.
func frameLength(_ bytes: [UInt8], of journal: JournalID, at offset: UInt64) -> Int? {
    guard bytes.count >= FrameHeader.size,
        case .header(let header) = FrameHeader.parse(bytes, journal: journal, offset: offset)
    else { return nil }
    return header.frameLength
}

/// The replica set that an `open` or `replicas` frame names; nil for every other frame. `start` is the frame's index in `bytes`.
func replicaSet(of frame: FrameSummary, in bytes: [UInt8], from start: Int) -> [ReplicaID]? {
    guard frame.kind == FrameKind.open.rawValue || frame.kind == FrameKind.replicas.rawValue else { return nil }
    let body = start + FrameHeader.size..<start + frame.length
    let record = try? Frame.decodeRecord(
        kind: frame.kind, body: bytes, in: body, at: frame.offset + UInt64(FrameHeader.size), content: .located)
    switch record {
    case .open(let open): return open.replicas
    case .replicas(let replicas): return replicas
    default: return nil
    }
}

/// Splits the frames in `bytes` into contiguous ranges to write to the file. Each gap leaves a hole after its header.
package func extents(
    of bytes: [UInt8], in journal: JournalID, at offset: UInt64
) -> (extents: [(offset: UInt64, bytes: ArraySlice<UInt8>)], end: UInt64) {
    var extents: [(offset: UInt64, bytes: ArraySlice<UInt8>)] = []
    var (start, first, index) = (offset, 0, 0)
    var end = offset
    for frame in walkFrames(bytes, of: journal, at: offset) {
        index += frame.storedLength
        end = frame.end
        guard frame.isGap || index == bytes.count else { continue }
        extents.append((start, bytes[first..<index]))
        (start, first) = (end, index)
    }
    return (extents, end)
}

extension ReadRequest {
    /// Reads the requested range in the form that is sent to other nodes, in which each gap is reduced to its header. The last
    /// frame may be incomplete.
    package func frames<Failure>(
        read: (_ offset: UInt64, _ count: Int) throws(Failure) -> [UInt8]
    ) throws(Failure) -> [UInt8] {
        let bytes = try read(offset, count)
        var frames: [UInt8] = []
        // The bytes before `copied` have been processed; the next frame begins at `index`.
        var (copied, index) = (0, 0)
        if count > 0, header(bytes, at: 0, offset) == nil, let gap = try enclosingGap(read) {
            frames = gap.frame(of: journal)
            (copied, index) = (gap.range.count, gap.range.count)
        }
        while let header = header(bytes, at: index, offset + UInt64(index)) {
            if header.isGap {
                frames += bytes[copied..<index + FrameHeader.size]
                copied = index + header.frameLength
            }
            index += header.frameLength
        }
        return copied == 0 ? bytes : frames + bytes.dropFirst(copied)
    }

    /// If `offset` lies inside a gap, as when the receiver's copy ends among compacted frames, returns the rest of that gap.
    private func enclosingGap<Failure>(_ read: (UInt64, Int) throws(Failure) -> [UInt8]) throws(Failure)
        -> CompactionGap?
    {
        var start: UInt64 = 0
        while start < offset, let header = header(try read(start, FrameHeader.size), at: 0, start) {
            start += UInt64(header.frameLength)
            if header.isGap, start >= offset + UInt64(FrameHeader.size) {
                return CompactionGap(offset..<start, epoch: header.epoch)
            }
        }
        return nil
    }

    private func header(_ bytes: [UInt8], at index: Int, _ offset: UInt64) -> FrameHeader? {
        guard bytes.count - index >= FrameHeader.size,
            case .header(let header) = FrameHeader.parse(bytes, at: index, journal: journal, offset: offset)
        else { return nil }
        return header
    }
}
