internal import Primitives

/// A host (name or address literal without brackets) and a port, from `host:port` or `[address]:port`.
package struct HostPort: Hashable, Sendable, CustomStringConvertible {
    package var host: String
    package var port: UInt16

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Returns nil for malformed text. Port 0 is accepted, and lets the system choose a port.
    package init?(text: String) {
        guard let colon = text.lastIndex(of: ":") else { return nil }
        let port = text[text.index(after: colon)...]
        guard !port.isEmpty, port.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let number = UInt16(port) else {
            return nil
        }
        var host = text[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") {
            host = host.dropFirst().dropLast()
            guard case .v6? = IPAddress(String(host)) else { return nil }
        } else if host.contains(":") || host.contains("[") {
            return nil
        }
        guard !host.isEmpty, host.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f && $0 != 0x2f }) else { return nil }
        self.host = String(host)
        self.port = number
    }

    package var isNumeric: Bool { IPAddress(host) != nil }
    /// Whether the host is `0.0.0.0` or `::`, which stand for every address of the machine.
    package var isUnspecified: Bool { IPAddress(host)?.isUnspecified == true }
    /// Whether listeners on these two addresses would compete for the same port.
    package func conflicts(with other: HostPort) -> Bool {
        let isSameFamily = host.contains(":") == other.host.contains(":")
        return port == other.port && (host == other.host || isSameFamily && (isUnspecified || other.isUnspecified))
    }

    package var isLoopback: Bool { host == "localhost" || IPAddress(host)?.isLoopback == true }
    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }
}
