internal import Configuration
internal import EventLoop
internal import Primitives
internal import Routing

/// The external setup that a configuration needs: a load balancer, open ports, and URLs to enter in other services.
struct DeploymentRequirements {
    let configuration: Configuration
    private let publicHostname: String

    init(_ path: String) throws {
        let reading = Configuration.load(path: path, readsNamedFiles: false)
        guard let loaded = reading.configuration else {
            throw CommandFailure("\(path): \(reading.errors.map(\.description).joined(separator: "; "))")
        }
        configuration = loaded
        publicHostname = try ConfigurationEditor(FileContent.readOrThrow(path)).publicHostname ?? "HOST"
    }

    func text(of topic: String) throws -> String {
        switch topic {
        case "haproxy": return try haproxyConfiguration()
        case "ports": return section("TCP ports to open", portLines)
        case "urls": return section("URLs", serviceURLLines)
        case "invitation":
            guard let invitation = try invitation() else {
                throw CommandFailure("an invitation needs cluster.peers and a secret that is text; see --hosts")
            }
            return invitation.base64Encoded + "\n"
        default: throw UsageError("--print: expected haproxy, ports, urls or invitation, got \(topic)")
        }
    }

    /// The ports and URLs that an earlier deployment did not have.
    func newPortsAndURLs(since former: DeploymentRequirements?) -> String {
        let known = former.map { $0.portLines + $0.serviceURLLines } ?? []
        return section("TCP ports to open", portLines.filter { !known.contains($0) })
            + section("URLs", serviceURLLines.filter { !known.contains($0) })
    }

    func invitation() throws -> Invitation? {
        let cluster = configuration.cluster
        guard !cluster.peers.isEmpty, let bytes = try cluster.readSecrets().first,
            let secret = String(validating: bytes, as: UTF8.self)
        else { return nil }
        let hosts = cluster.peers.map { ClusterPlan.removingDefaultPort($0.description) }
        return Invitation(hosts: hosts, secret: secret, cluster: cluster.name)
    }

    private var loadBalancedAddresses: [HostPort] {
        configuration.smtp.listeners.filter { !$0.proxyProtocol.isEmpty }.map(\.address)
    }
    private var exposedHTTPListeners: [(name: String, address: HostPort)] {
        configuration.httpListeners.filter { !$0.address.isLoopback && $0.name != "health" }
    }

    private var portLines: [String] {
        let clients = ["feedback": "the internet", "tracking": "the internet", "admin": "operators"]
        let smtp = configuration.smtp.listeners.filter { !$0.address.isLoopback }.map { ("smtp", $0.address) }
        var lines: [String] = []
        for (name, address) in smtp + exposedHTTPListeners.map({ ($0.name, $0.address) }) {
            let isBalanced = name == "smtp" ? loadBalancedAddresses.contains(address) : !loadBalancedAddresses.isEmpty
            let target = isBalanced ? "the balancer, and from there to the nodes" : "the nodes"
            lines.append(
                "\(address.port) (\(name)\(familySuffix(address))): from \(clients[name] ?? "applications") to \(target)"
            )
        }
        if let health = configuration.health.listen {
            lines.append(
                "\(health.port) (health\(familySuffix(health))): only from the balancer and monitoring to the nodes")
        }
        if let cluster = configuration.cluster.listen {
            lines.append("\(cluster.port) (cluster\(familySuffix(cluster))): between the nodes")
        }
        for upstream in configuration.upstreams {
            let targets = upstream.addresses.compactMap(HostPort.init(text:))
            for target in targets.isEmpty ? [HostPort(host: "the internet", port: upstream.port)] : targets
            where !target.isLoopback {
                lines.append("\(target.port) (delivery): from the nodes to \(target.host)")
            }
            if case .oauth = upstream.login?.secret { lines.append("443 (OAuth): from the nodes to \(upstream.name)") }
            if upstream.feedback?.form == .ses { lines.append("443 (feedback): from the nodes to Amazon SNS") }
        }
        return lines
    }

    /// Firewalls often have separate rules for IPv6.
    private func familySuffix(_ address: HostPort) -> String {
        guard IPAddress(address.host)?.isIPv6 == true else { return "" }
        let acceptsBoth = address.isUnspecified && configuration.httpListeners.contains { $0.address == address }
        return acceptsBoth ? ", IPv4 and IPv6" : ", IPv6"
    }

    private var serviceURLLines: [String] {
        func url(_ listen: HostPort?, _ certificate: String?, login: String = "") -> String? {
            guard let listen else { return nil }
            let address = listen.isLoopback ? listen : HostPort(host: publicHostname, port: listen.port)
            return "http\(certificate == nil ? "" : "s")://\(login)\(address)"
        }
        let (feedback, api, admin) = (configuration.feedback, configuration.api, configuration.admin)
        var lines = configuration.upstreams.filter { $0.feedback != nil }.map { upstream in
            let login = upstream.feedback?.form == .postmark ? "USER:PASSWORD@" : ""
            return url(feedback.listen, feedback.certificateFile, login: login).map {
                "webhook to enter at \(upstream.name): \($0)/feedback/\(upstream.name)"
            }
        }
        let token = admin.tokenFile.map { " (the token is in \($0))" } ?? ""
        lines.append(url(api.listen, api.certificateFile).map { "sending API: \($0)" })
        lines.append(configuration.tracking.url.map { "tracking links: \($0)" })
        lines.append(url(admin.listen, admin.certificateFile).map { "dashboard: \($0)\(token)" })
        return lines.compactMap(\.self)
    }

    private func section(_ title: String, _ lines: [String]) -> String {
        lines.isEmpty ? "" : "\(title):\n" + lines.map { "    \(printable($0))\n" }.joined()
    }

    private func haproxyConfiguration() throws -> String {
        let hosts = configuration.cluster.peers.map(\.host)
        guard let health = configuration.health.listen, !loadBalancedAddresses.isEmpty, !hosts.isEmpty else {
            throw CommandFailure(
                "HAProxy needs cluster.peers, health.listen and a listener with proxyProtocol; see --hosts and --balancer"
            )
        }
        // A port may have a listener for each address family.
        var smtp: [HAProxyFile.Listener] = []
        for address in loadBalancedAddresses where !smtp.contains(where: { $0.port == address.port }) {
            smtp.append(HAProxyFile.Listener(name: "smtp", port: address.port))
        }
        let http = exposedHTTPListeners.map { HAProxyFile.Listener(name: $0.name, port: $0.address.port) }
        return HAProxyFile(
            hosts: hosts, healthPort: health.port, listeners: smtp + http,
            trackingUsesTLS: configuration.tracking.certificateFile != nil,
            acceptsIPv6: hasIPv6Network && MachineAddresses.supportsIPv6
        ).text
    }

    /// Whether a balancer, or another host that may relay, has an IPv6 address.
    private var hasIPv6Network: Bool {
        let networks = configuration.smtp.listeners.flatMap(\.proxyProtocol) + configuration.smtp.relayFrom
        return networks.contains { $0.base.isIPv6 && !$0.base.isLoopback }
    }
}

extension Configuration {
    /// The configured HTTP listeners, by the keys of their sections.
    var httpListeners: [(name: String, address: HostPort)] {
        [
            ("api", api.listen), ("tracking", tracking.listen), ("feedback", feedback.listen), ("admin", admin.listen),
            ("health", health.listen),
        ].compactMap { name, listen in listen.map { (name, $0) } }
    }
}
