extension String {
    /// The text of these bytes in lower case. Most names in mail are so already.
    package init(lowercasing bytes: ArraySlice<UInt8>) {
        self = bytes.withUnsafeBytes { bytes in
            let text = String(decoding: bytes, as: UTF8.self)
            // Of ASCII, only 0x41 to 0x5a reach 0x80 by the first sum and not by the second.
            let mayChange = bytes.hasByte { $0 | ($0 &+ UInt64(repeating: 0x3f)) & ~($0 &+ UInt64(repeating: 0x25)) }
            return mayChange ? text.lowercased() : text
        }
    }
}
