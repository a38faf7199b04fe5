internal import CLinux
internal import Glibc
package import Primitives

extension IPAddress {
    /// Reads `192.0.2.1`, `2001:db8::1`, `fe80::1%eth0`.
    package init?(_ text: String) {
        self.init(withoutInterface: text)
        guard let percent = text.firstIndex(of: "%") else { return }
        let interface = String(text[text.index(after: percent)...])
        let scope = UInt32(interface) ?? if_nametoindex(interface)
        guard scope != 0, case .v6(let high, let low, _) = self else { return nil }
        self = .v6(high: high, low: low, scope: scope)
    }
}

package enum SocketAddress: Hashable, Sendable, CustomStringConvertible {
    case ip(IPAddress, port: UInt16)
    /// The socket's path; empty for the unnamed end of a connection.
    case unix(String)

    /// Parses `127.0.0.1:25`, `[::1]:25` or `/path`. For host names, use `Resolver`.
    package init?(_ text: String) {
        if text.hasPrefix("/") {
            guard text.utf8.count < SocketAddress.maximumUnixPathBytes else { return nil }
            self = .unix(text)
            return
        }
        guard let (host, port) = SocketAddress.splitHostPort(text), let address = IPAddress(host) else { return nil }
        // Require brackets around an IPv6 address, because `::1:25` is ambiguous.
        if case .v6 = address, !text.hasPrefix("[") { return nil }
        self = .ip(address, port: port)
    }

    /// `name:25` → (`name`, 25); `[::1]:25` → (`::1`, 25).
    package static func splitHostPort(_ text: String) -> (host: String, port: UInt16)? {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            return nil
        }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        return host.isEmpty ? nil : (String(host), port)
    }

    /// The longest path that fits `sockaddr_un`, with its final zero.
    static let maximumUnixPathBytes = 108

    package var address: IPAddress? {
        if case .ip(let address, _) = self { address } else { nil }
    }

    package var port: UInt16? {
        if case .ip(_, let port) = self { port } else { nil }
    }

    /// The address without its port; for a Unix socket its name, or `local` if it has none.
    package var host: String {
        switch self {
        case .ip(let address, _): address.description
        case .unix(let path): path.isEmpty ? "local" : path
        }
    }

    package var description: String {
        switch self {
        case .ip(let address, let port):
            if case .v6 = address { "[\(address)]:\(port)" } else { "\(address):\(port)" }
        case .unix(let path): path.isEmpty ? "unix" : path
        }
    }
}

extension SocketAddress {
    package var family: Int32 {
        switch self {
        case .ip(.v4, _): AF_INET
        case .ip(.v6, _): AF_INET6
        case .unix: AF_UNIX
        }
    }

    /// Calls `connect(2)` with this address. Like `bind`, it returns 0, or -1 with `errno` set.
    package func connect(_ descriptor: Int32) -> Int32 { withRaw { Glibc.connect(descriptor, $0, $1) } }
    package func bind(_ descriptor: Int32) -> Int32 { withRaw { Glibc.bind(descriptor, $0, $1) } }

    /// The local address of a socket.
    package init?(of descriptor: Int32) { self.init(of: descriptor, by: { getsockname($0, $1, $2) }) }

    func withRaw<Result>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result {
        var storage = sockaddr_storage()
        return withUnsafeMutableBytes(of: &storage) { bytes in
            let length: Int
            switch self {
            case .ip(.v4(let bits), let port):
                let raw = sockaddr_in(
                    sin_family: sa_family_t(AF_INET), sin_port: port.bigEndian,
                    sin_addr: in_addr(s_addr: bits.bigEndian), sin_zero: (0, 0, 0, 0, 0, 0, 0, 0))
                bytes.storeBytes(of: raw, as: sockaddr_in.self)
                length = MemoryLayout<sockaddr_in>.size
            case .ip(let address, let port):
                var scope: UInt32 = 0
                if case .v6(_, _, let interface) = address { scope = interface }
                let raw = sockaddr_in6(
                    sin6_family: sa_family_t(AF_INET6), sin6_port: port.bigEndian, sin6_flowinfo: 0,
                    sin6_addr: address.in6Address, sin6_scope_id: scope)
                bytes.storeBytes(of: raw, as: sockaddr_in6.self)
                length = MemoryLayout<sockaddr_in6>.size
            case .unix(let path):
                bytes.storeBytes(of: sa_family_t(AF_UNIX), as: sa_family_t.self)
                let name = Array(path.utf8.prefix(SocketAddress.maximumUnixPathBytes - 1))
                UnsafeMutableRawBufferPointer(rebasing: bytes[2...]).copyBytes(from: name)
                length = 2 + name.count + 1
            }
            let raw = UnsafeRawPointer(bytes.baseAddress.unsafelyUnwrapped).assumingMemoryBound(to: sockaddr.self)
            return body(raw, socklen_t(length))
        }
    }

    /// Converts a `sockaddr_storage`; nil for an unsupported address family.
    init?(_ storage: sockaddr_storage, length: socklen_t) {
        let read = withUnsafeBytes(of: storage) { bytes -> SocketAddress? in
            switch Int32(storage.ss_family) {
            case AF_INET:
                let raw = bytes.loadUnaligned(as: sockaddr_in.self)
                return .ip(.v4(UInt32(bigEndian: raw.sin_addr.s_addr)), port: UInt16(bigEndian: raw.sin_port))
            case AF_INET6:
                let raw = bytes.loadUnaligned(as: sockaddr_in6.self)
                let address = IPAddress(raw.sin6_addr, scope: raw.sin6_scope_id)
                return .ip(address, port: UInt16(bigEndian: raw.sin6_port))
            case AF_UNIX:
                let name = bytes[2..<max(2, min(Int(length), bytes.count))].prefix { $0 != 0 }
                return .unix(String(decoding: name, as: UTF8.self))
            default:
                return nil
            }
        }
        guard let read else { return nil }
        self = read
    }

    /// The addresses of a host, in the system's order of preference. This blocks without a time limit, unlike
    /// `Resolver`.
    package static func lookUp(_ host: String, port: UInt16?) throws(ResolveError) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var list: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, port?.description, &hints, &list)
        guard code == 0 else { throw .failed(host: host, reason: String(cString: gai_strerror(code))) }
        defer { freeaddrinfo(list) }
        return sequence(first: list, next: { $0?.pointee.ai_next }).compactMap { entry in
            guard let entry = entry?.pointee else { return nil }
            var storage = sockaddr_storage()
            memcpy(&storage, entry.ai_addr, min(Int(entry.ai_addrlen), MemoryLayout<sockaddr_storage>.size))
            return SocketAddress(storage, length: entry.ai_addrlen)
        }
    }

    /// The address that `getsockname` or `getpeername` returns for a socket.
    init?(
        of descriptor: Int32, by ask: (Int32, UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<socklen_t>) -> Int32
    ) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let result = withUnsafeMutablePointer(to: &storage) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { ask(descriptor, $0, &length) }
        }
        guard result == 0 else { return nil }
        self.init(storage, length: length)
    }
}
