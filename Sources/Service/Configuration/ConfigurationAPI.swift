import Primitives

extension Configuration {
    /// Reads the `http` section, which applies to every HTTP listener.
    mutating func readHTTP(_ file: ConfigurationSection) {
        guard let section = file.section("http", keys: ["trustedProxies"]) else { return }
        trustedProxies = section.ranges("trustedProxies", "a proxy's address or network such as \"10.0.0.9/32\"")
        if let open = trustedProxies.first(where: { $0.prefixLength == 0 }) {
            section.warning("trustedProxies", "\(open) matches every address: any client could impersonate any other")
        }
    }

    /// Reads the `api` section: the listener of the HTTP sending API.
    mutating func readAPI(_ file: ConfigurationSection, _ directory: String) {
        guard let section = file.section("api", keys: ["listen", "certificateFile", "privateKeyFile"]) else { return }
        api.listen = section.hostPort("listen")
        api.certificateFile = section.string("certificateFile").map { resolve($0, directory) }
        api.privateKeyFile = section.string("privateKeyFile").map { resolve($0, directory) }
        section.checkCertificatePair()
        if section.value("listen") == nil {
            section.error("listen", "missing: expected an address such as \"0.0.0.0:8025\"")
        }
        if let listen = api.listen, !listen.isLoopback, api.certificateFile == nil {
            section.warning(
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
            error(key, "missing: certificateFile and privateKeyFile must be set together")
        }
    }
}
