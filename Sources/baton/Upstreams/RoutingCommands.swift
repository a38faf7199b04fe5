internal import Admin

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
        examples: ["baton upstreams explain --to x@gmail.com"],
        details: """
            An upstream's effective weight is its configured weight multiplied by four factors from 0 to 1: health,
            reputation, headroom (unused limits) and cost. Mail is shared by these weights within the first tier
            (fallback level) that has a usable upstream. You
            can ask any node, because all nodes route by the same cluster-wide data. Exit 1: no upstream can accept the
            message now.
            JSON: from, to, route, provider, next (the upstream that would get the message), node, upstreams[{name,
            tier, configured, health, reputation, headroom, cost, weight, share, obstacle, nextProbeSeconds}], opensAt
            (when the delivery window opens), rewrite (changes to the message). In upstreams, weight is the effective
            weight, and obstacle says why an upstream cannot be used now.
            """,
        run: explain),
    CommandSpec(
        ["upstreams", "reset"], "resets an upstream's reputation on all nodes",
        arguments: "[NAME]",
        options: [
            OptionSpec("all", nil, "resets every upstream"),
            OptionSpec("at", "PROVIDER", "only at this mailbox provider, given by name or by one of its domains"),
        ] + AdminClient.options,
        examples: ["baton upstreams reset ses --at google"],
        details:
            "The upstream gets its full share of mail again immediately. Use this command after you have fixed the cause of its failures.",
        run: reset),
]

private func explain(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    guard arguments.text("to") != nil else { throw UsageError("--to: expected a recipient such as x@gmail.com") }
    let client = try AdminClient(arguments)
    let query = ["to", "from", "user", "client", "size", "header"].compactMap { name in
        arguments.text(name).map { "\(name)=\(encoded($0))" }
    }
    let bytes = try client.ask("GET", "/api/v1/upstreams/explain?" + query.joined(separator: "&"))
    let answer: ExplainAnswer = try client.decode(bytes)
    if arguments.has("json") { Output.write(bytes) } else { Output.write(RoutingText.explanation(answer)) }
    return answer.next == nil ? 1 : 0
}

private func reset(_ arguments: Arguments) async throws -> Int32 {
    let all = arguments.has("all")
    let names = try arguments.plain(all ? 0...0 : 1...1, "the name of one upstream, or --all")
    let client = try AdminClient(arguments)
    let at = arguments.text("at").map { "?at=\(encoded($0))" } ?? ""
    let path = names.first.map { "/\(encoded($0))" } ?? ""
    let bytes = try client.ask("POST", "/api/v1/upstreams\(path)/reset\(at)")
    let answers: [TrustAnswer] = try client.decode(bytes)
    if arguments.has("json") {
        Output.write(bytes)
    } else {
        for answer in answers {
            let place = arguments.text("at").map { " at \($0)" } ?? ""
            Output.line("\(answer.name) was reset\(place): trust \(answer.trust)")
        }
    }
    return 0
}
