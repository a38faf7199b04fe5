internal import Admin
internal import EventLoop
internal import Glibc
internal import Primitives

let eraseCommand = CommandSpec(
    ["erase"], "removes an address from the message history", arguments: "ADDRESS",
    options: [
        OptionSpec("yes", nil, "skips the confirmation"),
        OptionSpec("wait", nil, "waits until every node has removed the address from its files"),
        OptionSpec("timeout", "10m", "the maximum time to wait"),
        OptionSpec("reason", "TEXT", "a reason to record in the audit log"),
    ] + AdminClient.options,
    examples: ["baton erase ann@example.net", "baton erase ann@example.net --yes --wait"],
    details: """
        Removes finished mail to or from this address from all queries, and lists where the address remains. Each node
        then removes it from its files; one that is down does so when it returns. Exit 1: a node did not respond or,
        with --wait, the timeout expired.
        JSON: removed (a count), remains[] (where the address remains), silent[] (unreachable nodes), id (of the
        erasure) and, with --wait, waitingFor[{node, reason}] (the nodes that have not finished).
        """,
    run: erase)

private func erase(_ arguments: Arguments) async throws -> Int32 {
    let address = try arguments.plain(1...1, "one address")[0]
    let timeout = try arguments.duration("timeout")
    guard timeout == nil || arguments.has("wait") else { throw UsageError("--timeout needs --wait") }
    let client = try AdminClient(arguments)
    if !arguments.has("yes") {
        guard Output.confirm("permanently remove \(address) from the history of all nodes?") else {
            Output.error("nothing was done")
            return 1
        }
    }
    let request = EraseRequest(address, by: invoker, reason: arguments.text("reason"))
    let bytes = try client.ask("POST", "/api/v1/mail/erase", body: try JSONText.bytes(request))
    var answer: EraseAnswer = try client.decode(bytes)
    let isJSON = arguments.has("json")
    if !isJSON {
        Output.line("removed from the history: \(counted(answer.removed, "entry", "entries")), one for each recipient")
        for place in answer.remains { Output.line("  still in  \(place)") }
    }
    guard arguments.has("wait") else {
        let note =
            answer.id == nil ? "" : "the nodes are now removing the address from their files; --wait follows this\n"
        Output.write(isJSON ? bytes : Array((note + silence(answer.silent)).utf8))
        return answer.silent.isEmpty ? 0 : 1
    }
    guard let id = answer.id else {
        throw CommandFailure("cannot wait, because the node runs an older release; upgrade it and repeat the command")
    }
    let waiting = try follow(id, client, for: timeout ?? .minutes(10), isQuiet: isJSON)
    answer.waitingFor = waiting
    answer.silent.removeAll { name in !waiting.contains { $0.node == name } }
    if isJSON {
        Output.write(try JSONText.bytes(answer))
    } else if waiting.isEmpty {
        Output.line("all nodes have finished")
    } else {
        Output.line("timed out waiting for \(words(waiting)); the erasure continues")
    }
    return waiting.isEmpty ? 0 : 1
}

/// Returns the nodes that have not finished in time.
private func follow(
    _ id: String, _ client: AdminClient, for timeout: Duration, isQuiet: Bool
) throws -> [ErasureAnswer.Node] {
    let end = Clock.instant() + timeout
    var last: [ErasureAnswer.Node] = []
    while true {
        let waiting = try client.get("/api/v1/mail/erasures/\(encoded(id))", as: ErasureAnswer.self).waitingFor
        guard !waiting.isEmpty, Clock.instant() < end else { return waiting }
        if waiting != last, !isQuiet { Output.line("waiting for \(words(waiting))") }
        last = waiting
        usleep(500_000)
    }
}

private func words(_ nodes: [ErasureAnswer.Node]) -> String {
    nodes.map { "\($0.node) (\($0.reason))" }.joined(separator: ", ")
}
