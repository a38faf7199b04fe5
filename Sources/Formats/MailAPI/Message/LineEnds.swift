/// Converts every line ending to CRLF, as SMTP requires (RFC 5321 §2.3.8), in a text that arrives in pieces.
struct LineEnds: Sendable {
    private var endsWithReturn = false

    mutating func normalized(_ piece: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(piece.count + piece.count / 32 + 1)
        for byte in piece {
            switch byte {
            case 0x0a: result += [0x0d, 0x0a]
            default:
                if endsWithReturn { result += [0x0d, 0x0a] }
                if byte != 0x0d { result.append(byte) }
            }
            endsWithReturn = byte == 0x0d
        }
        return result
    }

    /// Returns the line ending for a CR at the very end of the text, if there is one.
    mutating func finish() -> [UInt8] {
        defer { endsWithReturn = false }
        return endsWithReturn ? [0x0d, 0x0a] : []
    }
}
