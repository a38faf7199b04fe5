/// The upper-case digit for a value below 16, as quoted-printable, xtext and URLs write it.
@inlinable package func hexadecimalDigit(_ value: UInt8) -> UInt8 { value < 10 ? 0x30 + value : 0x37 + value }

/// The value of a hexadecimal digit in either case; nil for any other byte.
@inlinable package func hexadecimalValue(_ byte: UInt8) -> UInt8? {
    switch byte {
    case 0x30...0x39: byte - 0x30
    case 0x41...0x46: byte - 0x41 + 10
    case 0x61...0x66: byte - 0x61 + 10
    default: nil
    }
}

/// Two lower-case digits per byte.
package func hexadecimal(_ bytes: [UInt8]) -> String {
    var digits = [UInt8](repeating: 0x20, count: 2 * bytes.count)
    // The bit 0x20 makes a letter lower-case, and is already set in `0` to `9`.
    for (index, byte) in bytes.enumerated() {
        digits[2 * index] |= hexadecimalDigit(byte >> 4)
        digits[2 * index + 1] |= hexadecimalDigit(byte & 15)
    }
    return String(decoding: digits, as: UTF8.self)
}
