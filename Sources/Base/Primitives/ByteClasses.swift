/// Tests on all bytes of a buffer, eight bytes at a time (Warren, 'Hacker's Delight', §6-1).
extension UnsafeRawBufferPointer {
    package var isASCII: Bool { !hasByte { $0 } }

    /// Whether any byte is an ASCII control character: below 0x20, or 0x7f.
    package var hasControlCharacter: Bool { hasByte { $0.maskOfBytes(below: 0x20) | $0.maskOfBytes(equalTo: 0x7f) } }

    /// Whether any byte passes a test.
    ///
    /// - Parameter test: Given eight bytes as a word, returns a word with a high bit set if any byte matches. Bytes may repeat.
    @inline(__always)
    func hasByte(_ test: (UInt64) -> UInt64) -> Bool {
        let highestBits = UInt64(repeating: 0x80)
        var offset = 0
        while offset < count - 8 {
            if test(loadUnaligned(fromByteOffset: offset, as: UInt64.self)) & highestBits != 0 { return true }
            offset &+= 8
        }
        return !isEmpty && test(lastEightBytes) & highestBits != 0
    }

    /// The last eight bytes. A shorter buffer fills the word by repeating some of its bytes.
    @inline(__always)
    private var lastEightBytes: UInt64 {
        if count >= 8 { return loadUnaligned(fromByteOffset: count - 8, as: UInt64.self) }
        if count >= 4 {
            return UInt64(loadUnaligned(as: UInt32.self)) << 32
                | UInt64(loadUnaligned(fromByteOffset: count - 4, as: UInt32.self))
        }
        return UInt64(repeating: self[0]) << 16 | UInt64(self[count / 2]) << 8 | UInt64(self[count - 1])
    }
}

extension UInt64 {
    @inline(__always)
    init(repeating byte: UInt8) { self = 0x0101_0101_0101_0101 &* UInt64(byte) }

    /// A test for `hasByte`: sets a high bit if any byte is below `limit`, which must be at most 0x80.
    @inline(__always)
    func maskOfBytes(below limit: UInt8) -> UInt64 { (self &- UInt64(repeating: limit)) & ~self }

    @inline(__always)
    func maskOfBytes(equalTo byte: UInt8) -> UInt64 { (self ^ UInt64(repeating: byte)).maskOfBytes(below: 1) }
}
