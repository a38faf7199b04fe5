/// What has arrived of a message whose end is still missing. It explains why a client gave up.
struct UnfinishedContent {
    private(set) var byteCount = 0
    /// The last 16 bytes, with the latest in the lowest bits.
    private var lastBytes: UInt128 = 0

    mutating func record(_ bytes: Slice<UnsafeRawBufferPointer>) {
        byteCount += bytes.count
        for byte in bytes.suffix(16) { lastBytes = lastBytes << 8 | UInt128(byte) }
    }

    /// How the client failed to end its DATA, if the last bytes show that.
    var mistake: String? {
        var text = withUnsafeBytes(of: lastBytes.bigEndian) { Array($0) }[...]
        // A client that gets no reply often says QUIT, which counts as content too.
        let hasQuit = text.map { $0 & 0xdf }.reversed().starts(with: "QUIT\r\n".utf8.reversed())
        if hasQuit { text.removeLast(6) }
        let lineEnd = text.reversed().prefix(while: Self.isLineEnd).count
        text.removeLast(lineEnd)
        guard text.popLast() == 0x2e, text.last.map(Self.isLineEnd) == true else {
            return hasQuit ? "it sent QUIT before the final dot, which must be on a line of its own" : nil
        }
        return lineEnd == 0
            ? "it sent no CRLF after the final dot"
            : "it sent a bare LF or CR next to the final dot, but only CRLF . CRLF ends a message"
    }

    private static func isLineEnd(_ byte: UInt8) -> Bool { byte == 0x0a || byte == 0x0d }
}
