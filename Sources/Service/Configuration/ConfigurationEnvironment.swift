internal import Authentication
internal import Glibc
internal import Platform
internal import Primitives

extension Configuration {
    /// The placeholder for the configuration file's path when `BATON_…` variables configure the node.
    package static let environmentPlaceholderPath = "(environment)"

    package static var isDefinedByEnvironment: Bool {
        ["BATON_UPSTREAM", "BATON_UPSTREAM_FILE"].contains { ProcessEnvironment.value($0) != nil }
    }

    /// The data directory in which commands look for the admin socket, unless an option selects a node.
    package static var defaultDataDirectory: String {
        EnvironmentSettings().dataDirectory ?? Configuration().node.dataDirectory
    }

    static func loadEnvironment() -> LoadResult {
        func withoutNulls(_ value: JSON) -> JSON {
            switch value {
            case .null: .absent
            case .list(let items): .list(items.map(withoutNulls))
            case .members(let members): .members(members.map { ($0, withoutNulls($1)) })
            default: value
            }
        }
        let settings = EnvironmentSettings()
        let user = settings.user()
        let text = withoutNulls(settings.document(hasUser: user != nil)).bytes
        var reading = addingReferencedFiles(to: read(text), text, directory: "")
        if let user { reading.configuration?.smtp.users[user.name] = user }
        // If a variable is unreadable, drop the parser's errors, which would report it again as a missing setting.
        reading.errors =
            settings.report.errors.isEmpty ? reading.errors.map(settings.withVariableName) : settings.report.errors
        reading.warnings =
            settings.misspelledVariableWarnings + settings.report.warnings
            + reading.warnings.map(settings.withVariableName)
        reading.upgradeNotes = reading.upgradeNotes.map(settings.withVariableName)
        if !reading.errors.isEmpty { reading.configuration = nil }
        return reading
    }
}

/// Translates `BATON_…` variables into the text of a configuration file, so that both are validated alike.
private final class EnvironmentSettings {
    /// The password salt is fixed per process, because a new one would make each reload report a changed user.
    private static let salt = randomBytes(16)
    let report = ConfigurationReport()
    /// The variables that were looked up, and the setting that each provides.
    private var knownVariables: [(name: String, setting: String?)] = []

    var dataDirectory: String? { text("BATON_DATA_DIRECTORY", "node.dataDirectory") }

    func document(hasUser: Bool) -> JSON {
        let certificate = lookUpVariable("BATON_CERTIFICATE_FILE", "smtp.certificateFile")
        let tls: JSON = [
            "certificateFile": certificate,
            "privateKeyFile": lookUpVariable("BATON_PRIVATE_KEY_FILE", "smtp.privateKeyFile"),
        ]
        let smtp: JSON = [
            "hostname": text("BATON_HOSTNAME", "smtp.hostname") ?? Self.hostname,
            "listeners": listeners(hasUser: hasUser, hasCertificate: certificate != nil),
            // Do not trust loopback by default: behind a sidecar or port forwarder, external clients appear as loopback.
            "relayFrom": list("BATON_RELAY_FROM", "smtp.relayFrom"),
            "senderDomains": list("BATON_SENDER_DOMAINS", "smtp.senderDomains"),
        ]
        let (main, fallback) = (upstream("upstream", at: 0), upstream("fallback", at: 1))
        let route: JSON = ["upstreams": ["upstream"], "fallback": ["fallback"]]
        let sender = text("BATON_FORCE_SENDER", "rewrite")
        let rewrite: JSON = ["envelopeSender": sender, "fromAddress": sender]
        // A provider that accepts only the forced sender would reject bounces from any other.
        let bounceSender =
            text("BATON_BOUNCE_FROM", "delivery.bounces.from") ?? (sender?.split(bytes: "@").count == 2 ? sender : nil)
        return [
            // The name is fixed, because a data directory belongs to one name and a container's host name changes.
            "node": ["name": "baton", "dataDirectory": dataDirectory] as JSON,
            "smtp": smtp.merging(tls), "upstreams": [main, fallback].compactMap(\.self),
            "routes": fallback == nil ? nil : [route], "rewrite": sender == nil ? nil : [rewrite],
            "delivery": ["bounces": ["from": bounceSender] as JSON] as JSON,
            "admin": admin().map(tls.merging),
            "api": text("BATON_API_LISTEN", "api.listen").map { tls.adding("listen", $0) },
            "health": ["listen": text("BATON_HEALTH_LISTEN", "health.listen")] as JSON,
            "log": ["level": text("BATON_LOG_LEVEL", "log.level"), "format": text("BATON_LOG_FORMAT", "log.format")]
                as JSON,
        ]
    }

    /// The upstream that `BATON_NAME` and its suffixes describe; nil if it has no address.
    private func upstream(_ name: String, at index: Int) -> JSON? {
        let (variable, path) = ("BATON_" + name.uppercased(), "upstreams[\(index)]")
        let addresses = list(variable, "\(path).address")
        // Report a URL with a login here, because the parser's error would quote the value and so put the password in the log.
        if addresses?.contains(where: { $0.contains(bytes: "@") }) == true {
            report.addError(
                variable, nil, "expected HOST:PORT; put the login in \(variable)_USER and \(variable)_PASSWORD")
        }
        let (user, tls) = (text("\(variable)_USER", "\(path).user"), text("\(variable)_TLS", "\(path).tls"))
        let authorities = lookUpVariable("\(variable)_CA_FILE", "\(path).caFile")
        if addresses == nil, user != nil {
            report.addWarning("\(variable)_USER", nil, "has no effect: set \(variable)=HOST:PORT")
        }
        let settings: JSON = [
            "name": name, "address": addresses, "user": user, "tls": tls, "caFile": authorities,
            "passwordFile": secretPath("\(variable)_PASSWORD", "\(path).passwordFile"),
            "serverName": text("\(variable)_SERVER_NAME", "\(path).serverName"),
            "implicitTls": flag("\(variable)_IMPLICIT_TLS", "\(path).implicitTls"),
            "authoritative": flag("\(variable)_AUTHORITATIVE", "\(path).authoritative"),
        ]
        return addresses == nil ? nil : settings
    }

    private func admin() -> JSON? {
        let token = secretPath("BATON_ADMIN_TOKEN", "admin.tokenFile")
        guard let listen = text("BATON_ADMIN_LISTEN", "admin.listen") else { return nil }
        if token == nil {
            report.addError("BATON_ADMIN_TOKEN", nil, "missing: BATON_ADMIN_LISTEN needs it; try: openssl rand -hex 32")
        }
        return ["listen": listen, "tokenFile": token]
    }

    private func listeners(hasUser: Bool, hasCertificate: Bool) -> [JSON] {
        let addresses = list("BATON_LISTEN") ?? ["0.0.0.0:2525"]
        let variable = "BATON_AUTHENTICATION_WITHOUT_TLS"
        for index in addresses.indices {
            knownVariables.append((variable, "smtp.listeners[\(index)].authenticationWithoutTls"))
        }
        knownVariables.append(("BATON_LISTEN", "smtp.listeners"))
        let withoutTLS = flag(variable) ?? .bool(false)
        let offersLogin = hasCertificate || withoutTLS == .bool(true)
        if hasUser, !offersLogin {
            let remedy =
                "set BATON_CERTIFICATE_FILE and BATON_PRIVATE_KEY_FILE, or \(variable)=true on a trusted network"
            report.addError("BATON_USER", nil, "a login needs TLS: \(remedy)")
        }
        let settings: JSON = [
            "tls": hasCertificate ? "optional" : "off", "authentication": offersLogin ? "optional" : "off",
            "authenticationWithoutTls": withoutTLS,
        ]
        return addresses.map { settings.adding("address", $0) }
    }

    func user() -> User? {
        let (name, path) = (text("BATON_USER"), secretPath("BATON_PASSWORD"))
        guard let name, let path else {
            if name != nil || path != nil {
                report.addError("", nil, "BATON_USER and BATON_PASSWORD must be set together")
            }
            return nil
        }
        if let problem = UsersFile.problem(of: name) { report.addError("BATON_USER", nil, problem) }
        do throws(SecretFile.Refusal) {
            let text = String(decoding: try SecretFile.readText(path), as: UTF8.self)
            if let problem = UsersFile.problem(ofPassword: text) { throw SecretFile.Refusal(text: problem) }
            guard let password = StoredPassword(text, salt: Self.salt) else {
                let rule = "up to \(StoredPassword.maximumPasswordBytes) bytes without control characters"
                throw SecretFile.Refusal(text: "expected a password of \(rule)")
            }
            return User(name: name, password: password, senders: list("BATON_SENDER_DOMAINS") ?? ["*"])
        } catch {
            report.addError("BATON_PASSWORD", nil, error.text)
            return nil
        }
    }

    private static var hostname: String {
        var bytes = [UInt8](repeating: 0, count: 256)
        gethostname(&bytes, 255)
        let name = String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        return isDomainName(name) ? name : "localhost.localdomain"
    }

    // MARK: Variables

    private func lookUpVariable(_ name: String, _ setting: String?) -> String? {
        knownVariables.append((name, setting))
        return ProcessEnvironment.value(name)
    }

    private func valueOrFile(_ name: String, _ setting: String?) -> (value: String?, file: String?) {
        let (value, file) = (lookUpVariable(name, setting), lookUpVariable(name + "_FILE", nil))
        if value != nil, file != nil { report.addError(name, nil, "conflicts with \(name)_FILE: set only one of them") }
        return (value, file)
    }

    private func secretPath(_ name: String, _ setting: String? = nil) -> String? {
        let (value, file) = valueOrFile(name, setting)
        return value == nil ? file : SecretFile.environmentPathPrefix + name
    }

    private func text(_ name: String, _ setting: String? = nil) -> String? {
        let (value, file) = valueOrFile(name, setting)
        guard let file else { return value }
        switch readFile(file, limit: SmallFile.limit) {
        case .failure(let failure): report.addError(name + "_FILE", nil, "\(file) cannot be read: \(failure.text)")
        case .success(let bytes):
            let text = String(decoding: bytes, as: UTF8.self).trimmingScalars { $0 <= " " || $0 == "\u{feff}" }
            if !text.isEmpty { return text }
            report.addError(name + "_FILE", nil, "\(file) is empty; write the value into it")
        }
        return nil
    }

    private func list(_ name: String, _ setting: String? = nil) -> [String]? {
        text(name, setting)?.split { $0 == "," || $0.isWhitespace }.map(String.init)
    }

    /// Any other word than `true` and `false` is passed on, for the parser to report.
    private func flag(_ name: String, _ setting: String? = nil) -> JSON? {
        text(name, setting).map { Bool($0).map(JSON.bool) ?? .text($0) }
    }

    // MARK: Problems

    /// Rewrites a problem so that it names the environment variable instead of the setting.
    func withVariableName(_ problem: ConfigurationProblem) -> ConfigurationProblem {
        let name = knownVariables.first { $0.setting.map(problem.path.hasPrefix(bytes:)) == true }?.name ?? problem.path
        let text = problem.text.hasPrefix("missing: expected a file") ? "missing: set it or \(name)_FILE" : problem.text
        let remedy = "publish the port only on 127.0.0.1, or set BATON_CERTIFICATE_FILE"
        return ConfigurationProblem(
            path: name, line: 0, text: text.replacing(bytes: "set certificateFile", with: remedy))
    }

    /// Warns only about names close to known ones, because Kubernetes sets others, such as `BATON_PORT` for a service "baton".
    var misspelledVariableWarnings: [ConfigurationProblem] {
        let names = knownVariables.compactMap { $0.name.removing(prefix: "BATON_") }
        return ProcessEnvironment.names.compactMap { variable in
            guard let name = variable.removing(prefix: "BATON_"), !names.contains(name),
                let best = Self.closestName(to: name, of: names)
            else { return nil }
            return ConfigurationProblem(path: variable, line: 0, text: "unknown variable; did you mean BATON_\(best)?")
        }
    }

    /// Prefers a name whose words were shortened or extended (`PASS`, `USERNAME`) to one with fewer different letters.
    private static func closestName(to name: String, of names: [String]) -> String? {
        let words = name.replacing(bytes: "DASHBOARD", with: "ADMIN").split(bytes: "_")
        let similar = names.first { known in
            let others = known.split(bytes: "_")
            return others.count == words.count
                && zip(words, others).allSatisfy { $0.hasPrefix(bytes: $1) || $1.hasPrefix(bytes: $0) }
        }
        return similar ?? closestMatch(name, of: names)
    }
}
