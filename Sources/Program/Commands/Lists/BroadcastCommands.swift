internal import Campaigns
internal import CommandSupport
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

private let waitOption = OptionSpec("wait", nil, "shows the progress until every message has been tried")

let broadcastCommands = [
    CommandSpec(
        ["broadcast", "send"], "sends a template to the contacts of a list",
        options: [
            OptionSpec("list", "NAME", "the list"),
            OptionSpec("segment", "SEGMENT", "only the contacts that match this filter or saved segment"),
            OptionSpec("rest-of", "ID", "only the contacts that this cancelled broadcast did not reach"),
            OptionSpec("template", "NAME", "the template"),
            OptionSpec("version", "N", "the template's version or tag (default: the newest)"),
            OptionSpec("from", "ADDRESS", "the sender (default: that of the list's last broadcast)"),
            OptionSpec("reply-to", "ADDRESS", "where replies go; may be repeated"),
            OptionSpec("at", "TIME", "when to start: 2027-01-15T08:00:00+01:00, or a delay such as 2h"),
            OptionSpec("track", "WHAT", "opens, clicks, opens,clicks or none (default: as configured for the key)"),
            OptionSpec("tag", "TAG", "a tag for reports and webhooks; may be repeated"),
            OptionSpec("test", "ADDRESS", "sends only a sample to this address; may be repeated"),
            OptionSpec("dry-run", nil, "checks everything and shows the count, without sending"),
            OptionSpec("yes", nil, "does not ask for confirmation"),
            OptionSpec("again", nil, "repeats a recent broadcast with the same audience and template"),
            excludeUnsubscribedOption, waitOption, listAPIKeyOption,
        ] + AdminClient.options,
        examples: [
            "baton broadcast send --list news --template may --from me@example.com --test me@example.com",
            "baton broadcast send --list news --template may --from news@example.com --at 2h",
        ], run: send),
    CommandSpec(
        ["broadcast", "list"], "lists the latest broadcasts",
        options: [
            OptionSpec("key", "NAME", "only those of this API key"),
            OptionSpec("limit", "20", "the maximum number of lines"),
        ] + AdminClient.options,
        examples: ["baton broadcast list"]
    ) { arguments in
        _ = try (arguments.positionals(0...0, "no arguments"), arguments.integer("limit", in: 1...10_000))
        let endpoint = Endpoints.broadcasts.query(arguments.query(.key, .limit))
        return try AdminClient(arguments).show(endpoint, arguments) { Output.writeLine(BroadcastText.table($0)) }
    },
    CommandSpec(
        ["broadcast", "show"], "shows the progress of a broadcast, by default the latest", arguments: "[ID]",
        options: [waitOption] + AdminClient.options,
        examples: ["baton broadcast show \(exampleID) --wait"]
    ) { arguments in
        let client = try AdminClient(arguments)
        return try show(client.call(Endpoints.broadcast[idOrLatest(arguments)]), client, arguments)
    },
    CommandSpec(
        ["broadcast", "report"], "shows the results of a broadcast, by default the latest", arguments: "[ID]",
        options: AdminClient.options, examples: ["baton broadcast report \(exampleID)"]
    ) { arguments in
        try AdminClient(arguments).show(Endpoints.broadcastReport[idOrLatest(arguments)], arguments) { report in
            BroadcastText.warn(report.broadcast.warnings)
            Output.writeLine(BroadcastText.report(report))
        }
    },
    CommandSpec(
        ["broadcast", "export"], "prints who got, opened or clicked a broadcast, as CSV", arguments: "[ID]",
        options: AdminClient.options.filter { $0.name != "json" },
        examples: ["baton broadcast export \(exampleID) > results.csv"], run: export),
    broadcastActionCommand(
        "pause", Endpoints.pauseBroadcast, "stops a broadcast and its queued messages until it is resumed"),
    broadcastActionCommand("resume", Endpoints.resumeBroadcast, "continues a paused broadcast"),
    broadcastActionCommand(
        "cancel", Endpoints.cancelBroadcast, "ends a broadcast, and drops its queued and kept messages"),
]

private let exampleID = "01KDG5W1QZ3N8B7X2M4C6V9T0R"

private func broadcastID(_ arguments: Arguments) throws -> String {
    try arguments.positionals(1...1, "the broadcast's id (see baton broadcast list)")[0]
}

private func idOrLatest(_ arguments: Arguments) throws -> String {
    guard arguments.positionals.isEmpty else { return try broadcastID(arguments) }
    let answer = try AdminClient(arguments).call(Endpoints.broadcasts.query(.limit, "1"))
    guard let id = answer.broadcasts.first?.id else { throw CommandFailure("there are no broadcasts") }
    return id
}

private func broadcastActionCommand(
    _ verb: String, _ endpoint: Endpoint<BroadcastAction, BroadcastAnswer>, _ summary: String
)
    -> CommandSpec
{
    CommandSpec(
        ["broadcast", verb], summary, arguments: "ID",
        options: [OptionSpec("reason", "TEXT", "a reason to record")] + AdminClient.options,
        examples: ["baton broadcast \(verb) \(exampleID)"]
    ) { arguments in
        try AdminClient(arguments).show(
            endpoint[broadcastID(arguments)],
            posting: BroadcastAction(by: operatorName, reason: arguments.text("reason")), arguments
        ) {
            Output.writeLine(BroadcastText.details($0))
        }
    }
}

private func export(_ arguments: Arguments) async throws -> Int32 {
    let (client, id) = try (AdminClient(arguments), idOrLatest(arguments))
    let broadcast = try client.call(Endpoints.broadcast[id])
    var (next, lacking) = (Optional(Endpoints.broadcastRecipients[id]), broadcast.progress.queued)
    var text = "email,id,state,opened,clicked,unsubscribed,complained\n"
    while let endpoint = next {
        let page = try client.call(endpoint)
        for one in page.recipients {
            let flags = [one.opened, one.clicked, one.unsubscribed, one.complained].map(\.description)
            text += ([one.email, one.id, one.state] + flags).map(CSV.encodeField).joined(separator: ",") + "\n"
        }
        Output.writeExportData(Array(text.utf8))
        (text, next, lacking) = (
            "", page.next.map { Endpoints.broadcastRecipients[id].query(.before, $0) }, lacking - page.recipients.count
        )
    }
    if lacking > 0 {
        BroadcastText.warn([
            "the history lacks \(countWithNoun(lacking, "recipient")): too recent, erased, or older than history.retention"
        ])
    }
    return 0
}

private func send(_ arguments: Arguments) async throws -> Int32 {
    var request = try request(arguments)
    let client = try AdminClient(arguments)
    guard !arguments.has("test") else {
        guard !arguments.has("dry-run") else {
            throw UsageError("--test sends mail, so it cannot be combined with --dry-run")
        }
        request.to = arguments.texts("test")
        return try client.show(Endpoints.testBroadcast, posting: BroadcastTestRequest(of: request), arguments) { test in
            BroadcastText.warn(test.warnings)
            for message in test.messages {
                Output.writeLine(
                    "a test to \(message.to) is queued as \(message.id), with the attributes of \(message.contact)")
            }
        }
    }
    if arguments.has("dry-run") || !arguments.has("yes") {
        request.dryRun = true
        var draft = try client.call(Endpoints.startBroadcast, request)
        BroadcastText.warn(draft.warnings)
        if arguments.has("dry-run") {
            try arguments.printResult(draft) { Output.writeLine("dry run: \(BroadcastText.draftSummary(draft))") }
            return 0
        }
        if let count = draft.unsubscribedElsewhere, count > 0, arguments.isInteractive,
            Output.confirm("leave out the \(countWithNoun(count, "contact")) who left another list?")
        {
            request.excludeUnsubscribed = true
            draft = try client.call(Endpoints.startBroadcast, request)
        }
        guard try askForConfirmation(BroadcastText.draftSummary(draft) + "?", arguments) else { return 1 }
        (request.dryRun, request.expectedContacts, request.templateVersion) = (
            nil, draft.contacts, "\(draft.templateVersion)"
        )
    }
    let started = try client.call(Endpoints.startBroadcast, request)
    if arguments.has("yes") { BroadcastText.warn(started.warnings) }
    return try show(started, client, arguments)
}

private func request(_ arguments: Arguments) throws(UsageError) -> BroadcastRequest {
    _ = try arguments.positionals(0...0, "options such as --list news (a filter needs quotes)")
    guard arguments.has("list"), arguments.has("template") else { throw UsageError("expected --list and --template") }
    guard arguments.texts("list").count == 1, arguments.texts("segment").count <= 1 else {
        throw UsageError("expected one --list and at most one --segment; combine filters with \"and\" or \"or\"")
    }
    var request = BroadcastRequest()
    (request.list, request.key, request.segment) = (
        arguments.text("list"), arguments.text("key"), arguments.text("segment")
    )
    (request.template, request.templateVersion) = (arguments.text("template"), arguments.text("version"))
    (request.from, request.replyTo, request.tags) = (
        arguments.text("from"), arguments.texts("reply-to"), arguments.texts("tag")
    )
    (request.again, request.restOf, request.by) = (arguments.has("again"), arguments.text("rest-of"), operatorName)
    if arguments.has("exclude-unsubscribed") { request.excludeUnsubscribed = true }
    if let text = arguments.text("at") {
        // RFC 3339 requires seconds, which operators often omit.
        let withSeconds = text.prefix(16) + ":00" + text.dropFirst(16)
        let time = [text, String(withSeconds)].lazy.compactMap {
            WallTime(rfc3339: $0.replacing(bytes: " ", with: "T"))
        }.first
        guard let time = time ?? Duration(text: text).map({ Clock.wall() + $0 }) else {
            throw UsageError(
                "--at: expected a time with its zone, such as 2027-01-15T08:00+01:00, or a delay such as 2h, got \(text)"
            )
        }
        request.sendAt = time.rfc3339
    }
    if let words = arguments.text("track").map({ Set($0.split(bytes: ",")) }) {
        guard words == ["none"] || !words.isEmpty && words.isSubset(of: ["opens", "clicks"]) else {
            throw UsageError("--track: expected opens, clicks, opens,clicks or none")
        }
        (request.trackOpens, request.trackClicks) = (words.contains("opens"), words.contains("clicks"))
    }
    return request
}

private func show(_ first: BroadcastAnswer, _ client: AdminClient, _ arguments: Arguments) throws -> Int32 {
    var broadcast = first
    if arguments.has("wait"), [.scheduled, .sending].contains(first.state) {
        Output.error(
            "waiting for the broadcast \(first.id ?? ""); it continues if this command is interrupted", level: .info)
        while [.scheduled, .sending].contains(broadcast.state) {
            if broadcast.progress.processedContactCount < broadcast.contacts {
                Output.showProgress(broadcast.progress.processedContactCount, of: broadcast.contacts)
            }
            usleep(250_000)
            broadcast = try client.call(Endpoints.broadcast[first.id ?? ""])
        }
        Output.showProgress(broadcast.progress.processedContactCount, of: broadcast.progress.processedContactCount)
    }
    try arguments.printResult(broadcast) { Output.writeLine(BroadcastText.details(broadcast)) }
    if !arguments.has("json"), let id = broadcast.id { client.printQuarantineHint(of: id) }
    return arguments.has("wait") && (broadcast.state != .sent || broadcast.progress.failed > 0) ? 1 : 0
}
