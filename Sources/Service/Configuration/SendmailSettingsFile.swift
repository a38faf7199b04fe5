package import EventLoop
internal import SMTP

/// The settings of `baton sendmail`, which `baton doctor` also reads: one key and its value per line.
package struct SendmailSettingsFile {
    package static let defaultPath = "/etc/baton-sendmail.conf"
    package static let defaultServer = HostPort(host: "127.0.0.1", port: 2525)
    package static let defaultSpool = "/var/spool/baton"

    package private(set) var servers: [HostPort] = []
    package private(set) var spool: String?
    /// Both settings complete addresses. Only `domain` also makes its addresses local.
    package private(set) var origin, domain: String?
    /// Nil leaves all aliases to the nodes, so that no address is local.
    package private(set) var aliasesFile: String? = "/etc/aliases"
    /// The other lines still apply, so that a message can be held in the right spool.
    package private(set) var firstError: String?

    package init(_ text: String) {
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let words = line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace).map(String.init)
            guard let key = words.first else { continue }
            if let problem = words.count == 2 ? set(key, to: words[1]) : "\(key) needs one value" {
                firstError = firstError ?? "line \(index + 1): \(problem)"
            }
        }
    }

    /// Returns what is wrong with the setting, if anything.
    private mutating func set(_ key: String, to value: String) -> String? {
        switch key {
        case "server":
            guard let server = HostPort(text: value), server.port > 0 else { return "expected HOST:PORT, got \(value)" }
            servers.append(server)
        case "domain", "origin":
            guard (try? Address(path: "a@\(value)".utf8, isLenient: true)) != nil else {
                return "expected a domain name, got \(value)"
            }
            if key == "origin" { origin = value } else { domain = value }
        case "spool": spool = value
        case "aliases": aliasesFile = value == "none" ? nil : value
        default: return "\(key) is not a known setting; expected server, spool, origin, domain or aliases"
        }
        return nil
    }
}
