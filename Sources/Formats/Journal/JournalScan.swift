internal import CByteScan
package import Primitives

/// An intact frame that a scan found. Mail content is not loaded: an accept has only a `range` or `pieces`, and a
/// `body` record has no bytes.
package struct ScannedFrame: Hashable, Sendable {
    package var offset: UInt64
    package var header: FrameHeader
    package var record: Record
    /// The offsets of the content of a `body` frame, or of an `accept` frame with inline content.
    package var contentRange: Range<UInt64>?

    /// Where the next frame begins.
    package var end: UInt64 { offset + UInt64(header.frameLength) }
}

/// A range of a journal file without intact frames.
package struct Damage: Hashable, Sendable, CustomStringConvertible {
    package enum Reason: Hashable, Sendable {
        /// The bytes are neither a valid header nor zeros.
        case badHeader
        /// The header is valid, but the body fails its checksum.
        case badBody
        /// The file ends within a frame.
        case truncated
        /// The file ends between two frames, but is known to have had more.
        case shortened
        /// A header of zeros, which marks the end, is followed by other bytes.
        case bytesAfterEnd
        /// A frame of an older epoch than the one before it.
        case epochWentBack
        /// The checksums are valid, but the body cannot be decoded. This indicates a bug in the writer.
        case malformed(String)
        /// The frame has a newer format, so this version cannot find the next one.
        case newerFormat(UInt8)
    }

    /// Where the first bad frame begins: the end of the intact frames before it.
    package var startOffset: UInt64
    /// Where the next intact frame or the trailing zeros begin; the end of the file if the scan did not search for
    /// them.
    package var end: UInt64
    /// What is wrong with the first bad frame.
    package var reason: Reason
    /// The kinds of all lost frames; nil unless all their headers were valid.
    package var lostFrameKinds: [UInt8]?

    package var description: String {
        let what =
            switch reason {
            case .badHeader: "invalid frame header"
            case .badBody: "a frame's body does not match its checksum"
            case .truncated: "the file ends within a frame"
            case .shortened: "the file has lost frames that were synced"
            case .bytesAfterEnd: "unexpected data after the zero padding"
            case .epochWentBack: "a frame from an older epoch"
            case .malformed(let why): "a malformed frame (\(why))"
            case .newerFormat(let format): "a frame in format \(format), written by a newer version of baton"
            }
        return "\(what) at byte \(startOffset)"
    }
}

/// The summary of a scan: where the intact frames end, and what damage was found.
package struct ScanResult: Hashable, Sendable {
    /// The end of the unbroken run of intact frames from the start. The file is truncated or appended to here.
    package var intactPrefixEnd: UInt64
    /// The damaged ranges in file order. Without `resynchronize` there is at most one.
    package var damagedRanges: [Damage]
    /// The end of the last intact frame, which may lie beyond the damage.
    package var lastIntactFrameEnd: UInt64

    package var damage: Damage? { damagedRanges.first }
    package var hasFramesAfterDamage: Bool { lastIntactFrameEnd > intactPrefixEnd }

    /// Reports truncation if the frames end before `known`, an offset that the file is known to have reached.
    package mutating func checkForTruncation(end known: UInt64) {
        if damagedRanges.isEmpty, intactPrefixEnd < known {
            damagedRanges = [Damage(startOffset: intactPrefixEnd, end: known, reason: .shortened)]
        }
    }
}

/// What a scan does when it finds a bad frame.
package enum DamagePolicy: Hashable, Sendable {
    /// Stops the scan. Other replicas supply the remaining frames.
    case stop
    /// Searches for the next intact frame. Used if the journal has no other replica.
    case resynchronize
}

/// Scans an untrusted journal file and passes each intact frame to `frame`, in order.
///
/// Zeros from a frame boundary to the end of the file are a clean end. `read` returns the bytes at an offset, or fewer
/// at the end of the file. Each call asks for at most `window` bytes, or for one frame.
///
/// - Parameters:
///   - start: A frame boundary to begin at; `epoch` is then the epoch of the frame before it.
///   - length: The file's length.
package func scanJournal(
    _ journal: JournalID, from start: UInt64 = 0, epoch: UInt64 = 0, length: UInt64, afterDamage: DamagePolicy,
    window: Int = 4 << 20, read: (_ offset: UInt64, _ count: Int) throws -> [UInt8],
    frame: (ScannedFrame) throws -> Void
) throws -> ScanResult {
    var scanner = Scanner(
        journal: journal, maximumReadSize: max(window, FrameHeader.size), fileLength: length, epoch: epoch)
    var progress = Progress(
        result: ScanResult(intactPrefixEnd: start, damagedRanges: [], lastIntactFrameEnd: start))
    var position = start
    scan: while true {
        switch try scanner.examine(position, read) {
        case .frame(let scanned):
            position = scanned.end
            scanner.epoch = scanned.header.epoch
            try progress.accept(scanned, frame)
        case .end: break scan
        case .bad(let reason, let kind, let next):
            progress.recordDamage(at: position, reason, kind)
            if case .newerFormat = reason { break scan }
            guard afterDamage == .resynchronize else { break scan }
            if let next { position = next } else { position = try scanner.nextMagic(after: position, read) }
        }
    }
    guard var gap = progress.currentDamage else { return progress.result }
    gap.end = scanner.fileLength
    if afterDamage == .resynchronize {
        gap.end = try scanner.endOfNonzeroBytes(from: gap.startOffset, to: position, read)
    }
    progress.result.damagedRanges.append(gap)
    return progress.result
}

/// Skips up to `count` frames from the start of a file, reading only their headers. Stops at an invalid header.
package func skipFrames(
    _ count: UInt64, of journal: JournalID, length: UInt64, window: Int,
    read: (_ offset: UInt64, _ count: Int) throws -> [UInt8]
) throws -> (count: UInt64, end: UInt64) {
    var scanner = Scanner(journal: journal, maximumReadSize: window, fileLength: length, epoch: 0)
    var skipped: (count: UInt64, end: UInt64) = (0, 0)
    while skipped.count < count, let header = try scanner.header(at: skipped.end, read) {
        skipped = (skipped.count + 1, skipped.end + UInt64(header.frameLength))
    }
    return skipped
}

/// Passes the header, offset and verified body of each frame from `start` on to `visit`. It is several times as fast as a scan,
/// because it decodes nothing and does not read `body` frames, for which the reader is empty.
///
/// - Precondition: `start` is at most `length`.
/// - Returns: The end of the last intact frame, and whether zeros follow there.
func skimFrames(
    of journal: JournalID, from start: UInt64, epoch: UInt64, length: UInt64,
    read: (_ offset: UInt64, _ count: Int) throws -> [UInt8], visit: (FrameHeader, UInt64, ByteReader) -> Void
) throws -> (end: UInt64, isAtZeros: Bool) {
    var scanner = Scanner(journal: journal, maximumReadSize: 64 << 10, fileLength: length, epoch: epoch)
    // Most calls find few new frames or none.
    scanner.readAhead = 1 << 10
    var position = start
    while let header = try scanner.header(at: position, read) {
        guard header.epoch >= scanner.epoch, let body = try scanner.verifiedBody(header, position, read) else {
            return (position, false)
        }
        visit(header, position, body)
        (position, scanner.epoch) = (position + UInt64(header.frameLength), header.epoch)
    }
    let next = try read(position, Int(min(UInt64(FrameHeader.size), length - position)))
    return (position, next.allSatisfy { $0 == 0 })
}

/// The scan's result so far, and the damage that cannot be reported until the next intact frame is found.
private struct Progress {
    var result: ScanResult
    /// The current damaged range, whose end is not known yet.
    var currentDamage: Damage?

    mutating func accept(_ scanned: ScannedFrame, _ frame: (ScannedFrame) throws -> Void) throws {
        if var currentDamage {
            currentDamage.end = scanned.offset
            result.damagedRanges.append(currentDamage)
            self.currentDamage = nil
        }
        result.lastIntactFrameEnd = scanned.end
        if result.damagedRanges.isEmpty { result.intactPrefixEnd = scanned.end }
        try frame(scanned)
    }

    mutating func recordDamage(at position: UInt64, _ reason: Damage.Reason, _ kind: UInt8?) {
        if currentDamage == nil {
            currentDamage = Damage(
                startOffset: position, end: position, reason: reason, lostFrameKinds: kind.map { [$0] })
        } else if let kind {
            currentDamage?.lostFrameKinds?.append(kind)
        } else {
            currentDamage?.lostFrameKinds = nil
        }
    }
}

/// Reads a journal file through a sliding buffer and classifies the bytes at an offset.
private struct Scanner {
    enum FrameReadResult {
        case frame(ScannedFrame)
        case end
        /// `kind` is set if the header is valid. `next` is where to continue; if nil, search for the next magic number.
        case bad(Damage.Reason, kind: UInt8?, next: UInt64?)
    }

    typealias Read = (UInt64, Int) throws -> [UInt8]

    let journal: JournalID
    let maximumReadSize: Int
    var fileLength: UInt64
    var epoch: UInt64
    /// The size of the next read, at most `window`. It is reduced after a gap, since another gap may follow soon.
    var readAhead: Int
    private var bufferOffset: UInt64 = 0
    private var bytes: [UInt8] = []

    init(journal: JournalID, maximumReadSize: Int, fileLength: UInt64, epoch: UInt64) {
        self.journal = journal
        self.maximumReadSize = maximumReadSize
        readAhead = maximumReadSize
        self.fileLength = fileLength
        self.epoch = epoch
    }

    mutating func examine(_ position: UInt64, _ read: Read) throws -> FrameReadResult {
        guard let index = try load(position, FrameHeader.size, read) else {
            guard let index = try load(position, Int(remaining(position)), read) else { return .end }
            let rest = bytes[index..<index + Int(remaining(position))]
            return rest.allSatisfy { $0 == 0 } ? .end : .bad(.truncated, kind: nil, next: fileLength)
        }
        switch FrameHeader.parse(bytes, at: index, journal: journal, offset: position) {
        case .zeros:
            guard let next = try firstNonzero(from: position, read) else { return .end }
            return .bad(.bytesAfterEnd, kind: nil, next: next)
        case .bad: return .bad(.badHeader, kind: nil, next: nil)
        case .newerFormat(let format): return .bad(.newerFormat(format), kind: nil, next: nil)
        case .header(let header): return try examineBody(header, position, read)
        }
    }

    mutating func header(at position: UInt64, _ read: Read) throws -> FrameHeader? {
        guard let index = try load(position, FrameHeader.size, read),
            case .header(let header) = FrameHeader.parse(bytes, at: index, journal: journal, offset: position)
        else { return nil }
        return header
    }

    /// Nil if the body is damaged or incomplete. Gaps and `body` frames are skipped unread.
    mutating func verifiedBody(_ header: FrameHeader, _ position: UInt64, _ read: Read) throws -> ByteReader? {
        guard !header.isGap, header.kind != FrameKind.body.rawValue else {
            readAhead = 1 << 10
            return UInt64(header.frameLength) <= remaining(position) ? ByteReader([]) : nil
        }
        guard let index = try load(position, header.frameLength, read) else { return nil }
        let body = index + FrameHeader.size..<index + header.frameLength
        return matchesChecksum(body, header, position) ? ByteReader(bytes, in: body) : nil
    }

    private func matchesChecksum(_ body: Range<Int>, _ header: FrameHeader, _ position: UInt64) -> Bool {
        let checksum = bytes.withUnsafeBytes {
            FrameHeader.bodyChecksum(UnsafeRawBufferPointer(rebasing: $0[body]), journal: journal, offset: position)
        }
        return checksum == header.bodyChecksum
    }

    private mutating func examineBody(_ header: FrameHeader, _ position: UInt64, _ read: Read) throws -> FrameReadResult
    {
        // A frame with an older epoch is left over from an incomplete truncation. Its length is not trusted, so the scan searches
        // byte by byte for the next frame.
        guard header.epoch >= epoch else { return .bad(.epochWentBack, kind: nil, next: nil) }
        if header.isGap {
            readAhead = min(maximumReadSize, 16 << 10)
            let record = header.flags == 0 ? Record.gap : .unknown(kind: header.kind)
            return .frame(ScannedFrame(offset: position, header: header, record: record))
        }
        guard let index = try load(position, header.frameLength, read) else {
            return .bad(.truncated, kind: header.kind, next: fileLength)
        }
        let body = index + FrameHeader.size..<index + header.frameLength
        let bodyOffset = position + UInt64(FrameHeader.size)
        let end = position + UInt64(header.frameLength)
        guard matchesChecksum(body, header, position) else { return .bad(.badBody, kind: header.kind, next: end) }
        guard header.flags == 0 else {
            return .frame(ScannedFrame(offset: position, header: header, record: .unknown(kind: header.kind)))
        }
        let record: Record
        do {
            record = try Frame.decodeRecord(
                kind: header.kind, body: bytes, in: body, at: bodyOffset, content: .located)
        } catch {
            return .bad(.malformed(error.reason), kind: header.kind, next: end)
        }
        var contentRange: Range<UInt64>?
        switch record {
        case .accept(let accept):
            if case .range(let offset, let count) = accept.content { contentRange = offset..<offset + count }
        case .body: contentRange = bodyOffset + UInt64(Frame.streamNumberLength(bytes, in: body))..<end
        default: break
        }
        return .frame(ScannedFrame(offset: position, header: header, record: record, contentRange: contentRange))
    }

    /// The offset of the next magic number after `position`, or the file's length if there is none.
    mutating func nextMagic(after position: UInt64, _ read: Read) throws -> UInt64 {
        let magic = FrameHeader.magic
        let first = UInt8(truncatingIfNeeded: magic)
        var position = position + 1
        while let found = try firstByte(from: position, read, where: { $0 == first }) {
            guard let index = try load(found, FrameHeader.size, read) else { break }
            let value = bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: index, as: UInt32.self) }
            if UInt32(littleEndian: value) == magic { return found }
            position = found + 1
        }
        return fileLength
    }

    /// The offset after the last nonzero byte between `start` and `end`.
    mutating func endOfNonzeroBytes(from start: UInt64, to end: UInt64, _ read: Read) throws -> UInt64 {
        var end = min(end, fileLength)
        while end > start {
            let count = min(end - start, UInt64(maximumReadSize))
            guard let index = try load(end - count, Int(count), read) else { break }
            if let last = bytes[index..<index + Int(count)].lastIndex(where: { $0 != 0 }) {
                return end - count + UInt64(last - index) + 1
            }
            end -= count
        }
        return end
    }

    /// The offset of the next nonzero byte. The search is vectorised, because a journal ends with up to a megabyte of zeros.
    private mutating func firstNonzero(from position: UInt64, _ read: Read) throws -> UInt64? {
        var position = position
        while let index = try load(position, 1, read) {
            // The C function reads only within the count that it is given.
            let offset = bytes.withUnsafeBytes { baton_first_outside($0.baseAddress, index, $0.count, 0, 0) }
            position = bufferOffset + UInt64(offset)
            if offset < bytes.count { return position }
        }
        return nil
    }

    private mutating func firstByte(
        from position: UInt64, _ read: Read, where matches: (UInt8) -> Bool
    ) throws -> UInt64? {
        var position = position
        while let index = try load(position, 1, read) {
            let offset = bytes.withUnsafeBytes { all in all[index...].firstIndex(where: matches) }
            if let offset { return bufferOffset + UInt64(offset) }
            position = bufferOffset + UInt64(bytes.count)
        }
        return nil
    }

    private func remaining(_ position: UInt64) -> UInt64 { position < fileLength ? fileLength - position : 0 }

    /// Buffers `count` bytes (at least one) from `position` and returns their index in `bytes`; nil if the file is too
    /// short.
    private mutating func load(_ position: UInt64, _ count: Int, _ read: Read) throws -> Int? {
        guard count > 0, UInt64(count) <= remaining(position) else { return nil }
        if position >= bufferOffset, position - bufferOffset <= UInt64(bytes.count),
            bytes.count - Int(position - bufferOffset) >= count
        {
            return Int(position - bufferOffset)
        }
        let wanted = Int(min(UInt64(max(readAhead, count)), remaining(position)))
        readAhead = min(maximumReadSize, readAhead * 2)
        bytes = try read(position, wanted)
        bufferOffset = position
        if bytes.count > wanted { bytes.removeLast(bytes.count - wanted) }
        // The file is shorter than the caller said.
        if bytes.count < wanted { fileLength = position + UInt64(bytes.count) }
        return bytes.count >= count ? 0 : nil
    }
}
