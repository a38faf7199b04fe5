import DNS
import EventLoop
import Glibc
internal import Primitives
import Routing

/// Reads the settings for direct delivery: the `dns` section, and the keys of upstreams of type `mx`.
extension Configuration {
    /// The number of name servers is limited, because they are queried one after another.
    private static let maximumNameServers = 8

    mutating func readNameServers(_ section: ConfigurationSection) {
        let expectation = "a name server such as \"10.0.0.53\" or \"127.0.0.1:5353\""
        let servers = section.strings("servers", expectation) ?? []
        if servers.count > Configuration.maximumNameServers {
            section.addError(
                "servers", "expected at most \(Configuration.maximumNameServers) name servers, got \(servers.count)")
        }
        for item in servers {
            if let address = SocketAddress(item.text) ?? IPAddress(item.text).map({ .ip($0, port: 53) }),
                address.address != nil
            {
                dns.settings.servers.append(address)
            } else {
                section.report.addError(item.path, item.value.position, "expected \(expectation), got \"\(item.text)\"")
            }
        }
    }

    mutating func readTrustAnchor(_ section: ConfigurationSection, _ directory: String) {
        let expectation = "a file such as \"\(DNSSettings.rootAnchorFile)\", or \"off\""
        guard let anchors = section.string("trustAnchorFile", expectation), anchors != "off" else { return }
        dns.settings.trustAnchorFile = resolve(anchors, directory)
        dns.isValidationDemanded = true
    }

    mutating func useDefaultTrustAnchor(_ file: ConfigurationSection) {
        guard file.value("dns")?.member("trustAnchorFile") == nil else { return }
        if access(DNSSettings.rootAnchorFile, R_OK) == 0 {
            dns.settings.trustAnchorFile = DNSSettings.rootAnchorFile
        } else if let index = upstreams.firstIndex(where: { $0.kind == .mx }) {
            file.report.addWarning(
                "upstreams[\(index)].type", file.position,
                "DNSSEC and DANE are unavailable without \(DNSSettings.rootAnchorFile): "
                    + "install dns-root-data, or set dns.trustAnchorFile"
            )
        }
    }

    func readDirectDelivery(_ section: ConfigurationSection, into upstream: inout Upstream) {
        guard upstream.kind == .mx else {
            for key in ["port", "maximumConnectionsPerDomain", "blocklists"] where section.value(key) != nil {
                section.addError(key, "valid only with type: \"mx\"")
            }
            return
        }
        // Settings such as a login or a pinned key describe one server, but an `mx` upstream connects to many.
        let keys = ["address", "implicitTls", "serverName", "publicKeyPins", "account", "feedback"]
        for key in keys + Configuration.upstreamLoginKeys where section.value(key) != nil {
            section.addError(key, "not valid with type: \"mx\", which delivers to each recipient domain's MX hosts")
        }
        upstream.port = section.integer("port", in: 1...65535).map { UInt16($0) } ?? upstream.port
        upstream.maximumConnections = 200
        upstream.maximumConnectionsPerDomain =
            section.integer("maximumConnectionsPerDomain", in: 1...1000)
        upstream.hasOwnMessageLimit = section.value("maximumMessagesPerConnection") != nil
        upstream.blocklists = section.values("blocklists", "a DNS zone such as \"zen.spamhaus.org\"") {
            isDomainName($0) && $0.contains(bytes: ".") ? $0 : nil
        }
    }
}
