extension String {
    /// Decodes UTF-8 and converts it to lower case, with a fast path for ASCII that is already in lower case.
    package init(lowercasing bytes: ArraySlice<UInt8>) {
        self = bytes.withUnsafeBytes { bytes in
            let text = String(decoding: bytes, as: UTF8.self)
            return bytes.isLowercaseASCII ? text : text.lowercased()
        }
    }

    /// Like `lowercased()`, with the same fast path.
    package var inLowerCase: String { withBytes(\.isLowercaseASCII) ? self : lowercased() }

    package var hasNonASCII: Bool { !withBytes(\.isASCII) }

    /// Lends the UTF-8 bytes. The pointer is valid only within `body`.
    @inline(__always)
    func withBytes<Value>(_ body: (UnsafeRawBufferPointer) -> Value) -> Value {
        var text = self
        return text.withUTF8 { body(UnsafeRawBufferPointer($0)) }
    }
}

extension UnsafeRawBufferPointer {
    /// Adding 0x3f sets the high bit of bytes from `A` upward, and adding 0x25 sets it for those above `Z`.
    fileprivate var isLowercaseASCII: Bool {
        !hasByte { $0 | ($0 &+ UInt64(repeating: 0x3f)) & ~($0 &+ UInt64(repeating: 0x25)) }
    }
}
