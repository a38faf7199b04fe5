internal import Authentication
import Routing

/// Logins both ways: of clients here, and of Baton at upstreams. Under TLS alone, unless the file says otherwise by name.
extension Configuration {
    static let listenerLoginKeys = ["authentication", "authenticationWithoutTls"]
    static let upstreamLoginKeys = ["user", "passwordFile", "tokenFile", "authenticationWithoutTls"]

    func readAuthentication(_ entry: ConfigurationSection, into listener: inout Listener) {
        listener.authentication =
            entry.choice("authentication", of: Listener.Authentication.allCases) ?? listener.authentication
        listener.authenticationWithoutTLS =
            entry.boolean("authenticationWithoutTls") ?? listener.authenticationWithoutTLS
        guard listener.authentication != .off else { return }
        if listener.authenticationWithoutTLS {
            entry.warning("authenticationWithoutTls", "enabled: anyone on the network path can read client passwords")
        } else if listener.tls == .off {
            entry.error(
                "authentication",
                "needs TLS, or passwords are sent unencrypted: set tls: \"required\", or "
                    + "authenticationWithoutTls: true on a trusted network, such as behind a load balancer that "
                    + "terminates TLS")
        }
    }

    func checkUsersFile(_ section: ConfigurationSection) {
        let asks = smtp.listeners.contains { $0.authentication != .off }
        if asks, smtp.usersFile == nil, section.value("usersFile") == nil {
            section.error(
                "usersFile",
                "missing: a listener with authentication needs a users file; "
                    + "create an entry with: baton user hash NAME")
        } else if !asks, smtp.usersFile != nil {
            section.warning("usersFile", "has no effect: no listener has authentication: \"optional\" or \"required\"")
        }
    }

    func readLogin(_ section: ConfigurationSection, into upstream: inout Upstream, _ directory: String) {
        let password = section.string("passwordFile").map { resolve($0, directory) }
        let token = section.string("tokenFile").map { resolve($0, directory) }
        guard let user = section.string("user", "the user name to log in with") else {
            if section.value("user") == nil,
                let file = ["passwordFile", "tokenFile"].first(where: { section.value($0) != nil })
            {
                section.error("user", "missing: \(file) needs a user name to log in with")
            }
            return
        }
        switch (password, token) {
        case (.some, .some):
            section.error("tokenFile", "conflicts with passwordFile: set only one of them")
        case (let file?, nil): upstream.login = UpstreamLogin(user: user, secret: .password(file: file))
        case (nil, let file?): upstream.login = UpstreamLogin(user: user, secret: .token(file: file))
        case (nil, nil):
            guard section.value("passwordFile") == nil, section.value("tokenFile") == nil else { return }
            section.error("passwordFile", "missing: expected a file with the password of \"\(user)\" in its first line")
        }
        if section.value("tls") == nil { upstream.tls = .verify }
        upstream.login?.isAllowedWithoutTLS = section.boolean("authenticationWithoutTls") ?? false
        guard upstream.tls == .off || upstream.tls == .opportunistic, !upstream.implicitTLS else { return }
        if upstream.login?.isAllowedWithoutTLS == true {
            section.warning("authenticationWithoutTls", "enabled: anyone on the network path can read the password")
        } else {
            section.error(
                "tls",
                "\"\(upstream.tls.rawValue)\" may send the password unencrypted: use \"verify\" (the default "
                    + "with user) or \"required\", or set authenticationWithoutTls: true")
        }
    }
}
