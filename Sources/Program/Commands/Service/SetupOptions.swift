internal import FoundationEssentials
internal import Glibc

/// Applies the options of `baton setup` to a plan.
struct SetupOptions {
    let arguments: Arguments
    let directory: String
    /// Whether to prompt for missing options.
    let isAsking: Bool
    var plan: ClusterPlan
    /// The files to write beside the configuration.
    var files: [String: [UInt8]] = [:]

    mutating func apply() throws {
        let hosts = answer("hosts", "All hosts of the cluster, separated by commas (empty: only this one)")
        plan.hosts = hosts?.listItems.map(ClusterPlan.entry) ?? plan.hosts
        guard plan.hosts.count != 1, Set(plan.hosts).count == plan.hosts.count else {
            throw UsageError("--hosts: expected three or more different hosts; for a single node, omit the option")
        }
        try applyUpstream()
        if !plan.upstreams.isEmpty, plan.upstreams.allSatisfy(\.isFallback) {
            throw UsageError("--role: only fallbacks would remain; first give another upstream --role main")
        }
        plan.relayFrom =
            answer("relay-from", "Other hosts that may relay, such as 10.0.0.20 (empty: none)")?.listItems
            ?? plan.relayFrom
        plan.balancer =
            answer("balancer", "Address of the load balancer in front of the nodes (empty: none)") ?? plan.balancer
        plan.bounceFrom = arguments.text("bounce-from") ?? plan.bounceFrom
        try applyServices()
    }

    private func answer(_ option: String, _ question: String, if isRelevant: Bool = true) -> String? {
        if let given = arguments.text(option) { return given }
        guard isAsking, isRelevant else { return nil }
        Output.write(Array("\(question): ".utf8), to: STDERR_FILENO)
        return readLine()
    }

    /// The provider and address that the options name.
    private func destination() throws -> (MailProvider?, String?) {
        guard arguments.texts("provider").count + (arguments.has("upstream") ? 1 : 0) <= 1 else {
            throw UsageError("give only one --provider or --upstream; to add another, run setup again with --role")
        }
        guard let name = arguments.text("provider") else {
            if let option = (MailProvider.oauthOptions + ["region"]).first(where: arguments.has) {
                throw UsageError("--\(option) requires --provider")
            }
            let question = "Upstream server to deliver through, such as smtp.example.com:587 (empty: add it later)"
            return (nil, answer("upstream", question))
        }
        guard let provider = MailProvider(rawValue: name) else {
            throw UsageError("--provider: expected one of \(MailProvider.names), got \(name)")
        }
        return (provider, try provider.address(region: arguments.text("region")))
    }

    /// Upstreams are identified by host. Without `--role`, a new host replaces the existing upstream if there is only one.
    private mutating func applyUpstream() throws {
        let (provider, address) = try destination()
        let (role, host) = (arguments.text("role"), address.map(ClusterPlan.host))
        guard [nil, "main", "fallback", "none"].contains(role) else {
            throw UsageError("--role: expected main, fallback or none, got \(role ?? "")")
        }
        let details = ["role", "user", "password-file", "feedback-topic", "feedback-file"]
        guard address != nil || details.contains(where: arguments.has) else { return }
        var index = plan.upstreams.firstIndex { $0.host == host }
        if role == nil, plan.upstreams.count <= 1 {
            index = plan.upstreams.indices.first
        } else if index == nil, host == nil || role == nil || role == "none" {
            throw UsageError(
                "name one of the upstreams (\(plan.upstreams.map(\.address).joined(separator: ", "))) with --provider "
                    + "or --upstream, or add one with --role main or --role fallback")
        }
        var upstream = index.map { plan.upstreams.remove(at: $0) } ?? UpstreamPlan()
        if role == "none" { return }
        if let host, host != upstream.host {
            guard provider != nil || upstream.user.isEmpty || arguments.has("user") else {
                throw UsageError(
                    "--upstream: \(host) would receive the password for \(upstream.host); "
                        + "give --user and --password-file, or --user '' for no login")
            }
            // Reset the login, so that a provider never receives the credentials of the upstream that it replaces.
            upstream = UpstreamPlan(
                user: provider?.fixedUser ?? "", passwordFile: provider == nil ? upstream.passwordFile : "")
        }
        if upstream.name.isEmpty || provider != nil && provider != upstream.provider {
            let (name, taken) = (provider?.rawValue ?? (role == nil ? "first" : "relay"), plan.upstreams.map(\.name))
            upstream.name = ([name] + taken.indices.map { "\(name)-\($0 + 2)" }).first { !taken.contains($0) } ?? name
        }
        // Naming the provider again keeps a port that was chosen since.
        if provider == nil || host != upstream.host { upstream.address = address ?? upstream.address }
        upstream.isFallback = role.map { $0 == "fallback" } ?? upstream.isFallback
        try applyLogin(to: &upstream)
        try applyFeedback(to: &upstream)
        if let port = provider?.alternativePort, upstream.address == address {
            Output.error("note: if this host blocks port 587, run: baton setup --upstream \(upstream.host):\(port)")
        }
        if !upstream.address.isEmpty { plan.upstreams.insert(upstream, at: index ?? plan.upstreams.count) }
    }

    private mutating func applyLogin(to upstream: inout UpstreamPlan) throws {
        let (name, provider) = (upstream.name, upstream.provider)
        if var oauth = try provider?.oauth(arguments) {
            oauth.clientSecretFile = try secretFile(oauth.clientSecretFile, "client-secret", of: name)
            oauth.refreshTokenFile = try oauth.refreshTokenFile.map { try secretFile($0, "refresh-token", of: name) }
            (upstream.oauth, upstream.passwordFile) = (oauth, "")
        }
        let question = "User name for the upstream (\(provider?.userDescription ?? "empty: no login"))"
        let user = answer("user", question, if: !upstream.address.isEmpty && upstream.user.isEmpty) ?? upstream.user
        upstream.user = user
        if !user.isEmpty, upstream.address.isEmpty { throw UsageError("--user requires --upstream") }
        if let provider, user.isEmpty {
            throw UsageError("--provider \(provider.rawValue) needs --user with \(provider.userDescription)")
        }
        if let provider, let fixed = provider.fixedUser, user != fixed {
            throw UsageError(
                "--user: at \(provider.rawValue), the user name is always \(fixed), got \(user); omit the option")
        }
        let needsPassword = !user.isEmpty && upstream.oauth == nil
        if let file = answer("password-file", "File that contains the password (-: type it)", if: needsPassword) {
            (upstream.passwordFile, upstream.oauth) = (try secretFile(file, "password", of: name), nil)
        }
        guard let provider, upstream.oauth == nil else { return }
        if upstream.passwordFile.isEmpty {
            let oauth =
                [.microsoft365, .google].contains(provider) ? "--client-id and the other OAuth 2 options, or " : ""
            throw UsageError("--provider \(provider.rawValue) needs \(oauth)--password-file")
        }
        if provider == .microsoft365 {
            Output.error("warning: Microsoft 365 is disabling password logins for SMTP; use OAuth 2 (--client-id)")
        }
    }

    private mutating func applyFeedback(to upstream: inout UpstreamPlan) throws {
        for option in ["feedback-topic", "feedback-file"] {
            guard let value = arguments.text(option) else { continue }
            guard let key = upstream.provider?.feedbackKey, (key == "topic") == (option == "feedback-topic") else {
                throw UsageError(
                    "--feedback-topic is for ses, and --feedback-file for sendgrid, mailgun, postmark and resend")
            }
            let setting = key == "topic" ? value : try secretFile(value, "feedback-key", of: upstream.name)
            upstream.feedback = value.isEmpty ? nil : setting
        }
    }

    /// Returns the secret file's path for the configuration. `-` reads the secret from standard input into a new file.
    private mutating func secretFile(_ given: String, _ kind: String, of upstream: String) throws -> String {
        guard given == "-" else { return given }
        let secret = try readSecret("\(kind.replacing("-", with: " ")) for \(upstream)")
        files["\(upstream).\(kind)"] = Array((secret + "\n").utf8)
        return "\(upstream).\(kind)"
    }

    private mutating func applyServices() throws {
        if let names = arguments.text("services")?.listItems {
            plan.services = Set(names.compactMap(ClusterPlan.Service.init))
            if let unknown = names.first(where: { ClusterPlan.Service(rawValue: $0) == nil }) {
                throw UsageError("--services: expected submission, api, tracking or dashboard, got \(unknown)")
            }
        }
        plan.publicName = arguments.text("public-name") ?? plan.publicName
        guard plan.publicName.wholeMatch(of: /[A-Za-z0-9.-]*/) != nil else {
            throw UsageError("--public-name: expected a host name such as mail.example.com, got \(plan.publicName)")
        }
        // Copy the certificate and key, because the node's user usually cannot read the originals.
        for (option, name) in [("certificate-file", "tls.pem"), ("key-file", "tls.key")] {
            files[name] = try arguments.text(option).map(FileContent.require)
            let needsName = files[name] != nil || plan.hasFeedback || !plan.services.isEmpty
            if plan.publicName.isEmpty ? needsName : !exists(name) {
                throw UsageError(
                    "TLS, --services and feedback need all of --public-name, --certificate-file and --key-file")
            }
        }
        if plan.services.contains(.dashboard), !exists("admin.token") {
            files["admin.token"] = Array((Self.newSecret() + "\n").utf8)
        }
    }

    func exists(_ file: String) -> Bool {
        files[file] != nil || access(file.hasPrefix("/") ? file : "\(directory)/\(file)", F_OK) == 0
    }

    static func newSecret() -> String {
        // The system generator is cryptographically secure.
        Data((0..<32).map { _ in UInt8.random(in: 0 ... .max) }).base64EncodedString()
    }
}
