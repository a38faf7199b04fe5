package import Primitives

extension Configuration {
    func checkTrustedProxies(_ section: ConfigurationSection) {
        if let open = trustedProxies.first(where: { $0.prefixLength == 0 }) {
            section.addWarning(
                "trustedProxies", "\(open) matches every address: any client could impersonate any other")
        }
    }

    /// The load balancers whose own address the sending API sees in place of their clients'.
    package var balancersHidingAPIClients: [AddressRange] {
        guard let listen = api.listen else { return [] }
        return smtp.listeners.flatMap(\.proxyProtocol).filter { balancer in
            (!listen.isLoopback || balancer.base.isLoopback) && !trustedProxies.contains { $0.covers(balancer) }
        }
    }

    /// A load balancer through which any HTTP client would appear to be in one of these networks.
    package func balancer(voiding networks: [String]) -> AddressRange? {
        let networks = networks.compactMap(AddressRange.init)
        return balancersHidingAPIClients.first { balancer in
            networks.contains { network in
                network.overlaps(balancer) && !trustedProxies.contains { $0.covers(network) }
            }
        }
    }

    func checkAPI(_ section: ConfigurationSection) {
        section.checkCertificatePair()
        if let listen = api.listen, !listen.isLoopback, api.certificateFile == nil {
            section.addWarning(
                "listen",
                "\(listen) is not a loopback address, so API keys are sent unencrypted: set "
                    + "certificateFile, unless a load balancer terminates TLS"
            )
        }
    }
}

extension ConfigurationSection {
    func checkCertificatePair() {
        for (key, other) in [("certificateFile", "privateKeyFile"), ("privateKeyFile", "certificateFile")]
        where value(key) == nil && value(other) != nil {
            addError(key, "missing: certificateFile and privateKeyFile must be set together")
        }
    }
}
