internal import AdminTypes
internal import NodeServices
internal import QueueControl

private let scopeOptions = [
    OptionSpec("user", "NAME", "mail of this API key or user"),
    OptionSpec("client", "ADDRESS", "mail submitted from this IP address without a login"),
    OptionSpec("to", "ADDRESS", "only its mail to this recipient"),
    OptionSpec("broadcast", "ID", "only this broadcast"),
    OptionSpec("list", "NAME", "only the mail of this list or List-Id"),
    OptionSpec("tag", "TAG", "only its mail with this tag"),
    OptionSpec("content", "HASH", "only the repeated message that baton status names"),
    OptionSpec("traffic", "KIND", "only its bulk or its repeated mail"),
    OptionSpec("reason", "TEXT", "a reason for the audit log"),
]

let reputationCommands =
    [
        CommandSpec(
            ["reputation", "hold"], "holds a sender's queued and new mail", options: scopeOptions + AdminClient.options,
            examples: ["baton reputation hold --user shop --reason 'leaked key'"]
        ) { arguments in
            let request = try SenderHoldRequest(arguments)
            return try AdminClient(arguments).postAndPrintOutcome(Endpoints.holdSender, request, arguments)
        }
    ]
    + ["release", "cancel"].map { verb in
        CommandSpec(
            ["reputation", verb], "shows a held sender's mail in groups, and \(verb)s it",
            options: scopeOptions + [
                OptionSpec("dry-run", nil, "shows the groups, and changes nothing"),
                OptionSpec("yes", nil, "skips the confirmation"),
            ] + AdminClient.options,
            examples: ["baton reputation \(verb) --user shop --to ann@example.com"], run: { try endHold(verb, $0) })
    }

extension SenderHoldRequest {
    fileprivate init(_ arguments: Arguments) throws {
        self.init()
        by = operatorName
        _ = try arguments.positionals(0...0, "options only")
        guard arguments.has("user") != arguments.has("client") else {
            throw UsageError("expected either --user or --client")
        }
        (user, client, to) = (arguments.text("user"), arguments.text("client"), arguments.text("to"))
        (broadcast, reason) = (arguments.text("broadcast"), arguments.text("reason"))
        list = arguments.text("list")
        tag = arguments.has("tag") ? arguments.texts("tag").joined(separator: ",") : nil
        content = arguments.text("content")
        traffic = arguments.text("traffic")
    }
}

private func endHold(_ verb: String, _ arguments: Arguments) throws -> Int32 {
    let (request, client) = try (SenderHoldRequest(arguments), AdminClient(arguments))
    let endpoint = verb == "cancel" ? Endpoints.cancelSender : Endpoints.releaseSender
    if arguments.has("dry-run") || !arguments.has("yes") {
        var question = request
        question.dryRun = true
        let preview = try client.call(endpoint, question)
        let lines =
            preview.holds + ["\(verb): \(countWithNoun(preview.matched, "message"))"]
            // Unless subjects are recorded, only the samples show them.
            + (preview.groups?.subject == nil ? preview.samples.map { "  " + $0 } : [])
            + GroupText.lines(preview.groups, of: preview.matched)
            + StopText.remaining(preview.stops).split(separator: "\n").map(String.init)
        let text = lines.map { printable($0) }.joined(separator: "\n")
        if arguments.has("dry-run") {
            try arguments.printResult(preview) { Output.writeLine(text) }
            return 0
        }
        Output.writeError(text)
        try requireTerminal()
        guard Output.confirmChange("\(verb)?") else { return 1 }
    }
    var (answer, left): (EndSenderHoldsAnswer, Int) = (try client.call(endpoint, request), .max)
    while (1..<left).contains(answer.remaining) {
        (left, answer) = (answer.remaining, try client.call(endpoint, request))
    }
    try arguments.printResult(answer) { Output.write(answer.text + "\n" + StopText.remaining(answer.stops)) }
    return answer.done ? 0 : 1
}
