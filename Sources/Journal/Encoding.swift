package import Primitives

/// Frames as bytes. A frame's bytes depend on where it will stand: they are made when its offset is known.
package enum Frame {
    /// One frame as it stands in the file at `offset` of `journal`.
    package static func encode(
        _ record: Record, epoch: UInt64, journal: JournalID, offset: UInt64
    ) -> [UInt8] {
        var bytes: [UInt8] = []
        append(record, epoch: epoch, journal: journal, offset: offset, to: &bytes)
        return bytes
    }

    /// The same behind others.
    ///
    /// - Precondition: the body fits (`bodyLength(of:)`), and the record is neither `unknown` nor an accept whose content
    ///   is a `range` (only its bytes can be written).
    package static func append(
        _ record: Record, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) {
        let place = Place(kind: record.kind, epoch: epoch, journal: journal, offset: offset)
        switch record {
        // These are what nearly all frames are.
        case .attempt(let attempt): append(attempt, at: place, to: &bytes)
        case .outcome(let outcome): append(outcome, at: place, to: &bytes)
        default: append(at: place, bodyLength(of: record), to: &bytes) { record.write(to: &$0) }
        }
    }

    package static func append(
        _ attempt: AttemptRecord, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) {
        let place = Place(kind: FrameKind.attempt.rawValue, epoch: epoch, journal: journal, offset: offset)
        append(attempt, at: place, to: &bytes)
    }

    package static func append(
        _ outcome: OutcomeRecord, epoch: UInt64, journal: JournalID, offset: UInt64, to bytes: inout [UInt8]
    ) {
        let place = Place(kind: FrameKind.outcome.rawValue, epoch: epoch, journal: journal, offset: offset)
        append(outcome, at: place, to: &bytes)
    }

    /// An accept with this content, which ends the frame, instead of the record's own.
    package static func append(
        _ accept: AcceptRecord, prefix: [UInt8], content: [UInt8], epoch: UInt64, journal: JournalID, offset: UInt64,
        to bytes: inout [UInt8]
    ) {
        let total = prefix.count + content.count
        let place = Place(kind: accept.kind.rawValue, epoch: epoch, journal: journal, offset: offset)
        append(at: place, bodyLength(of: accept, contentCount: total), to: &bytes) { sink in
            accept.writeHead(to: &sink, contentCount: total)
            prefix.withUnsafeBytes { sink.copy($0) }
            content.withUnsafeBytes { sink.copy($0) }
        }
    }

    private static func append(_ attempt: AttemptRecord, at place: Place, to bytes: inout [UInt8]) {
        append(at: place, count { attempt.write(to: &$0) }, to: &bytes) { attempt.write(to: &$0) }
    }

    private static func append(_ outcome: OutcomeRecord, at place: Place, to bytes: inout [UInt8]) {
        append(at: place, count { outcome.write(to: &$0) }, to: &bytes) { outcome.write(to: &$0) }
    }

    /// How long the record's body is; a frame takes 32 bytes more.
    package static func bodyLength(of record: Record) -> Int { count { record.write(to: &$0) } }

    /// How long an accept's body is with so many bytes of content in it.
    package static func bodyLength(of accept: AcceptRecord, contentCount: Int) -> Int {
        acceptHead(accept, contentCount: contentCount) + contentCount
    }

    private static func acceptHead(_ accept: AcceptRecord, contentCount: Int) -> Int {
        count { accept.writeHead(to: &$0, contentCount: contentCount) }
    }

    @inline(__always)
    private static func count(_ write: (inout CountingSink) -> Void) -> Int {
        var sink = CountingSink()
        write(&sink)
        return sink.count
    }

    private struct Place {
        let kind: UInt8
        let epoch: UInt64
        let journal: JournalID
        let offset: UInt64
    }

    @inline(__always)
    private static func append(
        at place: Place, _ bodyLength: Int, to bytes: inout [UInt8], _ write: (inout CopyingSink) -> Void
    ) {
        // A longer body would be read back as damage: mail would be lost after its 250.
        precondition(bodyLength <= FrameHeader.maximumBody, "a frame's body is longer than 1 MiB")
        let length = FrameHeader.size + bodyLength
        bytes.makeRoom(for: length)
        bytes.append(addingCapacity: length) { output in
            output.withUnsafeMutableBufferPointer { buffer, initialized in
                let frame = UnsafeMutableRawBufferPointer(rebasing: UnsafeMutableRawBufferPointer(buffer)[..<length])
                var sink = CopyingSink(frame, from: FrameHeader.size)
                write(&sink)
                precondition(sink.position == length)
                FrameHeader.seal(
                    frame, kind: place.kind, epoch: place.epoch, journal: place.journal, offset: place.offset)
                initialized = length
            }
        }
    }
}
