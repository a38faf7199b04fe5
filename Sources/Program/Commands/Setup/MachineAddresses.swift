internal import EventLoop
internal import Glibc
internal import Primitives

/// What `baton setup` needs to know about this machine's network.
enum MachineAddresses {
    /// The addresses of all interfaces.
    static var all: [IPAddress] {
        // `getifaddrs` allocates the list, which is freed below.
        var first: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&first) == 0, let first else { return [] }
        defer { freeifaddrs(first) }
        return sequence(first: first) { $0.pointee.ifa_next }.compactMap { address(at: $0.pointee.ifa_addr) }
    }

    /// False if the kernel was started without IPv6, so that a listener on `[::]` would keep the node from starting.
    static var supportsIPv6: Bool {
        let descriptor = socket(AF_INET6, Int32(SOCK_STREAM.rawValue), 0)
        return descriptor >= 0 && close(descriptor) == 0
    }

    /// Whether other hosts can reach this machine over IPv6, but not over IPv4.
    static var hasOnlyIPv6: Bool { areOnlyIPv6(all) }

    /// The same for a host name or an address. False if the name cannot be resolved.
    static func hasOnlyIPv6(_ host: String) -> Bool {
        if let literal = IPAddress(host) { return literal.isIPv6 }
        // `getaddrinfo` allocates the list, which is freed below.
        var first: UnsafeMutablePointer<addrinfo>?
        var hints = addrinfo()
        guard getaddrinfo(host, nil, &hints, &first) == 0, let first else { return false }
        defer { freeaddrinfo(first) }
        return areOnlyIPv6(sequence(first: first) { $0.pointee.ai_next }.compactMap { address(at: $0.pointee.ai_addr) })
    }

    private static let linkLocalNetworks = ["169.254.0.0/16", "fe80::/10"].compactMap(AddressRange.init)

    private static func areOnlyIPv6(_ addresses: [IPAddress]) -> Bool {
        let reachable = addresses.filter { !$0.isLoopback && !linkLocalNetworks.contains($0) }
        return !reachable.isEmpty && reachable.allSatisfy(\.isIPv6)
    }

    private static func address(at pointer: UnsafeMutablePointer<sockaddr>?) -> IPAddress? {
        guard let pointer else { return nil }
        // The family says which structure the system has stored there.
        let raw = UnsafeRawPointer(pointer)
        switch Int32(pointer.pointee.sa_family) {
        case AF_INET: return .v4(UInt32(bigEndian: raw.loadUnaligned(as: sockaddr_in.self).sin_addr.s_addr))
        case AF_INET6:
            let six = raw.loadUnaligned(as: sockaddr_in6.self)
            return IPAddress(six.sin6_addr, scope: six.sin6_scope_id)
        default: return nil
        }
    }
}

extension IPAddress {
    /// False for an IPv4 address, also in its IPv4-mapped form.
    var isIPv6: Bool { if case .v6 = self { ipv4MappedCounterpart == nil } else { false } }
}
