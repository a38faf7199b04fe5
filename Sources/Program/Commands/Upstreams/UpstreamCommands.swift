internal import AdminTypes
internal import Node
internal import NodeServices

let upstreamCommands = [
    CommandSpec(
        ["upstreams"], "an alias for baton upstreams list", options: AdminClient.options, examples: ["baton upstreams"],
        run: list),
    CommandSpec(
        ["upstreams", "list"], "lists the upstreams with their state, share and reply rates",
        options: AdminClient.options,
        examples: ["baton upstreams list --json"], run: list),
    CommandSpec(
        ["upstreams", "show"], "shows an upstream's failures, restraints and reputation",
        arguments: "NAME",
        options: [OptionSpec("at", "PROVIDER", "only at this mailbox provider, given by name or by one of its domains")]
            + AdminClient.options,
        examples: ["baton upstreams show own", "baton upstreams show own --at google"], run: show),
    CommandSpec(
        ["upstreams", "test"], "sends a canary through an upstream and waits for the result", arguments: "NAME",
        options: [
            OptionSpec("from", "ADDRESS", "the sender (default: canary.from)"),
            OptionSpec("to", "ADDRESS", "the recipient (default: each of canary.seeds)"),
            OptionSpec("every-node", nil, "tests from each node in turn, instead of only this one"),
        ] + AdminClient.options,
        examples: [
            "baton upstreams test ses", "baton upstreams test ses --from shop@example.com --to ann@example.net",
        ],
        run: testUpstream),
    CommandSpec(
        ["upstreams", "enable"], "re-enables a disabled upstream on all nodes", arguments: "NAME",
        options: AdminClient.options, examples: ["baton upstreams enable own"],
        run: { try await changeUpstreamState("enable", Endpoints.enableUpstream, $0) }),
    CommandSpec(
        ["upstreams", "disable"], "stops all nodes from sending new mail to an upstream", arguments: "NAME",
        options: [OptionSpec("reason", "TEXT", "a reason to record with the change")] + AdminClient.options,
        examples: ["baton upstreams disable own --reason 'maintenance until 18:00'"],
        run: { try await changeUpstreamState("disable", Endpoints.disableUpstream, $0) }),
]

private func list(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let answer = try AdminClient(arguments).callAndPrint(Endpoints.upstreams, arguments) { answer in
        Output.writeLine(UpstreamText.table(answer.upstreams).joined(separator: "\n"))
        Output.write(unresponsiveNodesLine(answer.silent))
        for upstream in answer.upstreams where [.down, .partial].contains(upstream.state) {
            if let failure = upstream.failure {
                Output.writeLine("\(upstream.name): \(printable(failure))")
            }
        }
    }
    return answer.upstreams.contains { $0.state == .down } ? 1 : 0
}

private func show(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    if let provider = arguments.text("at") {
        let trust = try client.callAndPrint(Endpoints.trust[name].query(.at, provider), arguments) {
            Output.writeLine(RoutingText.reputationLines($0).joined(separator: "\n"))
        }
        return trust.providers.contains { $0.state == "blocked" } ? 1 : 0
    }
    let trust = try client.call(Endpoints.trust[name])
    let answer = try client.callAndPrint(Endpoints.upstream[name], arguments) { answer in
        Output.write(UpstreamText.details(answer))
        let lines = RoutingText.reputationLines(trust)
        if !lines.isEmpty { Output.writeLine(lines.joined(separator: "\n")) }
    }
    return answer.state == .down ? 1 : 0
}

private func changeUpstreamState(
    _ verb: String, _ endpoint: Endpoint<Attribution, UpstreamsAnswer>, _ arguments: Arguments
)
    async throws -> Int32
{
    let name = try arguments.positionals(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    let by = Output.environment("SUDO_USER") ?? Output.environment("USER")
    let body = Attribution(by: by, reason: arguments.text("reason"))
    let bytes = try client.responseBody(from: endpoint[name], body)
    if arguments.has("json") { Output.write(bytes) } else { Output.writeLine("\(name) is \(verb)d") }
    let answer: UpstreamsAnswer = try client.decode(bytes)
    if verb == "disable", answer.upstreams.allSatisfy({ $0.name == name || $0.state == .disabled }) {
        Output.writeError(
            "warning: no upstream is enabled, so all mail waits; to undo, run: baton upstreams enable \(name)")
    }
    return 0
}
