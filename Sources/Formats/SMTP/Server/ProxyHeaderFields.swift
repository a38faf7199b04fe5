internal import Primitives

// Strict parsers for the addresses and ports of XCLIENT, and of version 1 of the PROXY header (`proxy-protocol.txt` §2.1).

func parseIPv4(_ text: Slice<UnsafeRawBufferPointer>) -> IPAddress? {
    IPAddress(v4: String(decoding: text, as: UTF8.self))
}

func parseIPv6(_ text: Slice<UnsafeRawBufferPointer>) -> IPAddress? {
    IPAddress(v6: String(decoding: text, as: UTF8.self)).map { $0.ipv4MappedCounterpart ?? $0 }
}

/// Parses a decimal number, rejecting a sign or a leading zero.
func parsePort(_ text: Slice<UnsafeRawBufferPointer>) -> UInt16? {
    guard let first = text.first, text.count <= 5, first != 0x30 || text.count == 1 else { return nil }
    var value = 0
    for byte in text {
        guard isDigit(byte) else { return nil }
        value = value * 10 + Int(byte - 0x30)
    }
    return UInt16(exactly: value)
}
