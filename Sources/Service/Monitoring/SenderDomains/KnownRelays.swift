package import AdminTypes
internal import EventLoop
internal import Primitives

/// What is known about the relay hosts of large providers (`ops/docs/reference/health.md`).
extension SendingSetupAnswer.Upstream {
    /// The domain of the host, the SPF record that customers include, and whether receivers get another envelope sender.
    private static let knownRelayProviders = [
        ("amazonaws.com", "amazonses.com", true), ("sendgrid.net", "sendgrid.net", true),
        ("mailgun.org", "mailgun.org", true), ("postmarkapp.com", "spf.mtasv.net", true),
        ("resend.com", "amazonses.com", true),
        ("mailjet.com", "spf.mailjet.com", true), ("mandrillapp.com", "spf.mandrillapp.com", true),
        ("brevo.com", "spf.brevo.com", true), ("sendinblue.com", "spf.brevo.com", true),
        ("gmail.com", "_spf.google.com", false), ("google.com", "_spf.google.com", false),
        ("office365.com", "spf.protection.outlook.com", false), ("outlook.com", "spf.protection.outlook.com", false),
        ("mx.microsoft", "spf.protection.outlook.com", false),
    ]

    var hosts: [String] { addresses.compactMap { SocketAddress.splitHostPort($0)?.host.lowercased() } }

    private var provider: (domain: String, include: String, replacesSender: Bool)? {
        // Any machine at AWS has a name in amazonaws.com.
        let names = hosts.filter {
            !$0.hasSuffix(".amazonaws.com") || $0.contains(bytes: "email-smtp")
                || $0.contains(bytes: ".mail-manager-smtp.")
        }
        return Self.knownRelayProviders.first { known in names.contains { $0.hasSuffix("." + known.0) } }
    }

    /// The providers whose events Baton reads all replace it, also behind a private host name.
    var replacesEnvelopeSender: Bool { provider?.replacesSender ?? (feedback ?? "plain" != "plain") }

    /// The SPF terms that authorize a relay host; empty if they are unknown.
    package var spfTerms: [String] { spf.isEmpty ? provider.map { ["include:" + $0.include] } ?? [] : spf }
}
