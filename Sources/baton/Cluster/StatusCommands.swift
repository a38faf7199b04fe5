internal import Admin
internal import FoundationEssentials
internal import Glibc

let statusCommands = [
    CommandSpec(
        ["status"], "shows the cluster's state, its problems and how to fix them",
        options: [OptionSpec("watch", nil, "refreshes every 2 seconds until interrupted")] + AdminClient.options,
        examples: ["baton status --config /etc/baton/baton.json5", "baton status --json | jq .queue"],
        details: """
            Exit 0: the cluster is healthy, possibly with warnings that Baton handles itself. Exit 1: the cluster is
            degraded, starting or draining. Any node responds for the whole cluster within a second, even if most nodes
            are down. The message counts may lag by one second for every 100,000 messages queued on a node.
            JSON: verdict (the overall state), summary, warnings, ready (whether mail is accepted), time, from (the
            responding node), cluster, silent[] (unreachable nodes), nodes[], copies{wanted, fewest, mayFail, nodes,
            liveNodes, needed, majority, lackingJournals}, queue{}, recent5m{}, takeovers[], upstreams[], journals[],
            drainedNodes[], disabledUpstreams[], problems[{name, severity, summary, effect, baton, you, nodes}]. In
            copies, fewest is the number of live copies of the least replicated message, and mayFail the number of nodes
            that can fail without stopping mail. In problems, the key 'baton' says what Baton does automatically, and
            'you' what you can do. Times are RFC 3339, durations are in seconds.
            """,
        run: status),
    CommandSpec(
        ["explain"], "explains a problem that baton status reports, and its remedy", arguments: "PROBLEM",
        options: [OptionSpec("json", nil, "prints JSON: name, title, text")],
        examples: ["baton explain upstream-down"], run: explain),
]

private func status(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments)
    guard arguments.has("watch") else { return try show(client, arguments) }
    while true {
        if Output.isTerminal { Output.clearScreen() }
        do {
            _ = try show(client, arguments)
        } catch let failure as CommandFailure where failure.code == 3 {
            // The node may be restarting: go on watching.
            Output.line(failure.text)
        }
        if !Output.isTerminal { Output.line("") }
        sleep(2)
    }
}

private func show(_ client: AdminClient, _ arguments: Arguments) throws -> Int32 {
    let bytes = try client.ask("GET", "/api/v1/status")
    let answer: StatusAnswer = try client.decode(bytes)
    if arguments.has("json") { Output.write(bytes) } else { Output.write(StatusText(answer).text) }
    return answer.verdict == .healthy ? 0 : 1
}

private func explain(_ arguments: Arguments) async throws -> Int32 {
    let names = Runbook.entries.map(\.name).joined(separator: ", ")
    guard let name = arguments.plain.first, arguments.plain.count == 1 else {
        throw UsageError("expected the name of a problem: \(names)")
    }
    guard let entry = Runbook.entries.first(where: { $0.name == name }) else {
        throw UsageError("unknown problem \(name); the problems are: \(names)")
    }
    if arguments.has("json") {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        Output.write(Array(try encoder.encode(entry)) + [0x0a])
    } else {
        Output.line("\(entry.name): \(entry.title)\n\n\(entry.text)")
    }
    return 0
}
