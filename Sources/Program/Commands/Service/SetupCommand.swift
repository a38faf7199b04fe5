internal import Configuration
internal import FoundationEssentials
internal import Glibc
internal import PostfixImport
internal import Primitives
internal import Relay

let setupCommands = [
    CommandSpec(
        ["setup"], "writes the configuration for a node or a new cluster", arguments: "[INVITATION]",
        options: [
            OptionSpec("hosts", "A,B,C", "all hosts by name or address, with this one (default: no cluster)"),
            OptionSpec("upstream", "HOST:PORT", "the server to deliver mail through; can be added later"),
            OptionSpec("provider", "NAME", MailProvider.names),
            OptionSpec("region", "REGION", "for ses, an AWS region; for mailgun, us or eu"),
            OptionSpec("user", "NAME", "the user name for logging in to the upstream"),
            OptionSpec(
                "password-file", "FILE", "file with the upstream password, on each host, private to Baton's user"),
            OptionSpec("tenant", "ID", "OAuth 2 at microsoft365: the directory (tenant) ID"),
            OptionSpec("client-id", "ID", "OAuth 2: the application's client ID"),
            OptionSpec("client-secret-file", "FILE", "OAuth 2: file with the client secret, on each host"),
            OptionSpec("refresh-token-file", "FILE", "OAuth 2 at google: file with the refresh token, on each host"),
            OptionSpec("from-postfix", "DIR", "converts the Postfix configuration in this directory"),
            OptionSpec(
                "relay-from", "NETWORK", "clients that may relay without a login; never a balancer or NAT address"),
            OptionSpec("balancer", "ADDRESS", "a load balancer that passes client addresses by the PROXY protocol"),
            OptionSpec("node", "HOST", "which of the hosts this machine is (default: detected by address)"),
            OptionSpec("directory", "DIR", "the directory to write the files to (default /etc/baton)"),
            OptionSpec("data", "DIR", "the data directory (default /var/lib/baton)"),
            OptionSpec("replace", nil, "discards the existing configuration and writes a new one"),
            OptionSpec("dry-run", nil, "prints the configuration and writes nothing"),
        ],
        examples: [
            "baton setup --upstream smtp.example.com:587 --user me --password-file /etc/baton/password",
            "baton setup --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --upstream smtp.example.com:587",
            "baton setup --provider sendgrid --password-file /etc/baton/sendgrid.key",
            "baton setup --from-postfix /etc/postfix --dry-run",
        ], run: setUp)
]

private func setUp(_ arguments: Arguments) async throws -> Int32 {
    let invitation = try arguments.plain(0...1, "the invitation that baton setup printed on the first host").first
    let directory = arguments.text("directory") ?? "/etc/baton"
    let path = directory + "/baton.json5"
    let existing = arguments.has("replace") ? nil : try existingConfiguration(at: path, in: directory)
    let data = arguments.text("data") ?? existing?.data ?? "/var/lib/baton"
    let invited = try invitation.map { text throws(UsageError) in try ClusterPlan(invitation: text) }
    var plan = try applyOptions(arguments, to: invited ?? existing?.plan)
    let knownSecret = firstLine(directory + "/cluster.secret")
    plan.secret = invited?.secret ?? knownSecret ?? newSecret()
    let node = arguments.text("node") ?? existing?.host
    let host = plan.hosts.isEmpty ? nil : try thisHost(of: plan.hosts, node)
    if let member = existing?.host, host != member || plan.secret != knownSecret {
        throw CommandFailure(
            "\(path) was not changed: \(member) would leave its cluster, or get another name or secret. "
                + "If that is intended, add --replace")
    }
    var text = plan.configuration(
        of: host, hostname: existing?.hostname ?? ownHostName(), directory: directory, data: data)
    var files = host == nil || plan.secret == knownSecret ? [:] : ["cluster.secret": Array((plan.secret + "\n").utf8)]
    var report = ""
    let postfix = arguments.text("from-postfix")
    if let postfix {
        let conversion = try convert(postfix, plan)
        text = plan.configuration(of: host, directory: directory, data: data, sections: conversion.lines)
        report = conversion.report
        files.merge(conversion.files) { $1 }
        files["postfix-differences.txt"] = Array(report.utf8)
    }
    if arguments.has("dry-run") {
        Output.write(text)
        Output.write(report, to: STDERR_FILENO)
        return 0
    }
    Output.write(report)
    try SetupFiles(directory: directory).install(text, files: files)
    Output.line("wrote \(path)")
    if !plan.relayFrom.isEmpty, plan.balancer.isEmpty {
        Output.error(
            "warning: a balancer or NAT gateway within \(plan.relayFrom.joined(separator: ", ")) would make this an "
                + "open relay; name a balancer with --balancer")
    }
    if let host, let former = formerNode(data), former != ClusterPlan.name(host) {
        // The data directory and its queue belong to another node name: the standalone node that the package started.
        Output.line("start the node with an empty queue; the queue of node \(former) is kept in \(data).before:")
        Output.line("\n    systemctl stop baton; mv \(data) \(data).before; systemctl start baton\n")
    } else {
        Output.line(
            postfix == nil
                ? "start the node: systemctl restart baton" : "for the cut-over, see postfix.md in the manual")
    }
    if invitation == nil, !plan.hosts.isEmpty, plan.hosts != existing?.plan.hosts || arguments.has("hosts") {
        let others = plan.hosts.filter { $0 != host }.joined(separator: ", ")
        Output.line(
            "then run this on \(others) (keep it private: it contains the cluster's secret):\n\n"
                + "    baton setup \(plan.invitation)\(postfix.map { " --from-postfix \($0.shellQuoted)" } ?? "")\n")
        Output.line(
            "mail is accepted once \(min(3, plan.hosts.count)) nodes are connected; to wait for all nodes, run: baton wait"
        )
    } else if invitation == nil, !plan.hosts.isEmpty {
        Output.line("only this host was changed: run the same command on the others")
    }
    return 0
}

private func convert(_ directory: String, _ plan: ClusterPlan) throws -> PostfixConversion {
    guard plan.upstream.isEmpty else {
        throw CommandFailure(
            "--from-postfix would replace the upstream \(plan.upstream); omit --upstream and --provider, "
                + "and discard an existing configuration with --replace")
    }
    let networks = try plan.relayFrom.map { text in
        guard let range = AddressRange(text) else {
            throw UsageError("--relay-from: expected an address or a network such as 10.0.0.0/24, got \(text)")
        }
        return range
    }
    let postfix = try PostfixDirectory(directory)
    do throws(ImportFailure) {
        return try PostfixConversion(
            postfix, relayFrom: networks.isEmpty ? nil : networks, balancer: plan.balancer.isEmpty ? nil : plan.balancer
        )
    } catch {
        throw CommandFailure("cannot convert \(directory): \(error.text)")
    }
}

extension PostfixConversion {
    fileprivate var report: String {
        var lines = differences.isEmpty ? [] : ["Differences from Postfix:"] + differences.map { "- " + printable($0) }
        if !ignored.isEmpty { lines.append("Not needed in Baton: " + printable(ignored.joined(separator: ", "))) }
        return lines.map { $0 + "\n" }.joined()
    }
}

private func firstLine(_ path: String) -> String? {
    FileContent.read(path).flatMap { String(decoding: $0, as: UTF8.self).split(separator: "\n").first.map(String.init) }
}

/// The name of the node that the data directory belongs to.
private func formerNode(_ data: String) -> String? {
    struct Identity: Decodable { var node: String }
    return FileContent.read(data + "/node.json").flatMap { try? JSONDecoder().decode(Identity.self, from: Data($0)) }?
        .node
}

/// The settings to carry over from an existing configuration file; nil if there are none.
private func existingConfiguration(at path: String, in directory: String) throws -> ExistingConfiguration? {
    guard let bytes = FileContent.read(path) else {
        if errno == ENOENT { return nil }
        throw SetupFiles.failure(path)
    }
    let text = String(decoding: bytes, as: UTF8.self)
    if ExistingConfiguration.isPlaceholder(text) { return nil }
    guard let existing = ExistingConfiguration(text, directory: directory) else {
        throw CommandFailure(
            "\(path) was not changed: it has edits that baton setup would lose. Make the change in that file "
                + "(see baton config example) and run baton reload, or discard the file with --replace")
    }
    return existing
}

/// Applies the options to `base`. Without a base, it prompts on a terminal for missing options.
private func applyOptions(_ arguments: Arguments, to base: ClusterPlan?) throws -> ClusterPlan {
    var plan = base ?? ClusterPlan()
    let isAsking = base == nil && !arguments.has("from-postfix") && isatty(STDIN_FILENO) == 1
    func answer(_ option: String, _ question: String, if isRelevant: Bool = true) -> String? {
        if let given = arguments.text(option) { return given }
        guard isAsking, isRelevant else { return nil }
        Output.write(Array("\(question): ".utf8), to: STDERR_FILENO)
        return readLine()
    }
    func list(_ text: String) -> [String] { text.split { $0 == "," || $0 == " " }.map(String.init) }
    plan.hosts =
        answer("hosts", "All hosts of the cluster, separated by commas (empty: only this one)").map(list) ?? plan.hosts
    guard plan.hosts.count != 1, Set(plan.hosts).count == plan.hosts.count else {
        throw UsageError("--hosts: expected three or more different hosts; for a single node, omit the option")
    }
    if let name = arguments.text("provider") {
        try plan.use(provider: name, arguments)
    } else if let option = (MailProvider.oauthOptions + ["region"]).first(where: arguments.has) {
        throw UsageError("--\(option) requires --provider")
    } else if let upstream = answer(
        "upstream", "Upstream server to deliver through, such as smtp.example.com:587 (empty: add it later)")
    {
        let former = ClusterPlan.host(of: plan.upstream)
        if ClusterPlan.host(of: upstream) != former {
            guard plan.user.isEmpty || arguments.has("user") else {
                throw UsageError(
                    "--upstream: \(upstream) would receive the password for \(former); "
                        + "give --user and --password-file, or --user '' for no login")
            }
            (plan.provider, plan.oauth) = (nil, nil)
        }
        plan.upstream = upstream
    }
    let userQuestion = "User name for the upstream (\(plan.provider?.userDescription ?? "empty: no login"))"
    plan.user = answer("user", userQuestion, if: !plan.upstream.isEmpty && plan.user.isEmpty) ?? plan.user
    if let file = answer(
        "password-file", "File that contains the password", if: !plan.user.isEmpty && plan.oauth == nil)
    {
        (plan.passwordFile, plan.oauth) = (file, nil)
    }
    if !plan.user.isEmpty, plan.upstream.isEmpty { throw UsageError("--user requires --upstream") }
    try plan.checkProviderLogin()
    plan.relayFrom =
        answer("relay-from", "Other hosts that may relay, such as 10.0.0.20 (empty: none)").map(list) ?? plan.relayFrom
    plan.balancer =
        answer("balancer", "Address of the load balancer in front of the nodes (empty: none)") ?? plan.balancer
    return plan
}

extension ClusterPlan {
    fileprivate mutating func use(provider name: String, _ arguments: Arguments) throws(UsageError) {
        guard let chosen = MailProvider(rawValue: name) else {
            throw UsageError("--provider: expected one of \(MailProvider.names), got \(name)")
        }
        guard !arguments.has("upstream") else {
            throw UsageError("--provider conflicts with --upstream: give only one")
        }
        let address = try chosen.address(region: arguments.text("region"))
        // If the upstream host changes, drop the credentials, so that the new host never receives the old one's.
        if ClusterPlan.host(of: address) != ClusterPlan.host(of: upstream) {
            (user, passwordFile, oauth) = (chosen == .sendgrid ? "apikey" : "", "", nil)
        }
        (provider, upstream) = (chosen, address)
        if let given = try chosen.oauth(arguments) { (oauth, passwordFile) = (given, "") }
    }

    fileprivate func checkProviderLogin() throws(UsageError) {
        guard let provider else { return }
        if user.isEmpty {
            throw UsageError("--provider \(provider.rawValue) needs --user with \(provider.userDescription)")
        }
        if provider == .sendgrid, user != "apikey" {
            throw UsageError("--user: SendGrid's user name is always apikey, got \(user); omit the option")
        }
        guard oauth == nil else { return }
        if passwordFile.isEmpty {
            let hasOAuth = provider == .microsoft365 || provider == .google
            throw UsageError(
                "--provider \(provider.rawValue) needs \(hasOAuth ? "--client-id and the other OAuth 2 options, or " : "")--password-file"
            )
        }
        if provider == .microsoft365 {
            Output.error("warning: Microsoft 365 is disabling password logins for SMTP; use OAuth 2 (--client-id)")
        }
    }
}

private func newSecret() -> String {
    // The system generator is cryptographically secure.
    Data((0..<32).map { _ in UInt8.random(in: 0 ... .max) }).base64EncodedString()
}

/// Which of the hosts this machine is, by its own addresses and names.
private func thisHost(of hosts: [String], _ given: String?) throws -> String {
    if let given {
        guard hosts.contains(given) else {
            throw UsageError("--node \(given): expected one of the hosts \(hosts.joined(separator: ", "))")
        }
        return given
    }
    var own: Set = [ownHostName(), String(ownHostName().prefix { $0 != "." })]
    var first: UnsafeMutablePointer<ifaddrs>?
    if getifaddrs(&first) == 0 {
        var next = first
        while let interface = next?.pointee {
            if let address = interface.ifa_addr { own.insert(text(of: address)) }
            next = interface.ifa_next
        }
        freeifaddrs(first)
    }
    guard let found = hosts.first(where: own.contains) else {
        throw CommandFailure(
            "no address of this machine matches \(hosts.joined(separator: ", ")); name this host with --node HOST")
    }
    return found
}

private func text(of address: UnsafeMutablePointer<sockaddr>) -> String {
    var buffer = [CChar](repeating: 0, count: Int(NI_MAXHOST))
    let isV4 = Int32(address.pointee.sa_family) == AF_INET
    let length = isV4 ? MemoryLayout<sockaddr_in>.size : MemoryLayout<sockaddr_in6>.size
    guard isV4 || Int32(address.pointee.sa_family) == AF_INET6,
        getnameinfo(address, socklen_t(length), &buffer, socklen_t(buffer.count), nil, 0, NI_NUMERICHOST) == 0
    else { return "" }
    return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
