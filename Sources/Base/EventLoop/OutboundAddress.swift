internal import CLinux
internal import Glibc
package import Primitives

extension IPAddress {
    /// The local address that a connection to `remote` would use; nil if there is no route. No packet is sent.
    package static func sourceAddress(towards remote: IPAddress) -> IPAddress? {
        let remote = SocketAddress.ip(remote, port: 25)
        let raw = socket(remote.family, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard raw >= 0 else { return nil }
        let descriptor = Descriptor(owning: raw)
        guard remote.withRaw({ connect(descriptor.raw, $0, $1) }) == 0 else { return nil }
        return SocketAddress(of: descriptor.raw, by: getsockname)?.address
    }

    /// Whether the address is not publicly routable: in a private, shared, loopback or link-local range (RFC 6890).
    package var isPrivate: Bool { IPAddress.privateRanges.contains { $0.contains(self) } }

    private static let privateRanges = [
        "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16", "::1/128",
        "fc00::/7", "fe80::/10",
    ].compactMap { AddressRange($0) }
}

extension IPAddress {
    /// Whether this machine certainly lacks the address.
    package var isNotAssignedLocally: Bool {
        let local = SocketAddress.ip(self, port: 0)
        guard let descriptor = try? Descriptor.makeStreamSocket(family: local.family, { ConnectionError.system($0) })
        else {
            return false
        }
        return local.withRaw { Glibc.bind(descriptor.raw, $0, $1) == 0 ? 0 : errno } == EADDRNOTAVAIL
    }
}
