package import Journal
internal import SMTP

extension OpenJournal {
    /// How many leading bytes of a message are searched for the subject.
    private static let maximumHeaderScanBytes = 16 << 10

    /// The decoded subject of one of this journal's frames; empty unless it is an `accept`.
    package func subject(of frame: ScannedFrame) throws -> String {
        guard case .accept = frame.record else { return "" }
        return EncodedWordDecoder.subject(of: try contentPrefix(of: frame))
    }

    /// The first bytes of the content of one of this journal's `accept` frames.
    package func contentPrefix(of frame: ScannedFrame) throws -> [UInt8] {
        var ranges = frame.contentRange.map { [$0] } ?? []
        if case .accept(let accept) = frame.record, case .pieces(_, let pieces) = accept.content {
            // The first piece holds only the fields that Baton added.
            ranges = pieces.map { $0.offset..<$0.offset + UInt64($0.byteCount) }
        }
        var start: [UInt8] = []
        for range in ranges where start.count < OpenJournal.maximumHeaderScanBytes {
            start += try readToleratingBadBlocks(
                at: range.lowerBound, count: min(range.count, OpenJournal.maximumHeaderScanBytes - start.count))
        }
        return start
    }
}

extension ScannedFrame {
    package var acceptedRecipients: [[UInt8]] { if case .accept(let accept) = record { accept.recipients } else { [] } }
}
