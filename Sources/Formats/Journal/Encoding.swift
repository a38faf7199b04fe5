package import Primitives

/// Encodes and decodes frames. The checksums depend on a frame's offset, so the offset must be known before encoding.
///
/// An oversized body would be read back as damage, so encoding it throws and appends nothing.
package enum Frame {
    package static func encode(
        _ record: Record, epoch: UInt64, journal: JournalID, offset: UInt64
    ) throws(EncodingTooLong) -> [UInt8] {
        var bytes: [UInt8] = []
        try append(record, epoch: epoch, journal: journal, offset: offset, to: &bytes)
        return bytes
    }

    /// Like `encode`, but appends the frame to `bytes`.
    ///
    /// - Precondition: The record is not `unknown`, nor an accept whose content is only a `range`.
    package static func append(
        _ record: Record, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        let place = FrameContext(kind: record.kind, epoch: epoch, journal: journal, offset: offset)
        switch record {
        // Fast paths for the most frequent kinds.
        case .attempt(let attempt): try append(attempt, at: place, to: &bytes)
        case .outcome(let outcome): try append(outcome, at: place, to: &bytes)
        case .accept(let accept):
            let limit = FrameHeader.maximumBody(ofKind: place.kind)
            let length = encodedLength { accept.write(to: &$0) }
            try append(at: place, length, limit: limit, to: &bytes) { accept.write(to: &$0) }
        default:
            let limit = FrameHeader.maximumBody(ofKind: place.kind)
            try append(at: place, bodyLength(of: record), limit: limit, to: &bytes) { record.write(to: &$0) }
        }
    }

    package static func append(
        _ attempt: AttemptRecord, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        let place = FrameContext(kind: FrameKind.attempt.rawValue, epoch: epoch, journal: journal, offset: offset)
        try append(attempt, at: place, to: &bytes)
    }

    package static func append(
        _ outcome: OutcomeRecord, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        let place = FrameContext(kind: FrameKind.outcome.rawValue, epoch: epoch, journal: journal, offset: offset)
        try append(outcome, at: place, to: &bytes)
    }

    /// Appends an `accept` frame with `prefix` and `content` in place of the record's own content. The body is limited
    /// to `FrameHeader.maximumBody`.
    package static func append(
        _ accept: AcceptRecord, prefix: [UInt8], content: [UInt8], epoch: UInt64, journal: JournalID, offset: UInt64,
        to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        let total = prefix.count + content.count
        let place = FrameContext(kind: accept.kind.rawValue, epoch: epoch, journal: journal, offset: offset)
        try append(at: place, bodyLength(of: accept, contentCount: total), to: &bytes) { sink in
            accept.writeHead(to: &sink, contentCount: total)
            prefix.withUnsafeBytes { sink.copy($0) }
            content.withUnsafeBytes { sink.copy($0) }
        }
    }

    private static func append(
        _ attempt: AttemptRecord, at place: FrameContext, to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        try append(at: place, encodedLength { attempt.write(to: &$0) }, to: &bytes) { attempt.write(to: &$0) }
    }

    private static func append(
        _ outcome: OutcomeRecord, at place: FrameContext, to bytes: inout [UInt8]
    ) throws(EncodingTooLong) {
        try append(at: place, encodedLength { outcome.write(to: &$0) }, to: &bytes) { outcome.write(to: &$0) }
    }

    /// The encoded length of the record, without the 32-byte frame header.
    package static func bodyLength(of record: Record) -> Int { encodedLength { record.write(to: &$0) } }

    /// The encoded length of an accept with `contentByteCount` bytes of inline content.
    package static func bodyLength(of accept: AcceptRecord, contentCount: Int) -> Int {
        acceptHeadLength(accept, contentCount: contentCount) + contentCount
    }

    private static func acceptHeadLength(_ accept: AcceptRecord, contentCount: Int) -> Int {
        encodedLength { accept.writeHead(to: &$0, contentCount: contentCount) }
    }

    @inline(__always)
    private static func encodedLength(_ write: (inout CountingSink) -> Void) -> Int {
        var sink = CountingSink()
        write(&sink)
        return sink.count
    }

    private struct FrameContext {
        let kind: UInt8
        let epoch: UInt64
        let journal: JournalID
        let offset: UInt64
    }

    @inline(__always)
    private static func append(
        at place: FrameContext, _ bodyLength: Int, limit: Int = FrameHeader.maximumBody, to bytes: inout [UInt8],
        _ write: (inout CopyingSink) -> Void
    ) throws(EncodingTooLong) {
        guard bodyLength <= limit else { throw EncodingTooLong(length: bodyLength, limit: limit) }
        let length = FrameHeader.size + bodyLength
        bytes.makeRoom(for: length)
        bytes.append(addingCapacity: length) { output in
            output.withUnsafeMutableBufferPointer { buffer, initialized in
                let frame = UnsafeMutableRawBufferPointer(rebasing: UnsafeMutableRawBufferPointer(buffer)[..<length])
                var sink = CopyingSink(frame, from: FrameHeader.size)
                write(&sink)
                precondition(sink.position == length)
                FrameHeader.writeHeader(
                    frame, kind: place.kind, epoch: place.epoch, journal: place.journal, offset: place.offset)
                initialized = length
            }
        }
    }
}
