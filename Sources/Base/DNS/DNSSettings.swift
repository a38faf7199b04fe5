package import EventLoop

/// The name servers and the DNSSEC trust anchor of a `DNSResolver`.
package struct DNSSettings: Hashable, Sendable {
    /// The root zone's keys, as installed by Debian's `dns-root-data` package.
    package static let rootAnchorFile = "/usr/share/dns/root.key"

    /// The recursive name servers to query. If empty, those of `/etc/resolv.conf` are used.
    package var servers: [SocketAddress] = []
    /// A file of DS or DNSKEY records in zone-file format. Nil disables DNSSEC validation, so no response counts as
    /// secure.
    package var trustAnchorFile: String?

    package init(servers: [SocketAddress] = [], trustAnchorFile: String? = nil) {
        self.servers = servers
        self.trustAnchorFile = trustAnchorFile
    }
}

/// Settings that libunbound rejects, described for the operator.
package struct DNSSettingsError: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String
}
