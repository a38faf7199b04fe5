internal import AdminTypes
internal import Node

let upstreamCommands = [
    CommandSpec(
        ["upstreams"], "an alias for baton upstreams list", options: AdminClient.options, examples: ["baton upstreams"],
        run: list),
    CommandSpec(
        ["upstreams", "list"], "lists the upstreams with their state, share and reply rates",
        options: AdminClient.options,
        examples: ["baton upstreams list --json"], run: list),
    CommandSpec(
        ["upstreams", "show"], "shows an upstream's last failure and reputation per provider",
        arguments: "NAME",
        options: [OptionSpec("at", "PROVIDER", "only at this mailbox provider, given by name or by one of its domains")]
            + AdminClient.options,
        examples: ["baton upstreams show own", "baton upstreams show own --at google"], run: show),
    CommandSpec(
        ["upstreams", "enable"], "re-enables a disabled upstream on all nodes", arguments: "NAME",
        options: AdminClient.options, examples: ["baton upstreams enable own"], run: { try await change("enable", $0) }),
    CommandSpec(
        ["upstreams", "disable"], "stops all nodes from sending new mail to an upstream", arguments: "NAME",
        options: [OptionSpec("reason", "TEXT", "a reason to record with the change")] + AdminClient.options,
        examples: ["baton upstreams disable own --reason 'maintenance until 18:00'"],
        run: { try await change("disable", $0) }),
]

private func list(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let answer = try AdminClient(arguments).report("/api/v1/upstreams", arguments) { (answer: UpstreamsAnswer) in
        Output.line(UpstreamText.table(answer.upstreams).joined(separator: "\n"))
        Output.write(silence(answer.silent))
        for upstream in answer.upstreams where [.down, .partial].contains(upstream.state) {
            if let failure = upstream.failure {
                Output.line(cut("\(upstream.name): \(printable(failure))", TextTable.width))
            }
        }
    }
    return answer.upstreams.contains { $0.state == .down } ? 1 : 0
}

private func show(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.plain(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    let path = "/api/v1/upstreams/\(encoded(name))"
    if let provider = arguments.text("at") {
        let trust: TrustAnswer = try client.report(path + "/trust?at=\(encoded(provider))", arguments) {
            Output.line(RoutingText.trust($0).joined(separator: "\n"))
        }
        return trust.providers.contains { $0.state == "blocked" } ? 1 : 0
    }
    let trust: TrustAnswer = try client.get(path + "/trust")
    let answer = try client.report(path, arguments) { (answer: UpstreamStatus) in
        Output.write(UpstreamText.details(answer))
        let lines = RoutingText.trust(trust)
        if !lines.isEmpty { Output.line(lines.joined(separator: "\n")) }
    }
    return answer.state == .down ? 1 : 0
}

private func change(_ verb: String, _ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.plain(1...1, "the name of one upstream")[0]
    let client = try AdminClient(arguments)
    let by = Output.environment("SUDO_USER") ?? Output.environment("USER")
    let body = CommandBody(by: by, reason: arguments.text("reason"))
    let bytes = try client.ask("POST", "/api/v1/upstreams/\(encoded(name))/\(verb)", body: JSONText.bytes(body))
    if arguments.has("json") { Output.write(bytes) } else { Output.line("\(name) is \(verb)d") }
    return 0
}
