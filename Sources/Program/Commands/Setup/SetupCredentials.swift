internal import Configuration
internal import EventLoop
internal import Primitives

/// An upstream's login, its certificate authorities, and the key for its feedback.
extension SetupOptionApplier {
    mutating func applyLogin(to upstream: String, _ provider: MailProvider?) throws {
        guard promptsForMissingOptions || ["provider", "user", "password-file"].contains(where: arguments.has) else {
            return
        }
        let former = file.string("\(upstream).user") ?? provider?.fixedSMTPUsername ?? ""
        let question = "User name for the upstream (\(provider?.smtpUsernameHint ?? "empty: no login"))"
        let user = optionValueOrPrompt("user", question, if: former.isEmpty) ?? former
        let oauth = try provider?.oauth(arguments)
        try provider?.check(user: user)
        try file.applyOptionValue("\(upstream).user", user)
        guard !user.isEmpty else { return try removeSecrets(of: upstream, except: nil) }
        if var oauth {
            oauth.clientSecretFile = try prepareSecretFile(
                oauth.clientSecretFile, "client-secret", key: "oauth.clientSecretFile", of: upstream)
            if let given = oauth.refreshTokenFile {
                oauth.refreshTokenFile = try prepareSecretFile(
                    given, "refresh-token", key: "oauth.refreshTokenFile", of: upstream)
            }
            try removeSecrets(of: upstream, except: "oauth")
            try file.setMembers("\(upstream).oauth", oauth.settings)
        } else if let given = optionValueOrPrompt("password-file", "File that contains the password (-: type it)") {
            let path = try prepareSecretFile(given, "password", key: "passwordFile", of: upstream)
            try removeSecrets(of: upstream, except: "passwordFile")
            try file.applyOptionValue("\(upstream).passwordFile", path)
        }
        guard let provider else { return }
        if !file.keys(upstream).contains(where: Self.secretSettingNames.contains) {
            let oauth =
                [.microsoft365, .google].contains(provider) ? "--client-id and the other OAuth 2 options, or " : ""
            throw UsageError("--provider \(provider.rawValue) needs \(oauth)--password-file")
        }
        if provider == .microsoft365, file.has("\(upstream).passwordFile") {
            Output.writeError("warning: Microsoft 365 is disabling password logins for SMTP; use OAuth 2 (--client-id)")
        }
    }

    private static let secretSettingNames = ["passwordFile", "tokenFile", "oauth"]

    private mutating func removeSecrets(of upstream: String, except kept: String?) throws {
        for key in Self.secretSettingNames where key != kept { try file.remove("\(upstream).\(key)") }
    }

    mutating func applyCertificateAuthorities(to upstream: String) throws {
        try file.applyOptionValue("\(upstream).serverName", arguments.text("server-name"))
        guard let given = arguments.text("ca-file") else { return }
        let path = "\(upstream).caFile"
        guard !given.isEmpty else { return try file.remove(path) }
        if file.strings("\(upstream).address").contains(where: { HostPort(text: $0)?.isNumeric == true }),
            !file.has("\(upstream).serverName")
        {
            throw UsageError("--ca-file: for an IP address, add --server-name with the name in its certificate")
        }
        // The node can read a copy, and other hosts receive it.
        let copy = try stageFile(FileContent.readOrThrow(given), as: "\(name(of: upstream)).ca.pem", for: path)
        try file.setMembers(upstream, ["tls": "verify", "caFile": copy])
    }

    mutating func applyFeedbackOptions(to upstream: String, _ provider: MailProvider?) throws {
        for option in ["feedback-topic", "feedback-file"] {
            guard let value = arguments.text(option) else { continue }
            guard let provider, let key = provider.feedbackAuthSettingName,
                (key == "topic") == (option == "feedback-topic")
            else {
                throw UsageError(
                    "--feedback-topic is for ses, and --feedback-file for sendgrid, mailgun, postmark and resend")
            }
            guard !value.isEmpty else { return try removeFeedbackSettings(of: upstream) }
            let setting =
                key == "topic"
                ? value : try prepareSecretFile(value, "feedback-key", key: "feedback.\(key)", of: upstream)
            try file.setMembers("\(upstream).feedback", ["type": provider.rawValue, key: setting])
        }
    }

    mutating func removeFeedbackSettings(of upstream: String) throws {
        try file.remove("\(upstream).feedback")
        try removeUnusedFeedbackListener()
    }

    /// Returns the secret file's path for the configuration. `-` reads the secret from standard input into a new file.
    private mutating func prepareSecretFile(_ given: String, _ kind: String, key: String, of upstream: String) throws
        -> String
    {
        guard given == "-" else { return given }
        let secret = try readSecret("\(kind.replacing("-", with: " ")) for \(name(of: upstream))")
        return try stageFile(
            Array((secret + "\n").utf8), as: "\(name(of: upstream)).\(kind)", for: "\(upstream).\(key)")
    }
}
