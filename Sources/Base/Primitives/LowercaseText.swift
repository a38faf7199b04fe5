extension String {
    /// Decodes UTF-8 and converts it to lower case, with a fast path for ASCII that is already in lower case.
    package init(lowercasing bytes: ArraySlice<UInt8>) {
        self = bytes.withUnsafeBytes { bytes in
            let text = String(decoding: bytes, as: UTF8.self)
            // Detects non-ASCII bytes and `A` to `Z`: only 0x41 to 0x5a reach 0x80 in the first sum but not in the
            // second.
            let mayChange = bytes.hasByte { $0 | ($0 &+ UInt64(repeating: 0x3f)) & ~($0 &+ UInt64(repeating: 0x25)) }
            return mayChange ? text.lowercased() : text
        }
    }
}
