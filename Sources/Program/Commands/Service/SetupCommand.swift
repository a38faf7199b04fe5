internal import AdminTypes
internal import Configuration
internal import EventLoop
internal import FoundationEssentials
internal import Glibc
internal import NodeServices
internal import Platform
internal import PostfixImport
internal import Primitives
internal import Relay

let setupCommands: [CommandSpec] = [
    CommandSpec(
        ["setup"], "writes the configuration for a node or a new cluster", arguments: "[INVITATION]",
        options: [
            OptionSpec("hosts", "A,B,C", "all hosts by name or address, with this one (default: no cluster)"),
            OptionSpec("upstream", "HOST:PORT", "the server to deliver mail through; can be added later"),
            OptionSpec("provider", "NAME", MailProvider.names),
            OptionSpec("region", "REGION", "for ses, an AWS region; for mailgun, us or eu"),
            OptionSpec("role", "ROLE", "keeps the other upstreams: main, fallback, or none to remove this one"),
            OptionSpec("user", "NAME", "the user name for logging in to the upstream"),
            OptionSpec("password-file", "FILE", "file with the upstream password; - asks for it and stores it"),
            OptionSpec("tenant", "ID", "OAuth 2 at microsoft365: the directory (tenant) ID"),
            OptionSpec("client-id", "ID", "OAuth 2: the application's client ID"),
            OptionSpec("client-secret-file", "FILE", "OAuth 2: file with the client secret, or -"),
            OptionSpec("refresh-token-file", "FILE", "OAuth 2 at google: file with the refresh token, or -"),
            OptionSpec("feedback-topic", "ARN", "for ses: the SNS topic that reports bounces and complaints"),
            OptionSpec("feedback-file", "FILE", "for other providers: file with their webhook's key, or -"),
            OptionSpec("bounce-from", "ADDRESS", "the sender of bounces; one that the providers accept"),
            OptionSpec("services", "LIST", "any of submission, api, tracking and dashboard"),
            OptionSpec("public-name", "HOST", "the name by which clients reach the balancer, or a single node"),
            OptionSpec("certificate-file", "FILE", "the certificate for that name, with its chain; it is copied"),
            OptionSpec("key-file", "FILE", "the certificate's private key; it is copied"),
            OptionSpec("from-postfix", "DIR", "converts the Postfix configuration in this directory"),
            OptionSpec(
                "relay-from", "NETWORK", "clients that may relay without a login; never a balancer or NAT address"),
            OptionSpec("balancer", "ADDRESS", "load balancers that pass client addresses by the PROXY protocol"),
            OptionSpec("node", "HOST", "which of the hosts this machine is (default: detected by address)"),
            OptionSpec("zone", "NAME", "this host's site or availability zone; copies are spread over zones"),
            OptionSpec("directory", "DIR", "the directory to write the files to (default /etc/baton)"),
            OptionSpec("data", "DIR", "the data directory (default /var/lib/baton)"),
            OptionSpec("replace", nil, "discards the existing configuration and writes a new one"),
            OptionSpec("start", nil, "also starts or restarts the node with systemctl"),
            OptionSpec("print", "WHAT", "changes nothing, and prints haproxy, ports, urls or invitation"),
            OptionSpec("dry-run", nil, "prints the configuration and writes nothing"),
        ],
        examples: [
            "baton setup --upstream smtp.example.com:587 --user me --password-file /etc/baton/password",
            "baton setup --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --upstream smtp.example.com:587",
            "baton setup --provider sendgrid --password-file - --role fallback --start",
            "baton setup --from-postfix /etc/postfix --dry-run",
        ], run: setUp)
]

private func setUp(_ arguments: Arguments) async throws -> Int32 {
    let invitation = try arguments.plain(0...1, "the invitation that baton setup printed on the first host").first
        .map(Invitation.init(text:))
    // Make paths absolute: the node resolves relative ones against the configuration's directory. Only `--directory .` is safe.
    func absolute(_ path: String) -> String {
        path.isEmpty || path.hasPrefix(bytes: "/") ? path : FileAccess.resolved(".") + "/" + path
    }
    let directory = arguments.text("directory").map { $0 == "." ? $0 : absolute($0) } ?? "/etc/baton"
    let (path, postfix) = (directory + "/baton.json5", arguments.text("from-postfix"))
    if let topic = arguments.text("print") {
        if let other = arguments.setupOption(besides: ["print", "directory"]) {
            throw UsageError("--print changes nothing: run setup with --\(other) first")
        }
        Output.write(try Deployment(path).text(of: topic))
        return 0
    }
    if arguments.has("certificate-file"), invitation == nil,
        arguments.setupOption(besides: ["certificate-file", "key-file", "directory"]) == nil,
        try renewCertificate(SetupFiles(directory: directory), arguments)
    {
        return 0
    }
    let starts = arguments.has("start")
    if starts, postfix != nil || FileAccess.resolved(directory) != FileAccess.resolved("/etc/baton") {
        throw UsageError("--start conflicts with --from-postfix and --directory; start the node yourself")
    }
    let existing = arguments.has("replace") ? nil : try existingConfiguration(at: path, in: directory)
    let (data, hostname) = (
        arguments.text("data").map(absolute) ?? existing?.data ?? "/var/lib/baton", existing?.hostname ?? ownHostName()
    )
    let sharedOption = arguments.setupOption(besides: [
        "hosts", "node", "zone", "directory", "data", "replace", "start", "dry-run",
    ])
    if let invitation, invitation.plan == nil, let sharedOption {
        throw UsageError("--\(sharedOption): a joining host gets its settings from the cluster; omit the option")
    }
    let base = invitation.map { $0.plan ?? ClusterPlan(hosts: $0.hosts) } ?? existing?.plan
    var options = SetupOptions(
        arguments: arguments, directory: directory,
        isAsking: base == nil && postfix == nil && !starts && !arguments.has("services")
            && isatty(STDIN_FILENO) == 1, plan: base ?? ClusterPlan())
    try options.apply()
    options.plan.zone = arguments.text("zone") ?? existing?.plan.zone ?? ""
    let (plan, knownSecret) = (options.plan, firstLine(directory + "/cluster.secret"))
    let secret = invitation?.secret ?? knownSecret ?? SetupOptions.newSecret()
    let host = plan.hosts.isEmpty ? nil : try thisHost(of: plan.hosts, arguments.text("node") ?? existing?.host)
    if let member = existing?.host, host != member || secret != knownSecret {
        throw CommandFailure(
            "\(path) was not changed: \(member) would leave its cluster, or get another name or secret. "
                + "If that is intended, add --replace")
    }
    var text = plan.configuration(of: host, hostname: hostname, directory: directory, data: data)
    var (files, report) = (options.files, "")
    if let postfix {
        let conversion = try convert(postfix, plan)
        text = plan.configuration(of: host, directory: directory, data: data, sections: conversion.lines)
        report = conversion.report
        files.merge(conversion.files) { $1 }
        files["postfix-differences.txt"] = Array(report.utf8)
    } else if let invitation, sharedOption == nil,
        invitation.plan?.upstreams.flatMap(\.loginFiles).allSatisfy(options.exists) != true
    {
        (text, files) = try await JoinSettings.fetch(invitation, hostname: hostname, directory: directory) {
            ClusterPlan(hosts: plan.hosts, zone: plan.zone).configuration(
                of: host, directory: directory, data: data, sections: $0)
        }
    }
    if host != nil, secret != knownSecret { files["cluster.secret"] = Array((secret + "\n").utf8) }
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
    if let removed = existing?.plan.relayFrom.filter({ !plan.relayFrom.contains($0) }), !removed.isEmpty {
        Output.error(
            "warning: --relay-from replaces the list, so \(removed.joined(separator: ", ")) may no longer relay")
    }
    warnOfCertificateNames(text, in: directory)
    let owner = formerNode(data)
    // The data directory may belong to a node with another name, such as the standalone node that the package started.
    let former = host == nil || owner == host.map(ClusterPlan.name) ? nil : owner
    if starts {
        try await startNode(SetupFiles(directory: directory), replacing: former)
    } else if let former {
        Output.line("start the node with an empty queue; the queue of node \(former) is kept in \(data).before:")
        Output.line("\n    systemctl stop baton; mv \(data) \(data).before; systemctl start baton\n")
    } else {
        Output.line(
            postfix == nil
                ? "start the node: systemctl restart baton" : "for the cut-over, see postfix.md in the manual")
    }
    defer { if starts { examineNewNode(at: data) } }
    guard invitation == nil else { return 0 }
    let deployment = try Deployment(path)
    Output.write(deployment.ports + deployment.urls)
    guard host != nil else { return 0 }
    if owner == nil || former != nil || plan.hosts != existing?.plan.hosts || arguments.has("hosts") {
        let others = plan.hosts.filter { $0 != host }.joined(separator: ", ")
        let invitation = Invitation(hosts: plan.hosts, secret: secret, plan: starts ? nil : plan)
        let more = postfix.map { " --from-postfix \($0.shellQuoted)" } ?? (starts ? " --start" : "")
        Output.line(
            """
            once this node runs, run this on \(others) (keep it private: it contains the cluster's secret):

                baton setup \(invitation.text)\(plan.zone.isEmpty ? "" : " --zone ITS-ZONE")\(more)

            mail is accepted once \(min(3, plan.hosts.count)) nodes are connected; to wait for all nodes, run: baton wait
            """)
    } else if ["relay-from", "balancer", "certificate-file"].contains(where: arguments.has) {
        // `config apply` would not help here, because it does not copy certificates or listener addresses.
        Output.line("only this host was changed: run the same command on the others")
    } else {
        Output.line("only this host was changed; to change the shared settings on all: baton config apply \(path)")
    }
    if !plan.balancer.isEmpty { Output.line("for the balancer's configuration, run: baton setup --print haproxy") }
    return 0
}

extension Arguments {
    fileprivate func setupOption(besides allowed: Set<String>) -> String? {
        setupCommands.flatMap(\.options).map(\.name).first { has($0) && !allowed.contains($0) }
    }
}

/// Replaces only the certificate, which also works for an edited configuration. Returns false if setup has installed none yet.
private func renewCertificate(_ files: SetupFiles, _ arguments: Arguments) throws -> Bool {
    let text = FileContent.read(files.configurationPath).map { String(decoding: $0, as: UTF8.self) }
    guard let text, text.contains(bytes: "\"tls.pem\"") else { return false }
    let given = ["tls.pem": arguments.text("certificate-file"), "tls.key": arguments.text("key-file")]
    try files.install(text, files: given.compactMapValues { try $0.map(FileContent.require) })
    warnOfCertificateNames(text, in: files.directory)
    Output.line(
        "replaced the certificate, which the node loads by itself; in a cluster, do the same on the other hosts")
    return true
}

private func warnOfCertificateNames(_ configuration: String, in directory: String) {
    guard let name = ClusterPlan.publicName(in: configuration)?.lowercased(), IPAddress(name) == nil,
        let names = TLSCertificate(file: directory + "/tls.pem")?.names,
        !names.contains(name), !names.contains("*." + (name.split(atFirst: ".")?.after ?? ""))
    else { return }
    Output.error(
        "warning: clients will reject the certificate, because it is for "
            + "\(printable(names.prefix(5).joined(separator: ", "))) and not for \(name)")
}

/// Restarts the service. The data of a `former` node is set aside, provided that it holds no mail.
private func startNode(_ files: SetupFiles, replacing former: String?) async throws {
    func systemctl(_ action: String) throws {
        guard system("systemctl \(action) baton") == 0 else {
            throw CommandFailure(
                "systemctl \(action) baton failed; see: journalctl -u baton -n 5. "
                    + "Once the node runs, continue with: baton setup --print ports (or urls, invitation)")
        }
    }
    let reading = try ServiceCheck.load(files.configurationPath)
    let data = try files.require(reading, or: "the node was not started").node.dataDirectory
    if let former {
        Output.line("checking the queue of the former node \(former)")
        guard await Baton.run(["wait", "--for", "empty", "--timeout", "10s", "--data", data], serve: { _ in 1 }) == 0
        else {
            throw CommandFailure(
                "the node was not started, because the former node \(former) may still have mail. Try again when its "
                    + "queue is empty, or give up that mail: systemctl stop baton; mv \(data) \(data).before")
        }
        try systemctl("stop")
        // Move the files into a subdirectory, because the data directory may be a mount point. Move `node.json` last, because it
        // identifies the owner of any files that remain after an interruption.
        let (entries, kept) = (try directoryEntries(data), "\(data)/before-\(time(nil))")
        guard mkdir(kept, 0o700) == 0 else { throw SetupFiles.failure(kept) }
        for name in entries.filter({ !["lost+found", "node.json"].contains($0) }) + ["node.json"] {
            guard rename("\(data)/\(name)", "\(kept)/\(name)") == 0 else { throw SetupFiles.failure("\(data)/\(name)") }
        }
        Output.line("moved the data of the former node \(former), with any keys, users and history, to \(kept)")
    }
    try systemctl("restart")
    Output.line("started the node")
}

/// Prints what `baton doctor` finds on this node. Its peers are left out, because they may not be set up yet.
private func examineNewNode(at data: String) {
    do {
        let client = AdminClient(.unix(data + "/admin.sock"))
        var answer = try client.call(Endpoints.examination.query("scope", "local"))
        answer.lines.removeAll { $0.check == "peer" }
        Output.write("\n" + DoctorText.text(answer))
    } catch {
        Output.error(
            "warning: the node is untested (\((error as? CommandFailure)?.text ?? "\(error)")); run: baton doctor")
    }
}

private func convert(_ directory: String, _ plan: ClusterPlan) throws -> PostfixConversion {
    if let upstream = plan.upstreams.first {
        throw CommandFailure(
            "--from-postfix would replace the upstream \(upstream.address); omit --upstream and --provider, "
                + "and discard an existing configuration with --replace")
    }
    guard plan.publicName.isEmpty, plan.bounceFrom.isEmpty else {
        throw UsageError("--from-postfix conflicts with --public-name, --services and --bounce-from")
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

/// The settings to carry over from an existing configuration file; nil if the file is missing or only a placeholder.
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
                + "(see baton config example) and run baton config apply, or discard the file with --replace")
    }
    return existing
}

/// Finds this machine among `hosts` by its addresses and host name, unless `given` names the host.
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
    guard let found = hosts.first(where: { own.contains(ClusterPlan.host(of: $0)) }) else {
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
