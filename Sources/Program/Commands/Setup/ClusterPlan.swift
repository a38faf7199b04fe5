internal import Configuration
internal import EventLoop
internal import Primitives

/// The hosts of a cluster, and which of them this one is.
struct ClusterPlan {
    static let defaultPort: UInt16 = 7400

    /// The cluster's hosts by name or address. An entry includes a port only if the port is not the default.
    var hosts: [String] = []
    /// Nil for a standalone node.
    var ownHost: String?

    /// Makes the node a member. One that is a member already keeps its name, addresses and secrets.
    func write(to file: inout ConfigurationEditor, directory: String) throws {
        guard let ownHost else { return }
        let former = ClusterPlan(file)
        if former.ownHost == nil {
            try file.set("node.name", to: Self.nodeName(ownHost))
            let wildcard = MachineAddresses.hasOnlyIPv6(Self.host(of: ownHost)) ? "::" : "0.0.0.0"
            let listen = HostPort(host: wildcard, port: HostPort(text: ownHost)?.port ?? Self.defaultPort)
            try file.set("cluster.listen", to: listen.description)
            try file.set("cluster.advertise", to: Self.addressWithPort(ownHost))
        }
        if hosts != former.hosts { try file.setStrings("cluster.peers", to: hosts.map(Self.addressWithPort)) }
        if former.ownHost == nil, !file.has("cluster.secretFiles") {
            try file.set("cluster.secretFiles", to: [directory + "/cluster.secret"])
        }
    }

    static func addressWithPort(_ host: String) -> String {
        (HostPort(text: host) ?? HostPort(host: host, port: defaultPort)).description
    }

    /// Converts a peer's address to an entry of `hosts` by removing the default port. An IPv6 address gets its usual spelling.
    static func removingDefaultPort(_ address: String) -> String {
        var entry =
            HostPort(text: address) ?? HostPort(text: "\(address):\(defaultPort)")
            ?? HostPort(host: address, port: defaultPort)
        if let literal = IPAddress(entry.host), literal.isIPv6 { entry.host = literal.description }
        return entry.port == defaultPort ? entry.host : entry.description
    }

    /// `HOST` of `HOST:PORT`.
    static func host(of address: String) -> String { HostPort(text: address)?.host ?? address }

    /// The node's name: the first label of a host name, or the whole of an address.
    static func nodeName(_ entry: String) -> String {
        let host = host(of: entry)
        let isAddress = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
        return isAddress
            ? "node-" + host.map { $0.isLetter || $0.isNumber ? String($0) : "-" }.joined()
            : String(host.prefix { $0 != "." })
    }
}

extension ClusterPlan {
    init(_ file: ConfigurationEditor) {
        hosts = file.strings("cluster.peers").map(Self.removingDefaultPort)
        ownHost = (file.string("cluster.advertise") ?? file.string("cluster.listen")).map(Self.removingDefaultPort)
    }
}
