internal import Primitives

/// Converts every line ending to CRLF, as SMTP requires (RFC 5321 §2.3.8), in a text that arrives in pieces.
struct CRLFNormalizer: Sendable {
    private var endsWithCarriageReturn = false

    mutating func normalized(_ piece: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(piece.count + piece.count / 32 + 1)
        CRLFNormalizer.split(piece) { text, end in
            if !text.isEmpty { result += text }
            if end == 0x0d || end == 0x0a && !(endsWithCarriageReturn && text.isEmpty) {
                result.append(0x0d)
                result.append(0x0a)
            }
            endsWithCarriageReturn = end == 0x0d
        }
        return result
    }

    /// Visits each CR and LF with the text before it, and then any remaining text. The pointer is valid only during the visit.
    static func split(_ piece: [UInt8], _ visit: (_ text: UnsafeBufferPointer<UInt8>, _ end: UInt8?) -> Void) {
        piece.withUnsafeBufferPointer { bytes in
            guard let base = bytes.baseAddress else { return }
            var (start, carriageReturn, lineFeed) = (0, -1, -1)
            func find(_ byte: UInt8) -> Int { piece.firstIndex(of: byte, from: start) ?? bytes.count }
            while start < bytes.count {
                if carriageReturn < start { carriageReturn = find(0x0d) }
                if lineFeed < start { lineFeed = find(0x0a) }
                let end = min(carriageReturn, lineFeed)
                visit(UnsafeBufferPointer(start: base + start, count: end - start), end < bytes.count ? base[end] : nil)
                start = end + 1
            }
        }
    }
}
