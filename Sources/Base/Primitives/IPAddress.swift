package import Glibc

/// An IPv4 or IPv6 address, without a port.
package enum IPAddress: Hashable, Sendable, CustomStringConvertible {
    case v4(UInt32)
    /// `scope` is the interface index of a link-local address, and otherwise 0.
    case v6(high: UInt64, low: UInt64, scope: UInt32 = 0)

    /// Parses `192.0.2.1`, without leading zeros.
    package init?(v4 text: String) {
        var four = in_addr()
        // C would stop reading at a NUL byte.
        guard inet_pton(AF_INET, text, &four) == 1, !text.utf8.contains(0) else { return nil }
        self = .v4(UInt32(bigEndian: four.s_addr))
    }

    /// Parses `2001:db8::1` or `::ffff:192.0.2.1`.
    package init?(v6 text: String) {
        var six = in6_addr()
        guard inet_pton(AF_INET6, text, &six) == 1, !text.utf8.contains(0) else { return nil }
        self.init(six)
    }

    /// Parses an address of either family. Drops the interface of `fe80::1%eth0`, because resolving it needs a system call.
    package init?(withoutInterface text: some StringProtocol) {
        guard let address = Self(v4: String(text)) ?? Self(v6: String(text.prefix { $0 != "%" })) else { return nil }
        self = address
    }

    /// Parses a client's address, with or without a port: `10.0.3.9:51422`, `[2001:db8::7]:25`, `10.0.3.9`. Returns nil
    /// for a Unix socket.
    package init?(client: String) {
        // Searching the bytes costs a fraction of searching the characters.
        var bytes = client.utf8[...]
        let colon = UInt8(ascii: ":")
        if bytes.first == UInt8(ascii: "[") {
            guard let end = bytes.firstIndex(of: UInt8(ascii: "]")) else { return nil }
            bytes = bytes[..<end].dropFirst()
        } else if let first = bytes.firstIndex(of: colon), first == bytes.lastIndex(of: colon) {
            bytes = bytes[..<first]
        }
        self.init(withoutInterface: String(Substring(bytes)))
    }

    package init(_ six: in6_addr, scope: UInt32 = 0) {
        let (high, low) = withUnsafeBytes(of: six) {
            ($0.loadUnaligned(as: UInt64.self), $0.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
        }
        self = .v6(high: UInt64(bigEndian: high), low: UInt64(bigEndian: low), scope: scope)
    }

    /// The address as an `in6_addr`; all zeros for an IPv4 address.
    package var in6Address: in6_addr {
        var address = in6_addr()
        if case .v6(let high, let low, _) = self {
            withUnsafeMutableBytes(of: &address) {
                $0.storeBytes(of: high.bigEndian, as: UInt64.self)
                $0.storeBytes(of: low.bigEndian, toByteOffset: 8, as: UInt64.self)
            }
        }
        return address
    }

    /// Converts between `192.0.2.1` and the IPv4-mapped `::ffff:192.0.2.1` (RFC 4291 §2.5.5.2). Nil for other IPv6
    /// addresses.
    package var ipv4MappedCounterpart: IPAddress? {
        switch self {
        case .v4(let bits): .v6(high: 0, low: 0xffff << 32 | UInt64(bits))
        case .v6(high: 0, let low, _) where low >> 32 == 0xffff: .v4(UInt32(truncatingIfNeeded: low))
        case .v6: nil
        }
    }

    package var isLoopback: Bool {
        switch self {
        case .v4(let bits): bits >> 24 == 127
        case .v6(let high, let low, _): high == 0 && low == 1
        }
    }

    package var description: String {
        var buffer = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        var suffix = ""
        switch self {
        case .v4(let bits):
            var address = in_addr(s_addr: bits.bigEndian)
            inet_ntop(AF_INET, &address, &buffer, socklen_t(buffer.count))
        case .v6(_, _, let scope):
            var address = in6Address
            inet_ntop(AF_INET6, &address, &buffer, socklen_t(buffer.count))
            if scope != 0 { suffix = "%\(scope)" }
        }
        return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self) + suffix
    }
}

/// A CIDR block such as `10.0.0.0/8` or `2001:db8::/32`, or a single address.
package struct AddressRange: Hashable, Sendable, CustomStringConvertible {
    package let base: IPAddress
    package let prefixLength: Int

    package init?(_ text: String) {
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let base = IPAddress(withoutInterface: parts.first ?? "") else { return nil }
        let width = if case .v4 = base { 32 } else { 128 }
        guard parts.count == 1 || UInt8(parts[1]).map({ Int($0) <= width }) == true else { return nil }
        self.base = base
        prefixLength = parts.count == 1 ? width : Int(parts[1]) ?? width
    }

    package func contains(_ address: IPAddress) -> Bool {
        switch (base, address) {
        case (.v4(let a), .v4(let b)):
            return prefixLength == 0 || (a ^ b) >> (32 - prefixLength) == 0
        case (.v6(let high, let low, _), .v6(let otherHigh, let otherLow, _)):
            if prefixLength == 0 { return true }
            if prefixLength <= 64 { return (high ^ otherHigh) >> (64 - prefixLength) == 0 }
            return high == otherHigh && (low ^ otherLow) >> (128 - prefixLength) == 0
        default:
            return false
        }
    }

    package var description: String { "\(base)/\(prefixLength)" }
}

extension [AddressRange] {
    package func contains(_ address: IPAddress?) -> Bool {
        guard let address else { return false }
        return contains { $0.contains(address) }
    }
}
