internal import Configuration
internal import EventLoop
internal import Glibc
internal import Primitives

let setupCommands: [CommandSpec] = [
    CommandSpec(
        ["setup"], "writes or changes the configuration of a node or cluster", arguments: "[INVITATION]",
        options: [
            OptionSpec("hosts", "A,B,C", "all hosts by name or address, with this one (default: no cluster)"),
            OptionSpec("upstream", "HOST:PORT", "the server to deliver mail through; can be added later"),
            OptionSpec("provider", "NAME", MailProvider.names),
            OptionSpec("region", "REGION", "for ses, an AWS region; for mailgun, us or eu"),
            OptionSpec("role", "ROLE", "keeps the other upstreams: main, fallback, or none to remove this one"),
            OptionSpec("user", "NAME", "the user name for logging in to the upstream"),
            OptionSpec("password-file", "FILE", "file with the upstream password; - asks for it and stores it"),
            OptionSpec("ca-file", "FILE", "verifies the upstream with these authorities; it is copied"),
            OptionSpec("server-name", "NAME", "the name in the upstream's certificate (default: its host)"),
            OptionSpec("client-cert-file", "FILE", "shown to the upstream, with its chain; it is copied"),
            OptionSpec("client-key-file", "FILE", "that certificate's private key; it is copied"),
            OptionSpec("tenant", "ID", "OAuth 2 at microsoft365: the directory (tenant) ID"),
            OptionSpec("client-id", "ID", "OAuth 2: the application's client ID"),
            OptionSpec("client-secret-file", "FILE", "OAuth 2: file with the client secret, or -"),
            OptionSpec("refresh-token-file", "FILE", "OAuth 2 at google: file with the refresh token, or -"),
            OptionSpec("feedback-topic", "ARN", "for ses: the SNS topic that reports bounces and complaints"),
            OptionSpec("feedback-file", "FILE", "for other providers: file with their webhook's key, or -"),
            OptionSpec("bounce-from", "ADDRESS", "the sender of bounces; one that the providers accept"),
            OptionSpec("force-sender", "ADDRESS", "replaces the envelope sender and the From address"),
            OptionSpec("client", "NETWORK", "limits --force-sender to these clients, such as a printer"),
            OptionSpec("hostname", "NAME", "this host's name in the greeting, EHLO and Message-IDs"),
            OptionSpec("port", "PORT", "also accepts mail on this port, such as 25"),
            OptionSpec("remove-port", "PORT", "removes the SMTP listener on this port"),
            OptionSpec("add-services", "LIST", "any of submission, api, tracking and dashboard"),
            OptionSpec("services", "LIST", "the same, but turns off those that it does not name"),
            OptionSpec("public-name", "HOST", "the name by which clients reach the balancer, or a single node"),
            OptionSpec("certificate-file", "FILE", "the certificate for that name, with its chain; it is copied"),
            OptionSpec("key-file", "FILE", "the certificate's private key; it is copied"),
            OptionSpec("from-postfix", "DIR", "converts the Postfix configuration in this directory"),
            OptionSpec("add-relay-from", "NETWORK", "clients that need no login; never a balancer or NAT address"),
            OptionSpec("relay-from", "NETWORK", "the same, but drops those that it does not name"),
            OptionSpec("balancer", "ADDRESS", "load balancers that pass client addresses by the PROXY protocol"),
            OptionSpec("node", "HOST", "which of the hosts this machine is (default: detected by address)"),
            OptionSpec("zone", "NAME", "this host's site or availability zone; copies are spread over zones"),
            OptionSpec("directory", "DIR", "the directory to write the files to (default /etc/baton)"),
            OptionSpec("data", "DIR", "the data directory (default /var/lib/baton)"),
            OptionSpec("replace", nil, "discards the existing configuration and writes a new one"),
            OptionSpec("start", nil, "also puts the change into effect on this host, or starts the node"),
            OptionSpec("force", nil, "replaces a working login even if the upstream rejects the new one"),
            OptionSpec("yes", nil, "skips the confirmation before a port is closed or a network dropped"),
            OptionSpec("print", "WHAT", "changes nothing, and prints haproxy, ports, urls or invitation"),
            OptionSpec("dry-run", nil, "prints the configuration and writes nothing"),
        ],
        examples: [
            "baton setup --upstream smtp.example.com:587 --user me --password-file /etc/baton/password",
            "baton setup --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --upstream smtp.example.com:587",
            "baton setup --provider sendgrid --password-file - --role fallback --start",
            "baton setup --hostname relay.example.com --port 25 --add-services dashboard --start",
            "baton setup --from-postfix /etc/postfix --dry-run",
        ], run: setUp)
]

private func setUp(_ arguments: Arguments) async throws -> Int32 {
    let invitation = try arguments.positionals(0...1, "the invitation that baton setup printed on the first host").first
        .map(Invitation.init(text:))
    let files = SetupFiles(
        directory: arguments.text("directory").map { $0 == "." ? $0 : SetupFiles.absolute($0) } ?? "/etc/baton")
    let path = files.configurationPath
    if let topic = arguments.text("print") {
        if let other = arguments.firstGivenSetupOption(besides: ["print", "directory"]) {
            throw UsageError("--print changes nothing: run setup with --\(other) first")
        }
        Output.write(try DeploymentRequirements(path).text(of: topic))
        return 0
    }
    if arguments.has("certificate-file"), invitation == nil,
        arguments.firstGivenSetupOption(besides: ["certificate-file", "key-file", "directory"]) == nil,
        try renewCertificate(files, arguments)
    {
        return 0
    }
    if arguments.has("start"), arguments.has("from-postfix") || !files.isUsedBySystemdService {
        throw UsageError("--start conflicts with --from-postfix and --directory; start the node yourself")
    }
    let draft: SetupDraft
    do {
        draft = try await SetupDraft(arguments, invitation, in: files)
    } catch let problem as ConfigurationProblem {
        throw CommandFailure("\(path) was not changed: \(problem). Correct the file, or discard it with --replace")
    }
    if arguments.has("dry-run") {
        Output.write(draft.options.file.bytes)
        Output.write(draft.postfixDifferencesReport, to: STDERR_FILENO)
        printNotes(of: draft)
    } else {
        guard confirmLosses(of: draft) else { return 1 }
        try install(draft, in: files, isJoining: invitation != nil)
    }
    warnIfAllRecipientsAreRejected(draft.options.file, at: path)
    return 0
}

/// A conversion from Postfix may leave a relay that accepts nothing, which its long report would hide.
private func warnIfAllRecipientsAreRejected(_ file: ConfigurationEditor, at path: String) {
    let archive = file.strings("recipients.archive")
    guard !file.has("recipients.redirect"),
        let first = file.strings("recipients.allow").first(where: { !archive.contains($0) }),
        first == "!*" || first == "nobody.invalid"
    else { return }
    let remedy =
        first == "!*"
        ? "Replace what the differences from Postfix list first, or decide to do without it; then remove \"!*\" from"
        : "The differences from Postfix say why; name the recipients that may get mail in"
    Output.writeError("warning: this relay rejects all recipients. \(remedy) recipients.allow in \(path)")
}

private func confirmLosses(of draft: SetupDraft) -> Bool {
    let options = draft.options
    guard !options.losses.isEmpty, isatty(STDIN_FILENO) == 1, !options.arguments.has("yes") else { return true }
    for loss in options.losses { Output.writeError(printable(loss)) }
    return Output.confirmChange("continue?")
}

private func install(_ draft: SetupDraft, in files: SetupFiles, isJoining: Bool) throws {
    let (path, file, starts) = (files.configurationPath, draft.options.file, draft.options.arguments.has("start"))
    // The options may be about to repair an invalid file.
    let before = draft.previousConfiguration == nil ? nil : try? DeploymentRequirements(path)
    let changes = draft.previousConfiguration?.text.difference(
        to: file.text, ignoringOrderOf: [["rewrite"], ["routes"], ["smtp", "listeners"]])
    Output.write(draft.postfixDifferencesReport)
    // An interruption must not fall between writing the files and the start that proves them.
    for interruption in starts ? [SIGINT, SIGHUP] : [] { signal(interruption, SIG_IGN) }
    var change = SetupChange(draft, in: files)
    Output.writeLine(try change.write() ? "wrote \(path)" : "\(path) is unchanged")
    for line in changes ?? [] { Output.writeLine("    " + printable(line)) }
    printNotes(of: draft)
    warnOfCertificateNames(file, in: files.directory)
    let after = try DeploymentRequirements(path)
    let advice = SetupAdvice(
        draft: draft, files: files, previousDeployment: before, newDeployment: after,
        dataDirectoryNodeName: change.dataOwner, replacedNodeName: change.replacedNodeName)
    if !isJoining { Output.write(after.newPortsAndURLs(since: before)) }
    if starts {
        try change.putIntoEffect()
    } else if let step = try advice.stepForThisHost(isJoining: isJoining) {
        Output.writeLine(step)
    }
    for step in isJoining ? [] : try advice.stepsForOtherHosts() { Output.writeLine(step) }
    for interruption in starts ? [SIGINT, SIGHUP] : [] { signal(interruption, SIG_DFL) }
    if starts { runDoctorOnNewNode(at: after.configuration.node.dataDirectory) }
}

private func printNotes(of draft: SetupDraft) {
    for warning in draft.options.warnings { Output.writeError("warning: " + printable(warning)) }
    for note in draft.options.losses + draft.options.operatorNotes { Output.writeError("note: " + printable(note)) }
}

extension Arguments {
    func firstGivenSetupOption(besides allowed: Set<String>) -> String? {
        setupCommands.flatMap(\.options).map(\.name).first { has($0) && !allowed.contains($0) }
    }
}

/// Replaces only the certificate. Returns false if setup has installed none yet.
private func renewCertificate(_ files: SetupFiles, _ arguments: Arguments) throws -> Bool {
    // A file with a syntax error is reported by the full setup.
    guard let file = try? files.existingConfiguration()?.file,
        file.text.referencedFiles.contains(where: { $0.relativePath(in: files.directory) == "tls.pem" })
    else { return false }
    let given = ["tls.pem": arguments.text("certificate-file"), "tls.key": arguments.text("key-file")]
    _ = try files.install(file.bytes, files: given.compactMapValues { try $0.map(FileContent.readOrThrow) })
    // A rollback would bring back an even older certificate.
    if RollbackRecord(beside: files.configurationPath)?.previous.files["tls.pem"] != nil {
        try files.replaceRollbackRecord(with: nil)
    }
    warnOfCertificateNames(file, in: files.directory)
    Output.writeLine(
        "replaced the certificate, which the node loads by itself; in a cluster, do the same on the other hosts")
    return true
}

private func warnOfCertificateNames(_ file: ConfigurationEditor, in directory: String) {
    guard file.string("smtp.certificateFile") == "tls.pem", let name = file.publicHostname?.lowercased(),
        IPAddress(name) == nil,
        let names = TLSCertificate(file: directory + "/tls.pem")?.dnsNames,
        !names.contains(name), !names.contains("*." + (name.split(atFirst: ".")?.after ?? ""))
    else { return }
    Output.writeError(
        "warning: clients will reject the certificate, because it is for "
            + "\(printable(names.prefix(5).joined(separator: ", "))) and not for \(name)")
}
