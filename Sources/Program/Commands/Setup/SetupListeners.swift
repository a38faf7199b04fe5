internal import Configuration
internal import EventLoop
internal import Primitives

/// The SMTP listeners, and who may use them. `listener` is a path, such as `smtp.listeners.0`.
extension SetupOptionApplier {
    var listenerPaths: [String] { file.itemPaths("smtp.listeners") }

    func address(ofListener listener: String) -> HostPort? {
        file.string("\(listener).address").flatMap(HostPort.init(text:))
    }

    /// The listeners that setup maintains: the first that needs no login, preferably one that other hosts can reach, and
    /// those that differ from it only in their port; and their counterparts on IPv6.
    var relayListenerPaths: [String] { primaryListenerPaths + primaryListenerPaths.compactMap(ipv6Counterpart(of:)) }

    var primaryListenerPaths: [String] {
        let counterparts = listenerPaths.compactMap(ipv6Counterpart(of:))
        let plain = listenerPaths.filter {
            file.string("\($0).authentication") != "required" && file.string("\($0).tls") != "implicit"
                && !counterparts.contains($0)
        }
        guard let first = plain.first(where: { address(ofListener: $0)?.isLoopback == false }) ?? plain.first else {
            return []
        }
        return plain.filter {
            copiedListenerSettings(of: $0, port: 0).sortedBytes
                == copiedListenerSettings(of: first, port: 0).sortedBytes
        }
    }

    func copiedListenerSettings(of listener: String?, host: String? = nil, port: UInt16) -> JSON {
        let host = host ?? listener.flatMap(address(ofListener:))?.host ?? "127.0.0.1"
        let others = listener.flatMap { file[$0] }?.entries.filter { $0.name != "address" } ?? []
        return .members([("address", .text(HostPort(host: host, port: port).description))] + others)
    }

    /// The networks that may relay, besides this machine.
    var relayNetworks: [String] {
        let own = SetupTemplate.loopbackNetworks + ["127.0.0.1", "127.0.0.1/32", "::1/128"]
        return file.strings("smtp.relayFrom").filter { !own.contains($0) }
    }

    var loadBalancerNetworks: [String] {
        listenerPaths.map { file.strings("\($0).proxyProtocol") }.first { !$0.isEmpty } ?? []
    }

    private static let relayOptions = ["relay-from", "add-relay-from"]

    private var servesOtherHosts: Bool { !relayNetworks.isEmpty || !loadBalancerNetworks.isEmpty }

    /// Replaces the lists that are not nil. The listeners leave loopback when the first other host needs them, on IPv4 and
    /// on IPv6 separately.
    mutating func applyAccess(relayFrom: [String]?, balancers: [String]?) throws {
        guard relayFrom != nil || balancers != nil else { return }
        let former = AddressFamilies(of: relayNetworks + loadBalancerNetworks)
        let isKeptOnLoopback =
            servesOtherHosts && relayListenerPaths.allSatisfy { address(ofListener: $0)?.isLoopback == true }
        let added = (relayFrom ?? []).filter { !relayNetworks.contains($0) }
        if let balancers { try setLoadBalancerNetworks(balancers) }
        if let relayFrom { try setRelayNetworks(relayFrom) }
        let new = AddressFamilies(of: relayNetworks + loadBalancerNetworks)
        // Logins, client certificates and reports by mail also come from other hosts.
        let mayClose =
            !file.has("feedback.domain")
            && relayListenerPaths.allSatisfy { Set(file.keys($0)).isSubset(of: ["address", "tls", "proxyProtocol"]) }
        if former.hasIPv6, !new.hasIPv6, mayClose { try closeRelayPortsOnIPv6() }
        if former.hasIPv4 && !new.hasIPv4 || former.hasIPv6 && !servesOtherHosts, mayClose {
            try changeListenerHost(from: "0.0.0.0", to: "127.0.0.1")
        }
        if !isKeptOnLoopback {
            if new.hasIPv4, !former.hasIPv4 { try changeListenerHost(from: "127.0.0.1", to: "0.0.0.0") }
            // Naming a known network again opens the ports too, in case the file has the network without them.
            let named = added + (balancers ?? []) + Self.relayOptions.flatMap(arguments.texts).flatMap(\.listItems)
            if new.hasIPv6, AddressFamilies(of: named).hasIPv6 { try openRelayPortsOnIPv6(isOnlyFamily: !new.hasIPv4) }
        }
        if let balancers { try adaptServices(toBalancers: balancers) }
        if servesOtherHosts, relayListenerPaths.allSatisfy({ address(ofListener: $0)?.isLoopback == true }) {
            operatorNotes.append(
                "other hosts cannot relay yet: in smtp.listeners, give a listener an address that they reach")
        }
    }

    private mutating func changeListenerHost(from former: String, to host: String) throws {
        for listener in relayListenerPaths {
            guard let address = address(ofListener: listener), address.host == former else { continue }
            try file.set("\(listener).address", to: "\(host):\(address.port)")
            // The result must be the same whether the certificate or the network came first.
            guard usesCopiedCertificate else { continue }
            if address.isLoopback { try offerSTARTTLS(on: [listener]) } else { try withdrawSTARTTLS(on: [listener]) }
        }
    }

    private mutating func setRelayNetworks(_ networks: [String]) throws {
        let (former, all) = (relayNetworks, file.strings("smtp.relayFrom"))
        try file.setStrings("smtp.relayFrom", to: all.filter { !former.contains($0) } + networks)
        let (removed, added) = (former.filter { !networks.contains($0) }, networks.filter { !all.contains($0) })
        if !removed.isEmpty {
            losses.append(
                "--relay-from replaces the list, so \(formatList(removed)) may no longer relay; --add-relay-from adds to it"
            )
        }
        if !added.isEmpty, loadBalancerNetworks.isEmpty {
            operatorNotes.append(
                "\(formatList(added)) may send without a login, as may anyone behind a NAT gateway or balancer there; "
                    + "name a balancer with --balancer")
        }
    }

    private mutating func setLoadBalancerNetworks(_ new: [String]) throws {
        let former = loadBalancerNetworks
        let balanced =
            former.isEmpty
            ? relayListenerPaths + submissionListenerPaths
            : listenerPaths.filter { file.strings("\($0).proxyProtocol") == former }
        for path in balanced.map({ "\($0).proxyProtocol" }) {
            if new.isEmpty { try file.remove(path) } else { try file.setStrings(path, to: new) }
        }
        if new.isEmpty {
            guard !former.isEmpty, hasGeneratedHealthSettings else { return }
            for comment in ExistingConfiguration.healthListenerComments { try file.removeComment(comment) }
            try file.remove("health")
        } else if let listen = file.string("health.listen") {
            guard HostPort(text: listen)?.isLoopback == true else { return }
            operatorNotes.append(
                "health.listen stays on \(listen); a balancer on another host needs an address that it reaches")
        } else {
            try file.setMembers("health", Self.healthSettings(onIPv6: false))
        }
    }

    static func healthSettings(onIPv6: Bool) -> JSON { ["listen": "\(wildcardHost(onIPv6: onIPv6)):7481"] }

    var hasGeneratedHealthSettings: Bool {
        [false, true].contains { file.has("health", Self.healthSettings(onIPv6: $0)) }
    }

    mutating func applyPorts() throws {
        for port in try ports("port") {
            if listenerPaths(on: port).isEmpty { try addListener(on: port) }
            if servesOtherHosts, listenerPaths(on: port).allSatisfy({ address(ofListener: $0)?.isLoopback == true }) {
                operatorNotes.append(
                    "port \(port) stays on loopback; for other hosts, change its address in smtp.listeners")
            }
        }
        for port in try ports("remove-port") {
            let found = listenerPaths(on: port)
            for listener in found.reversed() { try file.remove(listener) }
            if found.isEmpty {
                operatorNotes.append("no SMTP listener has port \(port)")
            } else if port == 2525 {
                operatorNotes.append(
                    "baton sendmail uses port 2525, unless /etc/baton-sendmail.conf names another server")
            }
        }
    }

    private mutating func addListener(on port: UInt16) throws {
        let model = primaryListenerPaths.first
        for listener in [model] + (model.flatMap(ipv6Counterpart(of:)).map { [$0] } ?? []) {
            try file.insert(copiedListenerSettings(of: listener, port: port), into: "smtp.listeners")
        }
        guard port == 465 || port == 587 else { return }
        let expected = port == 465 ? "implicit TLS" : "a required login"
        operatorNotes.append(
            "port \(port) is an ordinary relay port, without \(expected); for TLS and logins on port 587, "
                + "use --remove-port \(port) --add-services submission")
    }

    func listenerPaths(on port: UInt16) -> [String] { listenerPaths.filter { address(ofListener: $0)?.port == port } }

    private func ports(_ option: String) throws -> [UInt16] {
        try arguments.texts(option).flatMap(\.listItems).map { text in
            guard let port = UInt16(text), port > 0 else {
                throw UsageError("--\(option): expected a port from 1 to 65535, got \(text)")
            }
            return port
        }
    }
}
