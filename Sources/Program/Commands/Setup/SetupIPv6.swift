internal import Configuration
internal import EventLoop
internal import Primitives

/// The address families among the networks of other hosts.
struct AddressFamilies {
    let hasIPv4: Bool
    let hasIPv6: Bool

    /// Ignores text that is no address or network, such as a host name.
    init(of networks: [String]) {
        let bases = networks.compactMap { AddressRange($0)?.base }
        hasIPv4 = bases.contains { !$0.isIPv6 }
        hasIPv6 = bases.contains { $0.isIPv6 }
    }
}

/// Listening on IPv6. An HTTP listener on `[::]` accepts both families, but an SMTP listener only IPv6, so it needs a counterpart.
///
/// Setup opens IPv6 only for a reason, because a firewall may cover only IPv4.
extension SetupOptionApplier {
    static func wildcardHost(onIPv6: Bool) -> String { onIPv6 ? "[::]" : "0.0.0.0" }

    private var isClusterOnIPv6: Bool {
        file.string("cluster.listen").flatMap(HostPort.init(text:)).flatMap { IPAddress($0.host) }?.isIPv6 == true
    }

    /// Whether a service that is added listens on IPv6 too.
    var offersServicesOnIPv6: Bool {
        let hasReason =
            isClusterOnIPv6 || AddressFamilies(of: relayNetworks + loadBalancerNetworks).hasIPv6
            || MachineAddresses.hasOnlyIPv6
        return hasReason && MachineAddresses.supportsIPv6
    }

    /// The listener on `[::]` with the same port and settings. `tls` may differ, because setup offers no STARTTLS on loopback.
    func ipv6Counterpart(of listener: String) -> String? {
        guard let own = address(ofListener: listener), ["127.0.0.1", "0.0.0.0"].contains(own.host) else { return nil }
        func settings(_ path: String) -> [UInt8] {
            let ignored = own.isLoopback && file.string("\(path).tls") != "implicit" ? ["address", "tls"] : ["address"]
            return JSON.members(file[path]?.entries.filter { !ignored.contains($0.name) } ?? []).sortedBytes
        }
        return listenerPaths(on: own.port).first {
            address(ofListener: $0)?.host == "::" && settings($0) == settings(listener)
        }
    }

    /// Does nothing if the operator has chosen the listener's address, or has another listener on that port for IPv6.
    mutating func addIPv6Counterpart(of listener: String) throws {
        guard let own = address(ofListener: listener), ["127.0.0.1", "0.0.0.0"].contains(own.host),
            !listenerPaths(on: own.port).contains(where: { address(ofListener: $0)?.host.contains(bytes: ":") == true })
        else { return }
        try file.insert(copiedListenerSettings(of: listener, host: "::", port: own.port), into: "smtp.listeners")
        if own.isLoopback, usesCopiedCertificate { try offerSTARTTLS(on: listenerPaths.suffix(1)) }
    }

    /// - Parameter isOnlyFamily: Whether no other host uses IPv4.
    mutating func openRelayPortsOnIPv6(isOnlyFamily: Bool) throws {
        guard MachineAddresses.supportsIPv6 else {
            let text = "this host has no IPv6, so IPv6 addresses cannot connect to it"
            if isOnlyFamily { throw CommandFailure("nothing was changed: \(text); give their IPv4 addresses") }
            return operatorNotes.append(text)
        }
        for listener in primaryListenerPaths { try addIPv6Counterpart(of: listener) }
        let hosts = listenerPaths.compactMap(address(ofListener:)).filter { !$0.isLoopback }.map(\.host)
        if !AddressFamilies(of: hosts).hasIPv6 {
            operatorNotes.append("IPv6 clients cannot connect yet: in smtp.listeners, add an address that they reach")
        }
    }

    mutating func closeRelayPortsOnIPv6() throws {
        let counterparts = primaryListenerPaths.compactMap(ipv6Counterpart(of:))
        for listener in listenerPaths.reversed() where counterparts.contains(listener) { try file.remove(listener) }
    }

    /// Lets a balancer that uses IPv6 reach the health checks and the services.
    mutating func adaptServices(toBalancers balancers: [String]) throws {
        guard !balancers.isEmpty else { return }
        let families = AddressFamilies(of: balancers)
        let hosts = AddressFamilies(of: ClusterPlan(file).hosts.map(ClusterPlan.host(of:)))
        if hosts.hasIPv6 && !families.hasIPv6 || hosts.hasIPv4 && !families.hasIPv4 {
            let family = families.hasIPv6 ? "IPv4" : "IPv6"
            warnings.append("the balancer reaches the hosts over \(family), so add its \(family) address to --balancer")
        }
        guard families.hasIPv6, MachineAddresses.supportsIPv6 else { return }
        if hasGeneratedHealthSettings { try file.setMembers("health", Self.healthSettings(onIPv6: true)) }
        try extendServicesToIPv6()
    }
}
