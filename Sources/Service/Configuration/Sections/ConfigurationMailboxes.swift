package import EventLoop
import Primitives
package import Routing
package import SMTP

extension Configuration {
    /// A mailbox that Baton reads over IMAP with implicit TLS (RFC 8314 §3.2).
    package struct IMAPAccount: Hashable, Sendable {
        package enum SpamFolder: Hashable, Sendable {
            case automatic
            case named(String)
            case off
        }

        package var address: HostPort
        package var login: UpstreamLogin
        package var caFile: String?
        package var spamFolder = SpamFolder.automatic
        /// The receiver's name in `Authentication-Results`, in lower case.
        package var authservID: String?
    }

    /// The mailbox in which an upstream's bounces arrive.
    package struct BounceMailbox: Hashable, Sendable {
        package var upstream: String
        package var account: IMAPAccount
        package var origin: ReportOrigin
        package var interval: Duration
    }

    private enum MailSystem: String, CaseIterable {
        case google, microsoft365, other

        var imapHost: String? { [.google: "imap.gmail.com", .microsoft365: "outlook.office365.com"][self] }
    }

    static let imapKeys = ["address", "user", "caFile", "spamFolder", "authservId"] + secretSettingNames
    private static let imapPort: UInt16 = 993

    /// `host`, `user` and `secret` are the defaults.
    func readIMAPAccount(
        _ section: ConfigurationSection, host: String? = nil, user: String?, secret: UpstreamLogin.Secret? = nil,
        _ directory: String
    ) -> IMAPAccount? {
        let expectation = "the IMAP server's host and TLS port, such as \"imap.example.net:993\""
        let address =
            section.hostPortOrName("address", expectation) ?? host.map { HostPort(host: $0, port: Self.imapPort) }
        let user = section.string("user", "the user name to log in with") ?? user
        let secret = readLoginSecret(section, directory) ?? secret
        if address == nil { section.require("address", expectation) }
        if let address, [0, 143].contains(address.port) {
            section.addError("address", "port \(address.port) does not begin with TLS: expected \(expectation)")
        }
        if user == nil { section.require("user", "the user name to log in with") }
        if secret == nil, Self.secretSettingNames.allSatisfy({ section.value($0) == nil }) {
            section.require("passwordFile", "a file with the mailbox's password, or else oauth or tokenFile")
        }
        guard let address, let user, let secret else { return nil }
        var account = IMAPAccount(address: address, login: UpstreamLogin(user: user, secret: secret))
        account.caFile = section.string("caFile").map { resolve($0, directory) }
        account.authservID = section.string("authservId", "a name such as \"mx.example.net\"")?.lowercased()
        if let name = section.string("spamFolder", "a folder's name, or \"off\"") {
            account.spamFolder = name == "off" ? .off : .named(name)
        }
        return account
    }

    mutating func readBounceMailbox(_ parent: ConfigurationSection, into upstream: inout Upstream, _ directory: String)
    {
        guard let section = parent.section("bounceMailbox", keys: ["type", "reportsFrom", "interval"] + Self.imapKeys)
        else { return }
        section.require("type", "\"google\", \"microsoft365\" or \"other\"")
        if upstream.envelopeSender != nil {
            parent.addError(
                "bounceMailbox", "conflicts with envelopeSender, which sends bounces elsewhere: set only one")
        }
        guard let system = section.choice("type", of: MailSystem.allCases),
            let account = readIMAPAccount(
                section, host: system.imapHost, user: upstream.login?.user, secret: upstream.login?.secret, directory),
            let origin = readReportOrigin(section, of: system, account)
        else { return }
        if system == .microsoft365, case .password = account.login.secret {
            section.addWarning("oauth", "not set: Microsoft 365 accepts no passwords over IMAP")
        }
        let interval = section.duration("interval", in: .seconds(1)...Duration.hours(1)) ?? .minutes(1)
        bounceMailboxes.append(
            BounceMailbox(upstream: upstream.name, account: account, origin: origin, interval: interval))
        upstream.hasBounceMailbox = true
    }

    private func readReportOrigin(_ section: ConfigurationSection, of system: MailSystem, _ account: IMAPAccount)
        -> ReportOrigin?
    {
        for key in ["reportsFrom", "authservId"] where system != .other && section.value(key) != nil {
            section.addError(key, "not used with type \"\(system.rawValue)\"; remove it")
        }
        switch system {
        case .google: return .verified(author: "mailer-daemon@googlemail.com", server: "mx.google.com")
        case .microsoft365: return .exchange
        case .other:
            section.require("reportsFrom", "the From address of the upstream's bounces")
            section.require("authservId", "the first word of the topmost Authentication-Results field in the mailbox")
            guard let author = section.asciiAddress("reportsFrom"), let server = account.authservID else { return nil }
            return .verified(author: author.description.lowercased(), server: server)
        }
    }

    /// All mailboxes, each with its key.
    var imapAccounts: [(path: String, account: IMAPAccount)] {
        let seeds = canary.seeds.enumerated().compactMap { index, seed in
            seed.imap.map { ("canary.seeds[\(index)].imap", $0) }
        }
        let senders = upstreams.enumerated().compactMap { index, upstream in
            bounceMailboxes.first { $0.upstream == upstream.name }.map {
                ("upstreams[\(index)].bounceMailbox", $0.account)
            }
        }
        return seeds + senders
    }
}
