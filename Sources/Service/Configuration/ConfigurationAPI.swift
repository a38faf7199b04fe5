import Primitives

extension Configuration {
    func checkTrustedProxies(_ section: ConfigurationSection) {
        if let open = trustedProxies.first(where: { $0.prefixLength == 0 }) {
            section.addWarning(
                "trustedProxies", "\(open) matches every address: any client could impersonate any other")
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
