internal import Alerts
internal import NodeServices

let alertCommands = [
    CommandSpec(
        ["alert", "add"], "sends each problem to a webhook or by mail", arguments: "NAME",
        options: [
            OptionSpec("url", "URL", "the HTTPS endpoint; may contain a user name and password"),
            OptionSpec("format", "json", "with --url: json, slack, alertmanager or heartbeat"),
            OptionSpec("allow-private", nil, "permits private and loopback addresses, and plain HTTP"),
            OptionSpec("to", "ADDRESS", "sends mail to this address instead; may be repeated"),
            OptionSpec("from", "ADDRESS", "with --to: a sender that your upstreams accept"),
            OptionSpec("severity", "warning", "the least severity to send: warning or degraded"),
        ] + AdminClient.options,
        examples: [
            "baton alert add chat --url https://chat.example.com/hooks/x1 --format slack",
            "baton alert add team --to ops@example.com --from baton@example.com",
        ], run: add),
    CommandSpec(
        ["alert", "list"], "lists the alert channels", options: AdminClient.options, examples: ["baton alert list"],
        run: list),
    alertActionCommand("test", Endpoints.testAlert, "sends a sample alert to a channel"),
    alertActionCommand("remove", Endpoints.removeAlert, "removes an alert channel"),
]

private func add(_ arguments: Arguments) async throws -> Int32 {
    var request = AddAlertChannelRequest()
    request.name = try arguments.positionals(1...1, "one name")[0]
    request.url = arguments.text("url")
    request.format = arguments.text("format")
    request.from = arguments.text("from")
    request.severity = arguments.text("severity")
    request.to = arguments.texts("to")
    request.allowPrivate = arguments.has("allow-private")
    request.by = operatorName
    guard arguments.has("url") != arguments.has("to") else { throw UsageError("expected either --url or --to") }
    try AdminClient(arguments).callAndPrint(Endpoints.addAlert, posting: request, arguments) { answer in
        Output.writeLine(printable(answer.text) + (answer.secret.map { "\nsigning secret: \($0)" } ?? ""))
    }
    return 0
}

private func list(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    return try AdminClient(arguments).show(Endpoints.alerts, arguments) { answer in
        var table = TextTable([("NAME", .left), ("FORMAT", .left), ("SEVERITY", .left), ("TARGET", .left)])
        for one in answer.channels { table.add([one.name, one.format, one.severity, one.target]) }
        Output.write(
            answer.channels.isEmpty ? "there are no alert channels; see: baton alert add --help\n" : table.text)
    }
}

private func alertActionCommand(_ verb: String, _ endpoint: Endpoint<Attribution, DoneAnswer>, _ summary: String)
    -> CommandSpec
{
    CommandSpec(
        ["alert", verb], summary, arguments: "NAME", options: AdminClient.options,
        examples: ["baton alert \(verb) chat"]
    ) { arguments in
        let name = try arguments.positionals(1...1, "one name")[0]
        return try AdminClient(arguments).postAndPrintOutcome(endpoint[name], Attribution(by: operatorName), arguments)
    }
}
