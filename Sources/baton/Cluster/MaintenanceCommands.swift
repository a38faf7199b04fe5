internal import Admin
internal import Glibc
internal import Primitives

private let reason = OptionSpec("reason", "TEXT", "a reason to record with the change")

let maintenanceCommands = [
    CommandSpec(
        ["drain"], "moves a node's work to the other nodes, until baton resume", arguments: "[NODE]",
        options: [
            OptionSpec("check", nil, "only reports whether the cluster can run without the node"),
            OptionSpec("no-wait", nil, "returns without waiting for the drain to finish"),
            OptionSpec("yes", nil, "drains even if the cluster cannot run without the node"), reason,
        ] + AdminClient.options,
        examples: ["baton drain --check b", "baton drain b --reason 'new disk'"],
        details: """
            NODE defaults to the node that the command connects to. The command shows progress until all work has moved;
            interrupting it does not stop the drain. The node stays drained across restarts. Exit 1: the drain failed
            or, with --check, is not safe. JSON: done (success), text (the result in words), silent[] (unreachable
            nodes). With --check, the JSON has node, state, drained, safe, reasons[] (why a drain is unsafe),
            liveNodesAfter (nodes that would remain), needed (nodes that make a majority), and the node's numbers of
            journals, messages and clients.
            """,
        run: drain),
    CommandSpec(
        ["resume"], "returns a drained node to service", arguments: "[NODE]", options: [reason] + AdminClient.options,
        examples: ["baton resume b"],
        details: """
            NODE defaults to the node that the command connects to.
            JSON: done (success), text (the result in words), silent[] (unreachable nodes).
            """, run: resume),
    CommandSpec(
        ["node", "forget"], "removes a node from the cluster permanently", arguments: "NODE",
        options: [OptionSpec("yes", nil, "skips the confirmation")] + AdminClient.options,
        examples: ["baton node forget c"],
        details: """
            The other nodes stop waiting for the removed node. A live node cannot be removed. The node's copies of the
            queue are never used again, even if its disk is recovered; to rejoin, it must start with an empty data
            directory.
            JSON: done (success), text (the result in words), silent[] (unreachable nodes).
            """,
        run: forget),
    CommandSpec(
        ["reload"], "reloads the node's configuration file", options: AdminClient.options,
        examples: ["baton reload"],
        details: """
            Lists the changed settings, and those that take effect only after a restart. SIGHUP also reloads the
            configuration. Exit 1: the file has errors, and the old configuration stays in effect. JSON: changed[] (the
            settings that changed), restart[] (those that need a restart).
            """,
        run: reload),
    CommandSpec(
        ["cluster", "finalize"], "completes an upgrade by enabling newer data formats",
        arguments: "[VERSION]", options: [OptionSpec("yes", nil, "skips the confirmation")] + AdminClient.options,
        examples: ["baton cluster finalize", "baton cluster finalize 2"],
        details: """
            Without VERSION, shows the active protocol version, the newest available one, and the nodes that prevent a
            switch. With VERSION, switches the cluster to that version. Every node must support it (PROTOCOLS in baton
            nodes), including nodes that are down but have not been removed with baton node forget. Before the switch
            you can still downgrade. After the switch, older binaries cannot start on the data or connect to the
            cluster. JSON: done (success), text (the result in words), silent[] (unreachable nodes). Without VERSION,
            the JSON has active and newest (protocol versions) and keptBackBy[] (the nodes that do not support the
            newest).
            """,
        run: finalize),
]

/// The node given as an argument, or else the responding node.
private func subject(_ arguments: Arguments, _ client: AdminClient) throws -> String {
    let names = try arguments.plain(0...1, "the name of one node")
    if let name = names.first { return name }
    return (try client.get("/api/v1/status?scope=local", as: StatusAnswer.self)).from
}

private func body(_ arguments: Arguments, version: Int? = nil) -> CommandBody {
    CommandBody(
        by: Output.environment("SUDO_USER") ?? Output.environment("USER") ?? "admin", reason: arguments.text("reason"),
        version: version)
}

private func drain(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    let node = try subject(arguments, client)
    let path = "/api/v1/nodes/\(encoded(node))/drain"
    let bytes = try client.ask("GET", path)
    let check: DrainCheckAnswer = try client.decode(bytes)
    if arguments.has("check") {
        Output.write(arguments.has("json") ? bytes : Array(DrainText.check(check).utf8))
        return check.safe ? 0 : 1
    }
    if !check.safe, !check.drained, !arguments.has("yes") {
        Output.error(DrainText.check(check) + "")
        guard isatty(STDIN_FILENO) == 1, Output.confirm("drain \(node) anyway?") else {
            throw CommandFailure("nothing was done; to drain \(node) anyway, add --yes")
        }
    }
    let said = try client.ask("POST", path, body: JSONText.bytes(body(arguments)))
    let answer: DoneAnswer = try client.decode(said)
    if arguments.has("json") { Output.write(said) } else { Output.line(answer.text) }
    guard !arguments.has("no-wait") else { return 0 }
    return try follow(node, client, isQuiet: arguments.has("json"))
}

/// Shows progress until the drain finishes or the node goes down.
private func follow(_ node: String, _ client: AdminClient, isQuiet: Bool) throws -> Int32 {
    var last = ""
    while true {
        let check: DrainCheckAnswer = try client.get("/api/v1/nodes/\(encoded(node))/drain")
        let line = DrainText.progress(check)
        if line != last, !isQuiet { Output.line(line) }
        last = line
        if check.state == "drained" || check.state == "down" { return 0 }
        usleep(250_000)
    }
}

enum DrainText {
    static func check(_ check: DrainCheckAnswer) -> String {
        var lines = [
            check.safe
                ? "safe: \(check.node) can be drained, \(counted(check.liveNodesAfter, "node")) would remain, "
                    + "\(check.needed) needed" : "not safe to drain \(check.node)"
        ]
        for reason in check.reasons { lines += folded(reason, TextTable.width - 2).map { "  \($0)" } }
        lines.append("current work: \(progress(check))")
        return lines.joined(separator: "\n") + "\n"
    }

    static func progress(_ check: DrainCheckAnswer) -> String {
        "\(check.node) is \(check.state) · owns \(counted(check.journals, "journal")), "
            + "\(counted(check.messages, "message")) · \(counted(check.clients, "client"))"
    }
}

private func resume(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    let node = try subject(arguments, client)
    return try command(client, "/api/v1/nodes/\(encoded(node))/resume", arguments)
}

private func forget(_ arguments: Arguments) async throws -> Int32 {
    let node = try arguments.plain(1...1, "the name of one node")[0]
    let client = try AdminClient(arguments)
    if !arguments.has("yes") {
        guard isatty(STDIN_FILENO) == 1 else {
            throw UsageError("cannot ask for confirmation without a terminal; add --yes")
        }
        guard Output.confirm("remove \(node) permanently, and lose any mail that is only on its disk?") else {
            throw CommandFailure("nothing was done")
        }
    }
    return try command(client, "/api/v1/nodes/\(encoded(node))/forget", arguments)
}

private func finalize(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    guard let text = try arguments.plain(0...1, "a version").first else { return try tellVersion(client, arguments) }
    guard let version = Int(text), version > 0 else { throw UsageError("expected a version such as 1, got \(text)") }
    if !arguments.has("yes") {
        guard isatty(STDIN_FILENO) == 1 else {
            throw UsageError("cannot ask for confirmation without a terminal; add --yes")
        }
        guard Output.confirm("switch to version \(version)? Older binaries will no longer start on this data") else {
            throw CommandFailure("nothing was done")
        }
    }
    return try command(client, "/api/v1/cluster/finalize", arguments, version: version)
}

private func tellVersion(_ client: AdminClient, _ arguments: Arguments) throws -> Int32 {
    let status: StatusAnswer = try client.get("/api/v1/status")
    guard let version = status.version else {
        throw CommandFailure("\(status.from) is too old to report its protocol version; upgrade it or ask another node")
    }
    Output.write(arguments.has("json") ? try JSONText.bytes(version) : Array(VersionText.say(version).utf8))
    return 0
}

enum VersionText {
    static func say(_ version: VersionAnswer) -> String {
        var lines = ["active: version \(version.active), which all nodes write"]
        if version.newest == version.active {
            lines.append("no node supports a newer version")
        } else if version.automatic == true {
            lines.append("this new cluster switches to version \(version.newest) once all configured nodes have met")
            lines.append("to switch without waiting for them, run: baton cluster finalize \(version.newest)")
        } else if version.keptBackBy.isEmpty {
            lines.append(
                "all nodes support version \(version.newest); to switch, run: baton cluster finalize \(version.newest)")
        } else {
            lines.append(
                "version \(version.newest) is not yet supported by \(version.keptBackBy.joined(separator: ", "))")
            lines.append("upgrade those nodes, or remove any that are permanently gone: baton node forget NODE")
        }
        return lines.joined(separator: "\n") + "\n"
    }
}

private func command(
    _ client: AdminClient, _ path: String, _ arguments: Arguments, version: Int? = nil
) throws -> Int32 {
    let bytes = try client.ask("POST", path, body: JSONText.bytes(body(arguments, version: version)))
    let answer: DoneAnswer = try client.decode(bytes)
    Output.write(arguments.has("json") ? bytes : Array((answer.text + "\n" + silence(answer.silent)).utf8))
    return answer.done ? 0 : 1
}

private func reload(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments, invalidConfiguration: 1)
    let answer: ReloadAnswer = try client.post("/api/v1/reload", [String: String]())
    if arguments.has("json") {
        Output.write(try JSONText.bytes(answer))
        return 0
    }
    Output.line(
        answer.changed.isEmpty ? "reloaded; no setting changed" : "changed: \(answer.changed.joined(separator: ", "))")
    if !answer.restart.isEmpty {
        Output.line("takes effect at the next start: \(answer.restart.joined(separator: ", "))")
    }
    return 0
}
