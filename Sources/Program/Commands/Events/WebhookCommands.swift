internal import EventAPI
internal import MailEvents
internal import NodeServices
internal import Primitives

let webhookCommands = [
    CommandSpec(
        ["webhook", "add"], "sends events about mail to an application", arguments: "NAME",
        options: [
            OptionSpec("url", "URL", "the HTTPS endpoint; may contain a user name and password"),
            OptionSpec("user", "NAME", "only mail from this API key or SMTP user, or '*'; may be repeated"),
            OptionSpec("events", "LIST", "only these events, separated by commas"),
            OptionSpec("format", "standard", "standard, sendgrid, mailgun, postmark, resend or ses"),
            OptionSpec("batch", "N", "the most events in a request, for standard and sendgrid"),
            OptionSpec("concurrency", "64", "the most requests in flight at once, up to 256"),
            OptionSpec("allow-private", nil, "permits private and loopback addresses, and plain HTTP"),
            OptionSpec("take-over", nil, "imports the application's existing secret from standard input"),
            OptionSpec("replace", nil, "changes an existing webhook, keeping whatever is not given"),
            OptionSpec("new-secret", nil, "with --replace: also generates a new secret"),
        ] + AdminClient.options,
        examples: [
            "baton webhook add shop --url https://shop.example.com/events --user shop",
            "baton webhook add crm --url https://crm.example.com/hook --format mailgun --events bounced",
        ], run: add),
    CommandSpec(
        ["webhook", "list"], "lists the webhooks and their backlogs", options: AdminClient.options,
        examples: ["baton webhook list"], run: list),
    CommandSpec(
        ["webhook", "test"], "sends a sample event to a webhook", arguments: "NAME",
        options: [OptionSpec("event", "delivered", "the type of the event")] + AdminClient.options,
        examples: ["baton webhook test shop --event bounced"]
    ) { try performWebhookAction(Endpoints.testWebhook, $0) },
    CommandSpec(
        ["webhook", "replay"], "sends past events to a webhook again", arguments: "NAME",
        options: [
            OptionSpec("since", "2h", "events since then: a duration, a date, or 2026-12-01T12:00Z"),
            OptionSpec("until", "1h", "events before then, in the same formats as --since"),
        ] + AdminClient.options,
        examples: ["baton webhook replay shop --since 2h"]
    ) { arguments in
        guard arguments.has("since") else { throw UsageError("--since is missing, such as --since 2h") }
        return try performWebhookAction(Endpoints.replayWebhook, arguments)
    },
    CommandSpec(
        ["webhook", "remove"], "removes a webhook and its backlog", arguments: "NAME", options: AdminClient.options,
        examples: ["baton webhook remove shop"]
    ) { try performWebhookAction(Endpoints.removeWebhook, $0) },
    CommandSpec(
        ["tracking", "rotate"], "starts a new key for tracking links", options: AdminClient.options,
        examples: ["baton tracking rotate"]
    ) { arguments in
        _ = try arguments.positionals(0...0, "no arguments")
        return try AdminClient(arguments).postAndPrintOutcome(
            Endpoints.rotateTrackingKey, Attribution(by: operatorName), arguments)
    },
]

private func add(_ arguments: Arguments) async throws -> Int32 {
    let name = try arguments.positionals(1...1, "one name")[0]
    guard arguments.has("url") || arguments.has("replace") else { throw UsageError("--url is missing") }
    var settings = WebhookSettings(name: name, url: arguments.text("url"))
    (settings.format, settings.users, settings.by) = (arguments.text("format"), arguments.texts("user"), operatorName)
    settings.events = arguments.texts("events").flatMap { $0.split(bytes: ",") }.map {
        $0.trimmingScalars { $0 == " " }
    }
    settings.batch = try arguments.integer("batch", in: 1...1000)
    settings.concurrency = try arguments.integer("concurrency", in: 1...Webhook.maximumConcurrency)
    if !arguments.has("user") { settings.users = nil }
    if !arguments.has("events") { settings.events = nil }
    if arguments.has("allow-private") { settings.allowPrivate = true }
    (settings.replace, settings.newSecret) = (arguments.has("replace"), arguments.has("new-secret"))
    if arguments.has("take-over") { settings.secret = try readSecret("existing secret") }
    try AdminClient(arguments).callAndPrint(Endpoints.addWebhook, posting: settings, arguments) { answer in
        if let secret = answer.secret { return Output.writeLine(secret) }
        if answer.secretKept == true { return Output.error("\(name) keeps its secret", level: .info) }
        Output.writeError("this format has no signature: protect the endpoint with a user name and password in its URL")
    }
    return 0
}

private func list(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    try AdminClient(arguments).callAndPrint(Endpoints.webhooks, arguments, text: printWebhooks)
    return 0
}

private func printWebhooks(_ answer: WebhooksAnswer) {
    guard !answer.webhooks.isEmpty else {
        return Output.writeLine("there are no webhooks; to add one, run: baton webhook add NAME --url URL")
    }
    var table = TextTable([
        ("NAME", .left), ("FORMAT", .left), ("DELIVERED", .right), ("WAITING", .right), ("DROPPED", .right),
        ("URL", .left),
    ])
    var remarks: [String] = []
    for webhook in answer.webhooks {
        let counts = [webhook.delivered, webhook.waiting, webhook.dropped].map { groupedDigits($0) }
        table.add([webhook.name, webhook.format] + counts + [webhook.url])
        if let since = webhook.failingSince {
            remarks.append(
                "\(webhook.name) is failing since \(since.prefix(19))Z: \(printable(webhook.lastError ?? ""))")
        }
    }
    Output.writeLine((table.lines + remarks).joined(separator: "\n"))
}

private func performWebhookAction(_ endpoint: Endpoint<WebhookActionRequest, DoneAnswer>, _ arguments: Arguments) throws
    -> Int32
{
    let name = try arguments.positionals(1...1, "one name")[0]
    var action = WebhookActionRequest(by: operatorName)
    (action.event, action.since, action.until) = (
        arguments.text("event"), arguments.text("since"), arguments.text("until")
    )
    return try AdminClient(arguments).postAndPrintOutcome(endpoint[name], action, arguments)
}
