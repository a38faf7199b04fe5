internal import Configuration
internal import FoundationEssentials
internal import Glibc
internal import Platform
internal import Relay

let setupCommands = [
    CommandSpec(
        ["setup"], "writes the configuration for a node or a new cluster", arguments: "[INVITATION]",
        options: [
            OptionSpec("hosts", "A,B,C", "names or addresses of all hosts, including this one (default: no cluster)"),
            OptionSpec("upstream", "HOST:PORT", "the server to deliver mail through; can be added later"),
            OptionSpec("user", "NAME", "the user name for logging in to the upstream"),
            OptionSpec(
                "password-file", "FILE", "file with the upstream password, on each host, private to Baton's user"),
            OptionSpec(
                "relay-from", "NETWORK", "clients that may relay without a login; never a balancer or NAT address"),
            OptionSpec("balancer", "ADDRESS", "a load balancer that passes client addresses by the PROXY protocol"),
            OptionSpec("node", "HOST", "which of the hosts this machine is (default: detected by address)"),
            OptionSpec("directory", "DIR", "the directory to write the files to (default /etc/baton)"),
            OptionSpec("data", "DIR", "the data directory (default /var/lib/baton)"),
            OptionSpec("replace", nil, "discards the existing configuration and writes a new one"),
        ],
        examples: [
            "baton setup --upstream smtp.example.com:587 --user me --password-file /etc/baton/password",
            "baton setup --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --upstream smtp.example.com:587",
        ],
        details: """
            Writes baton.json5 and, for a cluster, cluster.secret. For a new configuration, setup prompts on a terminal
            for missing values. In a file that setup wrote earlier, only the given options change; a file with other
            settings or comments is refused. The previous file is kept as baton.json5.before. Port 465 in --upstream
            turns on the implicitTls setting. For a cluster, setup prints a command with an invitation to run on the
            other hosts. Keep the invitation private: it contains the cluster's secret. Exit 1: the configuration was
            not changed.
            """,
        run: setUp)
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
    let text = plan.configuration(
        of: host, hostname: existing?.hostname ?? ownHostName(), directory: directory, data: data)
    try install(text, secret: host == nil || plan.secret == knownSecret ? nil : plan.secret, in: directory)
    Output.line("wrote \(path)")
    if !plan.relayFrom.isEmpty, plan.balancer.isEmpty {
        Output.error(
            "warning: a balancer or NAT gateway within \(plan.relayFrom.joined(separator: ", ")) would make this an "
                + "open relay; name a balancer with --balancer")
    }
    if let host, let former = formerNode(data), former != ClusterPlan.name(host) {
        // The package started a node alone, with a name and a queue of its own.
        Output.line("start the node with an empty queue; the queue of node \(former) is kept in \(data).before:")
        Output.line("\n    systemctl stop baton; mv \(data) \(data).before; systemctl start baton\n")
    } else {
        Output.line("start the node: systemctl restart baton")
    }
    if invitation == nil, !plan.hosts.isEmpty, plan.hosts != existing?.plan.hosts || arguments.has("hosts") {
        let others = plan.hosts.filter { $0 != host }.joined(separator: ", ")
        Output.line(
            "then run this on \(others) (keep it private: it contains the cluster's secret):\n\n    baton setup \(plan.invitation)\n"
        )
        Output.line(
            "mail is accepted once \(min(3, plan.hosts.count)) nodes are connected; to wait for that, run: baton wait")
    } else if invitation == nil, !plan.hosts.isEmpty {
        Output.line("only this host was changed: run the same command on the others")
    }
    return 0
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

/// Nil if there is nothing to preserve.
private func existingConfiguration(at path: String, in directory: String) throws -> ExistingConfiguration? {
    guard let bytes = FileContent.read(path) else {
        if errno == ENOENT { return nil }
        throw failure(path)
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

/// Without a plan to start from, it asks on a terminal for the missing options.
private func applyOptions(_ arguments: Arguments, to base: ClusterPlan?) throws -> ClusterPlan {
    var plan = base ?? ClusterPlan()
    let isAsking = base == nil && isatty(STDIN_FILENO) == 1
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
    if let upstream = answer(
        "upstream", "Upstream server to deliver through, such as smtp.example.com:587 (empty: add it later)")
    {
        let former = ClusterPlan.host(of: plan.upstream)
        if !plan.user.isEmpty, !arguments.has("user"), ClusterPlan.host(of: upstream) != former {
            throw UsageError(
                "--upstream: \(upstream) would receive the password for \(former); "
                    + "give --user and --password-file, or --user '' for no login")
        }
        plan.upstream = upstream
    }
    plan.user = answer("user", "User name for the upstream (empty: no login)", if: !plan.upstream.isEmpty) ?? plan.user
    plan.passwordFile =
        answer("password-file", "File that contains the password", if: !plan.user.isEmpty) ?? plan.passwordFile
    if !plan.user.isEmpty, plan.upstream.isEmpty { throw UsageError("--user requires --upstream") }
    plan.relayFrom =
        answer("relay-from", "Other hosts that may relay, such as 10.0.0.20 (empty: none)").map(list) ?? plan.relayFrom
    plan.balancer =
        answer("balancer", "Address of the load balancer in front of the nodes (empty: none)") ?? plan.balancer
    return plan
}

private func newSecret() -> String {
    // The system generator is cryptographically secure.
    Data((0..<32).map { _ in UInt8.random(in: 0 ... .max) }).base64EncodedString()
}

/// Replaces the configuration, and the secret if one is given, provided that the result is valid.
private func install(_ text: String, secret: String?, in directory: String) throws {
    let (path, secretPath) = (directory + "/baton.json5", directory + "/cluster.secret")
    let draft = path + ".new"
    try write(Array(text.utf8), to: draft)
    defer { unlink(draft) }
    // The check reads the secret, so that is written first.
    let formerSecret = FileContent.read(secretPath)
    if let secret { try write(Array((secret + "\n").utf8), to: secretPath) }
    let reading = Configuration.load(path: draft)
    for error in reading.errors { Output.error("\(path): \(error)") }
    for warning in reading.warnings { Output.error("\(path): warning: \(warning)") }
    if secret != nil, let formerSecret {
        try write(formerSecret, to: reading.errors.isEmpty ? secretPath + ".before" : secretPath)
    }
    guard reading.errors.isEmpty else { throw CommandFailure("\(path) was not changed: the result would be invalid") }
    if let former = FileContent.read(path) { try write(former, to: path + ".before") }
    guard rename(draft, path) == 0 else { throw failure(path) }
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

/// Readable by root and the group that the directory belongs to: Baton's.
private func write(_ bytes: [UInt8], to path: String) throws {
    let directory = String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)])
    if access(directory, F_OK) != 0 {
        do throws(FileError) { try makeDirectory(directory) } catch { throw CommandFailure(error.description) }
        // Baton's user finds its files there.
        chmod(directory, 0o755)
    }
    guard FileContent.write(bytes, to: path) else { throw failure(path) }
    var status = stat()
    guard let user = getpwnam("baton"), stat(directory, &status) == 0, getuid() == 0 else { return }
    // A secret that others can read is refused.
    guard chown(path, user.pointee.pw_uid, user.pointee.pw_gid) == 0 else { throw failure(path) }
}

private func failure(_ path: String) -> CommandFailure {
    CommandFailure(
        "\(path): \(String(cString: strerror(errno)))\(errno == EACCES ? "; run setup as root, or choose another --directory" : "")"
    )
}
