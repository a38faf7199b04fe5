internal import Primitives

/// The mail services that `baton setup --provider` knows. ops/docs/guides/providers.md names the source of each value.
enum MailProvider: String, CaseIterable, Codable {
    case ses, sendgrid, mailgun, postmark, resend, microsoft365, google

    /// An upstream's `oauth` setting.
    struct OAuth: Codable, Equatable {
        var tokenUrl: String
        var clientId: String
        var clientSecretFile: String
        var scope: String?
        var refreshTokenFile: String?

        var settings: JSON {
            [
                "tokenUrl": tokenUrl, "clientId": clientId, "clientSecretFile": clientSecretFile, "scope": scope,
                "refreshTokenFile": refreshTokenFile,
            ]
        }
    }

    /// The provider after which setup has named an upstream: `ses`, `ses-2`.
    init?(upstream name: String) { self.init(rawValue: name.replacing(/-[0-9]+$/, with: "")) }

    static let names = allCases.map(\.rawValue).joined(separator: ", ")
    static let oauthOptions = ["tenant", "client-id", "client-secret-file", "refresh-token-file"]

    /// The provider's SMTP address. Every provider offers STARTTLS on port 587.
    func smtpAddress(region: String?) throws(UsageError) -> String {
        switch (self, region) {
        case (.ses, let region?) where region.wholeMatch(of: /[a-z]{2}(-[a-z]+)+-[0-9]+/) != nil:
            return "email-smtp.\(region).amazonaws.com:587"
        case (.ses, _): throw UsageError("--provider ses needs --region with an AWS region, such as eu-west-1")
        case (.mailgun, "us"): return "smtp.mailgun.org:587"
        case (.mailgun, "eu"): return "smtp.eu.mailgun.org:587"
        case (.mailgun, _): throw UsageError("--provider mailgun needs --region us or --region eu")
        case (_, .some): throw UsageError("--region applies only to ses and mailgun")
        case (.sendgrid, nil): return "smtp.sendgrid.net:587"
        case (.postmark, nil): return "smtp.postmarkapp.com:587"
        case (.resend, nil): return "smtp.resend.com:587"
        case (.microsoft365, nil): return "smtp.office365.com:587"
        case (.google, nil): return "smtp.gmail.com:587"
        }
    }

    /// Settings of the upstream. Rates that depend on the customer's plan are left to the operator.
    var upstreamPresets: JSON { JSON.object(["tls": .text("verify")]).merging(limits) }

    private var limits: JSON {
        switch self {
        case .ses: ["maximumMessageSize": "40MB", "maximumRecipients": 50, "nullSender": false]
        case .sendgrid: ["maximumMessageSize": "30MB", "maximumMessagesPerConnection": 5000]
        case .mailgun: ["maximumMessageSize": "25MB"]
        case .postmark:
            [
                "maximumMessageSize": "10MB", "maximumRecipients": 50,
                "defaultHeaders": ["X-PM-KeepID": "true", "X-PM-Message-Stream": "outbound"],
            ]
        case .resend: ["maximumMessageSize": "40MB", "maximumRecipients": 50, "nullSender": false]
        case .microsoft365: ["maximumConnections": 3, "rate": ["30 messages/m", "10000/24h"], "nullSender": false]
        // Google allows 10,000 recipients, but only 2,000 different ones outside the account's domain.
        case .google: ["maximumRecipients": 100, "rate": ["2000 messages/24h", "2000/24h"]]
        }
    }

    /// The settings that an earlier version wrote, if they differ.
    var legacyUpstreamPresets: JSON? {
        switch self {
        case .postmark: ["tls": "verify", "maximumMessageSize": "10MB", "maximumRecipients": 50]
        case .resend: ["tls": "verify", "maximumMessageSize": "40MB", "maximumRecipients": 1, "nullSender": false]
        case .microsoft365:
            ["tls": "verify", "maximumConnections": 3, "rate": ["30 messages/m", "10000/d"], "nullSender": false]
        case .google: ["tls": "verify", "maximumRecipients": 100, "rate": ["2000 messages/d", "10000/d"]]
        default: nil
        }
    }

    /// The setting that authenticates the provider's feedback; nil if it sends none.
    var feedbackAuthSettingName: String? {
        [
            .ses: "topic", .sendgrid: "publicKeyFile", .mailgun: "secretFile", .postmark: "secretFile",
            .resend: "secretFile",
        ][self]
    }

    /// A port with STARTTLS for hosts that block 587.
    var alternativePort: Int? { [.ses: 2587, .resend: 2587, .sendgrid: 2525, .mailgun: 2525, .postmark: 2525][self] }

    /// The user name that all customers share.
    var fixedSMTPUsername: String? { [.sendgrid: "apikey", .resend: "resend"][self] }

    /// What `--user` is at this provider.
    var smtpUsernameHint: String {
        switch self {
        case .ses: "the user name of IAM SMTP credentials"
        case .sendgrid, .resend: fixedSMTPUsername ?? ""
        case .mailgun: "the domain's SMTP login"
        case .postmark: "the access key of an SMTP token"
        case .microsoft365, .google: "the address of the mailbox"
        }
    }

    func check(user: String) throws(UsageError) {
        if user.isEmpty { throw UsageError("--provider \(rawValue) needs --user with \(smtpUsernameHint)") }
        if self == .ses, user.hasPrefix("inp-") {
            throw UsageError(
                "--user: \(user) belongs to SES Mail Manager, which accepts mail before SES does, and so hides a suspended "
                    + "account. Create IAM SMTP credentials in the SES console instead; their user name begins with AKIA"
            )
        }
        if let fixedSMTPUsername, user != fixedSMTPUsername {
            throw UsageError(
                "--user: at \(rawValue), the user name is always \(fixedSMTPUsername), got \(user); omit the option")
        }
    }

    /// Nil if no OAuth option is given.
    func oauth(_ arguments: Arguments) throws(UsageError) -> OAuth? {
        let given = Self.oauthOptions.filter(arguments.has)
        guard let first = given.first else { return nil }
        guard self == .microsoft365 || self == .google else {
            throw UsageError("--\(first) applies only to microsoft365 and google")
        }
        let needed = Self.oauthOptions.filter { $0 != (self == .google ? "tenant" : "refresh-token-file") }
        guard given == needed, !arguments.has("password-file") else {
            throw UsageError(
                "OAuth 2 at \(rawValue) needs exactly --\(needed.joined(separator: ", --")), and no --password-file")
        }
        var result = OAuth(
            tokenUrl: "https://oauth2.googleapis.com/token", clientId: arguments.text("client-id") ?? "",
            clientSecretFile: arguments.text("client-secret-file") ?? "",
            refreshTokenFile: arguments.text("refresh-token-file"))
        if let tenant = arguments.text("tenant") {
            guard tenant.wholeMatch(of: /[A-Za-z0-9][A-Za-z0-9.-]*/) != nil else {
                throw UsageError("--tenant: expected the directory (tenant) ID or its domain, got \(tenant)")
            }
            result.tokenUrl = "https://login.microsoftonline.com/\(tenant)/oauth2/v2.0/token"
            result.scope = "https://outlook.office365.com/.default"
        }
        return result
    }
}
