internal import AdminTypes
internal import NodeServices

let routingCommands = [
    CommandSpec(
        ["upstreams", "explain"], "shows which upstream would get a message now, and why",
        options: [
            OptionSpec("to", "ADDRESS", "the message's recipient"),
            OptionSpec("from", "ADDRESS", "the envelope sender; <> for a bounce"),
            OptionSpec("user", "NAME", "the user who submits the message"),
            OptionSpec("client", "ADDRESS", "the IP address of the submitting client"),
            OptionSpec("size", "SIZE", "the message size, such as 5MiB"),
            OptionSpec("header", "FIELD", "a header field of the message, such as 'X-Campaign: news'"),
        ] + AdminClient.options,
        examples: ["baton upstreams explain --to x@gmail.com"], run: explain),
    CommandSpec(
        ["upstreams", "reset"], "resets an upstream's restraints and reputation on all nodes",
        arguments: "[NAME]",
        options: [
            OptionSpec("all", nil, "resets every upstream"),
            OptionSpec("at", "PROVIDER", "only at this mailbox provider, given by name or by one of its domains"),
        ] + AdminClient.options,
        examples: ["baton upstreams reset ses --at google"], run: reset),
]

private func explain(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    guard arguments.text("to") != nil else { throw UsageError("--to: expected a recipient such as x@gmail.com") }
    let endpoint = Endpoints.explainRoute.query(arguments.query(.to, .from, .user, .client, .size, .header))
    let answer = try AdminClient(arguments).callAndPrint(endpoint, arguments) {
        Output.write(RoutingText.explanation($0))
    }
    return answer.next == nil ? 1 : 0
}

private func reset(_ arguments: Arguments) async throws -> Int32 {
    let all = arguments.has("all")
    let names = try arguments.positionals(all ? 0...0 : 1...1, "the name of one upstream, or --all")
    let client = try AdminClient(arguments)
    let endpoint = names.first.map { Endpoints.resetTrust[$0] } ?? Endpoints.resetAllTrust
    let bytes = try client.responseBody(from: endpoint.appending([TrustParameter.at: arguments.text("at")]))
    let answers: [TrustAnswer] = try client.decode(bytes)
    if arguments.has("json") {
        Output.write(bytes)
    } else {
        for answer in answers {
            let place = arguments.text("at").map { " at \($0)" } ?? ""
            Output.writeLine("\(answer.name) was reset\(place): trust \(answer.trust)")
        }
    }
    return 0
}
