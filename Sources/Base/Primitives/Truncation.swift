extension BidirectionalCollection<UInt8> {
    /// At most `limit` bytes of UTF-8 text, cut between characters. `prefix` could split a character, which then decodes as U+FFFD.
    package func characterSafePrefix(_ limit: Int) -> SubSequence {
        var end = index(startIndex, offsetBy: limit, limitedBy: endIndex) ?? endIndex
        // A character has at most three continuation bytes (RFC 3629 §3).
        for _ in 0..<3 where end > startIndex && end < endIndex && self[end] & 0xc0 == 0x80 { formIndex(before: &end) }
        return self[..<end]
    }
}

extension String {
    /// The longest prefix of at most `limit` bytes. `prefix` would count characters, each of which can be of any
    /// length.
    package func truncated(toBytes limit: Int) -> String {
        utf8.count <= limit ? self : String(decoding: utf8.characterSafePrefix(limit), as: UTF8.self)
    }
}
