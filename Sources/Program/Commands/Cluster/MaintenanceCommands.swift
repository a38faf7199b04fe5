internal import AdminTypes
internal import ClusterStatus
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

private let changeReasonOption = OptionSpec("reason", "TEXT", "a reason to record with the change")

let maintenanceCommands = [
    CommandSpec(
        ["drain"], "moves a node's work to the other nodes, until baton resume", arguments: "[NODE]",
        options: [
            OptionSpec("check", nil, "only reports whether the cluster can run without the node"),
            OptionSpec("no-wait", nil, "returns without waiting for the drain to finish"),
            OptionSpec("timeout", "DURATION", "replaces delivery.drainTimeout, to wait longer for busy clients"),
            OptionSpec("yes", nil, "drains even if the cluster cannot run without the node"), changeReasonOption,
        ] + AdminClient.options,
        examples: ["baton drain --check b", "baton drain b --reason 'new disk'", "baton drain b --timeout 10m"],
        run: drain),
    CommandSpec(
        ["resume"], "returns a drained node to service", arguments: "[NODE]",
        options: [changeReasonOption] + AdminClient.options,
        examples: ["baton resume b"], run: resume),
    CommandSpec(
        ["node", "remove"], "moves the mail of nodes to the others, and then forgets them", arguments: "NODE…",
        options: [
            OptionSpec("timeout", "1h", "the maximum time to wait; run the command again to continue"),
            OptionSpec("yes", nil, "skips the confirmation"), changeReasonOption,
        ] + AdminClient.options,
        examples: ["baton node remove a b"], run: removeNodes),
    CommandSpec(
        ["node", "forget"], "removes a lost node from the cluster permanently", arguments: "NODE",
        options: [
            OptionSpec("accept-loss", nil, "also without a majority, or if mail needs the node's disk"),
            OptionSpec("yes", nil, "skips the confirmation"),
        ] + AdminClient.options,
        examples: ["baton node forget c"], run: forgetNode),
    CommandSpec(
        ["cluster", "finalize"], "completes an upgrade by enabling newer data formats",
        arguments: "[VERSION]", options: [OptionSpec("yes", nil, "skips the confirmation")] + AdminClient.options,
        examples: ["baton cluster finalize", "baton cluster finalize 4"], run: finalizeUpgrade),
    CommandSpec(
        ["cluster", "accept-loss"], "sends waiting mail although opt-outs or rules are lost",
        options: [OptionSpec("yes", nil, "skips the confirmation on a terminal"), changeReasonOption]
            + AdminClient.options,
        examples: ["baton cluster accept-loss --reason 'imported the latest export'"], run: acceptLoss),
]

/// The node given as an argument, or else the responding node.
private func targetNode(_ arguments: Arguments, _ client: AdminClient) throws -> String {
    let names = try arguments.positionals(0...1, "the name of one node")
    if let name = names.first, !name.contains(where: ".:".contains) { return name }
    let status = try client.call(Endpoints.status.withLocalScope)
    guard let host = names.first else { return status.from }
    let atHost = status.nodes.filter {
        $0.name == ClusterPlan.nodeName(host) || $0.address == host || ClusterPlan.host(of: $0.address) == host
    }
    return atHost.count == 1 && !status.nodes.contains { $0.name == host } ? atHost[0].name : host
}

private func drain(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.duration("timeout")
    let client = try AdminClient(arguments)
    let node = try targetNode(arguments, client)
    if arguments.has("check") {
        let check = try client.callAndPrint(Endpoints.drainCheck[node], arguments) {
            Output.write(DrainText.safetyReport($0))
        }
        return check.safe ? 0 : 1
    }
    let check = try client.call(Endpoints.drainCheck[node])
    if !check.safe, !check.drained, !arguments.has("yes") { Output.writeError(DrainText.safetyReport(check)) }
    if check.needsConfirmation, !check.drained, !arguments.has("yes") {
        guard isatty(STDIN_FILENO) == 1, Output.confirm("drain \(node) anyway?") else {
            throw CommandFailure("nothing was done; to drain \(node) anyway, add --yes")
        }
    } else if !check.safe, !check.drained, !arguments.has("yes") {
        Output.writeError("draining anyway; to undo that, run: baton resume \(node.shellQuoted)")
    }
    let request = DrainRequest(timeout: arguments.text("timeout"), by: operatorName, reason: arguments.text("reason"))
    _ = try client.postAndPrintOutcome(Endpoints.drainNode[node], request, arguments)
    guard !arguments.has("no-wait") else { return 0 }
    return try followDrain(node, client, isQuiet: arguments.has("json"))
}

/// Shows progress until the drain finishes, is cancelled, or the node goes down.
private func followDrain(_ node: String, _ client: AdminClient, isQuiet: Bool) throws -> Int32 {
    var (last, wasRequested) = ("", false)
    while true {
        let check = try client.call(Endpoints.drainCheck[node])
        if wasRequested, !check.drained { throw CommandFailure("\(node) was resumed before its drain had finished") }
        wasRequested = check.drained
        // Print only when this state changes, not for the counters, which change constantly.
        let state = check.drain.map { "\($0.awaitsBalancer) \($0.connections)" } ?? DrainText.progress(check)
        if state != last, !isQuiet {
            for line in [DrainText.progress(check)] + DrainText.waitingForLines(check) { Output.writeLine(line) }
        }
        last = state
        if check.state == "drained" || check.state == "down" { return 0 }
        usleep(250_000)
    }
}

enum DrainText {
    static func safetyReport(_ check: DrainCheckAnswer) -> String {
        var lines = [
            check.safe
                ? "safe: \(check.node) can be drained, \(countWithNoun(check.liveNodesAfter, "node")) would remain, "
                    + "\(check.needed) needed" : "not safe to drain \(check.node)"
        ]
        for reason in check.reasons { lines += wordWrapped(reason, TextTable.textWrapWidth - 2).map { "  \($0)" } }
        lines.append("current work: \(progress(check))")
        return (lines + waitingForLines(check)).joined(separator: "\n") + "\n"
    }

    /// Lines that describe what the drain still waits for before the node hands over its journals.
    static func waitingForLines(_ check: DrainCheckAnswer) -> [String] {
        guard let drain = check.drain else { return [] }
        let subjects =
            (drain.awaitsBalancer ? ["the load balancer"] : [])
            + (drain.connections > 0 ? [countWithNoun(drain.connections, "connection")] : [])
        guard !subjects.isEmpty else { return [] }
        var lines = ["  waiting up to \(drain.secondsLeft) s for \(subjects.joined(separator: " and "))"]
        for client in drain.busy {
            let address = client.address.isEmpty ? "local client" : client.address
            let user = client.user.isEmpty ? "" : " (\(client.user))"
            lines.append("    \(address)\(user) on \(client.listener), \(groupedDigits(client.sent)) sent")
        }
        if drain.connections > drain.busy.count { lines.append("    and \(drain.connections - drain.busy.count) more") }
        if drain.connections > 0 { lines.append("  to wait longer: baton drain \(check.node) --timeout DURATION") }
        return lines
    }

    static func progress(_ check: DrainCheckAnswer) -> String {
        "\(check.node) is \(check.state) · owns \(countWithNoun(check.journals, "journal")), "
            + "\(countWithNoun(check.messages, "message")) · \(countWithNoun(check.clients, "client"))"
    }
}

private func resume(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    let node = try targetNode(arguments, client)
    let request = Attribution(by: operatorName, reason: arguments.text("reason"))
    return try performAndReport(client, Endpoints.resumeNode[node], request, arguments)
}

func confirm(_ question: String, _ arguments: Arguments) throws {
    guard !arguments.has("yes"), !arguments.has("dry-run") else { return }
    try requireTerminal(orAdd: "--yes")
    guard Output.confirm(question) else { throw CommandFailure("nothing was done") }
}

private func removeNodes(_ arguments: Arguments) async throws -> Int32 {
    let names = Set(try arguments.positionals(1...64, "the names of the nodes")).sorted()
    let deadline = Clock.instant() + (try arguments.duration("timeout") ?? .hours(1))
    let client = try AdminClient(arguments)
    try confirm("remove \(formatList(names)) permanently?", arguments)
    for (index, name) in names.enumerated() {
        var body = NodeRemovalRequest(by: operatorName, reason: arguments.text("reason"))
        body.with = Array(names[(index + 1)...])
        do {
            try removeNodeAndWait(name, body, client, until: deadline, isQuiet: arguments.has("json"))
        } catch let answer as AlreadyAbsentAnswer {
            if !arguments.has("json") { Output.writeLine(answer.absent) }
        }
    }
    try arguments.printResult(DoneAnswer(text: "removed \(formatList(names))")) {
        Output.writeLine("before stopping another node: baton wait --for can-lose-one")
    }
    return 0
}

/// Repeats the request and shows its progress, until the node is forgotten.
private func removeNodeAndWait(
    _ name: String, _ body: NodeRemovalRequest, _ client: AdminClient, until deadline: Instant, isQuiet: Bool
)
    throws
{
    var last = ""
    while true {
        let step = try client.call(Endpoints.removeNode[name], body)
        if step.text != last, !isQuiet { Output.writeLine(step.text) }
        if step.done { return }
        last = step.text
        guard Clock.instant() < deadline else {
            throw CommandFailure("timed out (\(last)); run the command again, or keep the node: baton resume \(name)")
        }
        usleep(500_000)
        let check = try client.call(Endpoints.drainCheck[name])
        guard check.drained else { throw CommandFailure("\(name) was resumed, and stays in the cluster") }
    }
}

private func forgetNode(_ arguments: Arguments) async throws -> Int32 {
    let node = try arguments.positionals(1...1, "the name of one node")[0]
    let client = try AdminClient(arguments)
    try confirm("remove \(node) permanently, and lose any mail that is only on its disk?", arguments)
    let request = ForgetNodeRequest(
        acceptLoss: arguments.has("accept-loss") ? true : nil, by: operatorName, reason: arguments.text("reason"))
    return try performAndReport(client, Endpoints.forgetNode[node], request, arguments)
}

private func finalizeUpgrade(_ arguments: Arguments) async throws -> Int32 {
    guard let text = try arguments.positionals(0...1, "a version").first else {
        return try showVersion(AdminClient(arguments), arguments)
    }
    guard let version = Int(text), version > 0 else { throw UsageError("expected a version such as 4, got \(text)") }
    if let offline = try OfflineFinalization(arguments) { return try await offline.run(to: version, arguments) }
    let client = try AdminClient(arguments)
    try confirm("switch to version \(version)? Older binaries will no longer start on this data", arguments)
    let request = FinalizeVersionRequest(version: version, by: operatorName, reason: arguments.text("reason"))
    do {
        return try performAndReport(client, Endpoints.finalize, request, arguments)
    } catch let failure as CommandFailure where failure.text.hasSuffix("upgrade it first") {
        throw CommandFailure(
            "\(failure.text); or, to migrate offline, stop all nodes and repeat this command",
            exitStatus: failure.exitStatus)
    }
}

private func acceptLoss(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments)
    if arguments.isInteractive {
        try confirm("send the waiting mail, even if a lost opt-out or rule would have stopped it?", arguments)
    }
    let request = Attribution(by: operatorName, reason: arguments.text("reason"))
    return try performAndReport(client, Endpoints.acceptLoss, request, arguments)
}

private func showVersion(_ client: AdminClient, _ arguments: Arguments) throws -> Int32 {
    let version = try client.call(Endpoints.status).version
    Output.write(arguments.has("json") ? try JSONText.bytes(version) : Array(VersionText.describe(version).utf8))
    return 0
}

enum VersionText {
    static func describe(_ version: VersionAnswer) -> String {
        var lines = ["active: version \(version.active), which all responding nodes write"]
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

private func performAndReport<Request: Encodable>(
    _ client: AdminClient, _ endpoint: Endpoint<Request, DoneAnswer>, _ body: Request, _ arguments: Arguments
) throws -> Int32 {
    let answer = try client.callAndPrint(endpoint, posting: body, arguments) {
        Output.write($0.text + "\n" + unresponsiveNodesLine($0.silent))
    }
    return answer.done ? 0 : 1
}
