internal import Primitives

// Address literals (RFC 5321 §4.1.3). `IPv6:` is the only registered tag, so literals with other tags are rejected.

/// Whether the text is four dot-separated numbers from 0 to 255. The RFC allows leading zeros, which `inet_pton` rejects.
func isIPv4Literal(_ text: Slice<UnsafeRawBufferPointer>) -> Bool {
    var numbers = 1
    var digits = 0
    var value = 0
    for byte in text {
        if byte == 0x2e {
            guard digits > 0 else { return false }
            numbers += 1
            digits = 0
            value = 0
        } else {
            guard isDigit(byte), digits < 3 else { return false }
            value = value * 10 + Int(byte - 0x30)
            digits += 1
            guard value <= 255 else { return false }
        }
    }
    return numbers == 4 && digits > 0
}

/// Whether the text is an IPv6 address. Its last two groups may be an IPv4 literal. In the RFC `::` replaces two groups or more, but
/// in common use it may replace just one.
func isIPv6Literal(_ text: Slice<UnsafeRawBufferPointer>) -> Bool {
    guard let colon = text.lastIndex(of: 0x3a) else { return false }
    let endsInIPv4 = isIPv4Literal(text[(colon + 1)...])
    let groups =
        endsInIPv4 ? String(decoding: text[...colon], as: UTF8.self) + "0:0" : String(decoding: text, as: UTF8.self)
    return IPAddress(v6: groups) != nil
}
