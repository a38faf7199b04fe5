extension String {
    /// Decodes UTF-8 and converts it to lower case, with a fast path for ASCII that is already in lower case.
    package init(lowercasing bytes: ArraySlice<UInt8>) {
        self = bytes.withUnsafeBytes { bytes in
            let text = String(decoding: bytes, as: UTF8.self)
            // Detects non-ASCII bytes and `A` to `Z`. Adding 0x3f sets the high bit of bytes from `A` upward, and adding 0x25
            // sets it for those above `Z`.
            let mayChange = bytes.hasByte { $0 | ($0 &+ UInt64(repeating: 0x3f)) & ~($0 &+ UInt64(repeating: 0x25)) }
            return mayChange ? text.lowercased() : text
        }
    }
}
