/// The upper-case digit for a value below 16, as quoted-printable, xtext and URLs write it.
@inlinable package func hexadecimalDigit(_ value: UInt8) -> UInt8 { value < 10 ? 0x30 + value : 0x37 + value }

/// Two lower-case digits per byte.
package func hexadecimal(_ bytes: [UInt8]) -> String {
    let digits = bytes.flatMap { [hexadecimalDigit($0 >> 4), hexadecimalDigit($0 & 15)] }
    return String(decoding: digits, as: UTF8.self).lowercased()
}
