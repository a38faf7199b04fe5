internal import HTTP
internal import Authentication
internal import Primitives
import Routing

/// SMTP AUTH at listeners and at upstreams. Both need TLS unless `authenticationWithoutTls` is set.
extension Configuration {
    static let listenerLoginKeys = ["authentication", "authenticationWithoutTls", "channelBinding"]
    static let upstreamLoginKeys = ["user", "authenticationWithoutTls"] + secretSettingNames
    static let secretSettingNames = ["passwordFile", "tokenFile", "oauth"]

    func readAuthentication(_ entry: ConfigurationSection, into listener: inout Listener) {
        listener.authentication =
            entry.choice("authentication", of: Listener.Authentication.allCases) ?? listener.authentication
        listener.authenticationWithoutTLS =
            entry.boolean("authenticationWithoutTls") ?? listener.authenticationWithoutTLS
        listener.channelBinding = entry.boolean("channelBinding") ?? listener.channelBinding
        guard listener.authentication != .off else { return }
        if listener.authenticationWithoutTLS {
            entry.addWarning(
                "authenticationWithoutTls", "enabled: anyone on the network path can read client passwords")
        } else if listener.tls == .off {
            entry.addError(
                "authentication",
                "needs TLS, or passwords are sent unencrypted: set tls: \"required\", or "
                    + "authenticationWithoutTls: true on a trusted network, such as behind a load balancer that "
                    + "terminates TLS")
        }
    }

    func checkUsersFile(_ section: ConfigurationSection) {
        if smtp.usersFile != nil, smtp.listeners.allSatisfy({ $0.authentication == .off }) {
            section.addWarning(
                "usersFile", "has no effect: no listener has authentication: \"optional\" or \"required\"")
        }
    }

    func readLogin(_ section: ConfigurationSection, into upstream: inout Upstream, _ directory: String) {
        let secret = readLoginSecret(section, directory)
        let given = Configuration.secretSettingNames.filter { section.value($0) != nil }
        guard let user = section.string("user", "the user name to log in with") else {
            if section.value("user") == nil, let key = given.first {
                section.addError("user", "missing: \(key) needs a user name to log in with")
            }
            return
        }
        if given.isEmpty {
            section.addError(
                "passwordFile", "missing: expected a file with the password of \"\(user)\" in its first line")
        }
        upstream.login = secret.map { UpstreamLogin(user: user, secret: $0) }
        if section.value("tls") == nil { upstream.tls = .verify }
        upstream.login?.isAllowedWithoutTLS = section.boolean("authenticationWithoutTls") ?? false
        guard upstream.tls == .off || upstream.tls == .opportunistic, !upstream.implicitTLS else { return }
        if upstream.login?.isAllowedWithoutTLS == true {
            section.addWarning("authenticationWithoutTls", "enabled: anyone on the network path can read the password")
        } else {
            section.addError(
                "tls",
                "\"\(upstream.tls.rawValue)\" may send the password unencrypted: use \"verify\" (the default "
                    + "with user) or \"required\", or set authenticationWithoutTls: true")
        }
    }

    func readLoginSecret(_ section: ConfigurationSection, _ directory: String) -> UpstreamLogin.Secret? {
        let given = Configuration.secretSettingNames.filter { section.value($0) != nil }
        if given.count > 1 { section.addError(given[1], "conflicts with \(given[0]): set only one of them") }
        return section.string("passwordFile").map { .password(file: resolve($0, directory)) }
            ?? section.string("tokenFile").map { .token(file: resolve($0, directory)) }
            ?? readOAuth(section, directory).map { .oauth($0) }
    }

    private func readOAuth(_ upstream: ConfigurationSection, _ directory: String) -> UpstreamLogin.OAuthClient? {
        let keys = ["tokenUrl", "clientId", "clientSecretFile", "refreshTokenFile", "scope", "caFile"]
        guard let section = upstream.section("oauth", keys: keys) else { return nil }
        func required(_ key: String, _ expectation: String) -> String? {
            section.require(key, expectation)
            return section.string(key, expectation)
        }
        let url = required("tokenUrl", "the token endpoint, such as \"https://oauth2.googleapis.com/token\"")
        let id = required("clientId", "the application's client ID")
        let file = required("clientSecretFile", "a file with the client secret in its first line")
        if let url, !Configuration.isSecureTokenURL(url) {
            // The error does not quote the URL, because it may contain a password.
            section.addError(
                "tokenUrl",
                "expected an https:// URL without spaces or a user name; http:// is allowed only for a loopback address"
            )
        }
        guard let url, let id, let file else { return nil }
        var client = UpstreamLogin.OAuthClient(tokenURL: url, id: id, secretFile: resolve(file, directory))
        client.refreshTokenFile = section.string("refreshTokenFile").map { resolve($0, directory) }
        client.scope = section.string("scope", "scopes separated by spaces")
        client.caFile = section.string("caFile").map { resolve($0, directory) }
        return client
    }

    /// The request carries the client secret, so it needs TLS (RFC 6749 §3.2).
    private static func isSecureTokenURL(_ url: String) -> Bool {
        guard let parsed = WebURL(url), !parsed.hasCredentials, !parsed.isAmbiguous else { return false }
        return parsed.isHTTPS || parsed.host == "localhost" || parsed.address?.isLoopback == true
    }
}
