internal import AdminTypes
internal import ClusterStatus
internal import FoundationEssentials
internal import NodeServices

let statusCommands = [
    CommandSpec(
        ["status"], "shows the cluster's state, its problems and how to fix them",
        options: [OptionSpec("watch", nil, "refreshes every 2 seconds until interrupted")] + AdminClient.options,
        examples: ["baton status --config /etc/baton/baton.json5", "baton status --json | jq .queue"], run: status),
    CommandSpec(
        ["explain"], "explains a problem that baton status reports, and its remedy", arguments: "PROBLEM",
        options: [OptionSpec("json", nil, "prints JSON: name, title, text")],
        examples: ["baton explain upstream-down"], run: explainProblem),
]

private func status(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments)
    guard arguments.has("watch") else { return try show(client, arguments) }
    while true {
        if Output.isTerminal { Output.clearScreen() }
        do {
            _ = try show(client, arguments)
        } catch let failure as CommandFailure where failure.exitStatus == 3 {
            // The node may be restarting, so keep watching.
            Output.writeLine(failure.text)
        }
        if !Output.isTerminal { Output.writeLine("") }
        guard Output.sleepUnlessClosed(forMilliseconds: 2000) else { return 0 }
    }
}

private func show(_ client: AdminClient, _ arguments: Arguments) throws -> Int32 {
    let status = try client.callAndPrint(Endpoints.status, arguments) { Output.write(StatusText($0).text) }
    return status.verdict == .healthy ? 0 : 1
}

private func explainProblem(_ arguments: Arguments) async throws -> Int32 {
    let names = Runbook.entries.map(\.name).joined(separator: ", ")
    guard let name = arguments.positionals.first, arguments.positionals.count == 1 else {
        throw UsageError("expected the name of a problem: \(names)")
    }
    guard let entry = Runbook.entries.first(where: { $0.name == name }) else {
        throw UsageError("unknown problem \(name); the problems are: \(names)")
    }
    try arguments.printResult(entry) { Output.writeLine("\(entry.name): \(entry.title)\n\n\(entry.text)") }
    return 0
}
