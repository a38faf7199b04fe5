internal import AdminTypes
internal import Configuration
internal import EventLoop
internal import Platform
internal import Primitives
internal import SMTP

/// Checks that the `sendmail` command of this machine gets its mail to a node. It reads only the names of the spooled files.
struct SendmailExamination {
    /// The package's timer retries every minute.
    private static let stuckMessageAge = Duration.minutes(3)
    private static let defaultPort = SendmailSettingsFile.defaultServer.port

    /// The mailboxes that every organisation is expected to have (RFC 2142), and that stock aliases files give to root.
    private static let roleNames = [
        "postmaster", "abuse", "security", "webmaster", "hostmaster", "noc", "www", "info", "sales", "support",
    ]

    private let settingsFile = SendmailSettingsFile.defaultPath

    /// Nil if the command has no spool here. It blocks.
    func checkSpool(listening ports: [UInt16], at now: WallTime = Clock.wall()) -> (ExaminationAnswer.Result, String)? {
        // Without a readable file, the command uses its defaults.
        let settings = SendmailSettingsFile(text(of: settingsFile) ?? "")
        let spool = settings.spool ?? SendmailSettingsFile.defaultSpool
        let names: [String]
        do {
            names = try directoryEntries(spool).filter { !$0.hasPrefix(".") }
        } catch {
            return settings.spool == nil ? nil : (.warn, "unknown: \(error)")
        }
        if settings.servers.isEmpty, !ports.contains(Self.defaultPort) {
            return (
                .fail,
                "sendmail submits to port \(Self.defaultPort), where this node does not listen: set server in \(settingsFile)"
            )
        }
        // A name begins with its time in milliseconds. Any user can create one.
        let oldest = (now + (.zero - Self.stuckMessageAge)).milliseconds
        let count = names.count { $0.hasSuffix(".held") || Int64($0.prefix { $0 != "-" }) ?? .max < oldest }
        guard count > 0 else { return (.pass, "no mail is stuck in \(spool)") }
        return (
            .fail,
            "\(count == 1 ? "1 message is" : "\(count) messages are") stuck in \(spool): see sendmail -bp, and retry with sendmail -q"
        )
    }

    /// Nil unless local aliases take mail that is meant for a domain's mailboxes. It blocks.
    func divertedMailWarning() -> String? {
        guard let settings = text(of: settingsFile).map(SendmailSettingsFile.init) else { return nil }
        let implied = settings.origin == nil ? text(of: "/etc/mailname") : nil
        guard let domain = (settings.domain ?? implied)?.split(whereSeparator: \.isWhitespace).first?.lowercased(),
            !isHostName(domain), let file = settings.aliasesFile
        else { return nil }
        let aliases = SendmailAliases(text(of: file) ?? "", domain: domain)
        let diverted = Self.roleNames.map { "\($0)@\(domain)" }.filter { address in
            !aliases.expand(address) { text(of: $0) ?? "" }.addresses.contains { $0.lowercased() == address }
        }
        guard !diverted.isEmpty else { return nil }
        return "\(file) diverts local programs' mail for \(diverted.joinedAsList()); "
            + "if that is not intended, write origin \(domain) instead of domain in \(settingsFile)"
    }

    /// Such as `web1` or `web1.example.com`, as opposed to the company's domain.
    private func isHostName(_ domain: String) -> Bool {
        let labels = domain.split(bytes: ".")
        let host = text(of: "/proc/sys/kernel/hostname")?.prefix { $0 != "." && !$0.isNewline }.lowercased()
        return labels.count == 1 || labels.last == "localdomain" || labels.count > 2 && labels.first == host
    }

    private func text(of path: String) -> String? {
        guard case .success(let bytes) = readFile(path, limit: SmallFile.limit) else { return nil }
        return String(decoding: bytes.trimmingPrefix([0xef, 0xbb, 0xbf]), as: UTF8.self)
    }
}
