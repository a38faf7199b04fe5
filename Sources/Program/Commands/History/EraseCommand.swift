internal import ClusterHistory
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

let eraseCommand = CommandSpec(
    ["erase"], "removes an address from the message history", arguments: "ADDRESS",
    options: [
        OptionSpec("yes", nil, "skips the confirmation"),
        OptionSpec("wait", nil, "waits until every node has removed the address from its files"),
        OptionSpec("timeout", "10m", "the maximum time to wait"),
        OptionSpec("reason", "TEXT", "a reason to record in the audit log"),
    ] + AdminClient.options,
    examples: ["baton erase ann@example.net", "baton erase ann@example.net --yes --wait"], run: erase)

private func erase(_ arguments: Arguments) async throws -> Int32 {
    let address = try arguments.positionals(1...1, "one address")[0]
    let timeout = try arguments.duration("timeout")
    guard timeout == nil || arguments.has("wait") else { throw UsageError("--timeout needs --wait") }
    let client = try AdminClient(arguments)
    let question = "permanently remove \(address) from the history of all nodes?"
    guard arguments.has("yes") || Output.confirmChange(question) else { return 1 }
    let request = EraseRequest(address, by: operatorName, reason: arguments.text("reason"))
    let bytes = try client.longRequest("searching the history") { client, token in
        try client.responseBody(from: Endpoints.erase.appending([ReportParameter.progress: token]), request)
    }
    var answer: EraseAnswer = try client.decode(bytes)
    let isJSON = arguments.has("json")
    if !isJSON {
        Output.writeLine(
            "removed from the history: \(countWithNoun(answer.removed, "entry", "entries")), one for each recipient")
        for place in answer.remains { Output.writeLine("  still in  \(place)") }
    }
    guard arguments.has("wait") else {
        let remark =
            answer.id == nil ? "" : "the nodes are now removing the address from their files; --wait follows this\n"
        Output.write(isJSON ? bytes : Array((remark + unresponsiveNodesLine(answer.silent)).utf8))
        return answer.silent.isEmpty ? 0 : 1
    }
    guard let id = answer.id else {
        throw CommandFailure("cannot wait, because the node has not recorded the erasure; see baton status")
    }
    let waiting = try waitForErasure(id, client, for: timeout ?? .minutes(10), isQuiet: isJSON)
    answer.waitingFor = waiting
    answer.silent.removeAll { name in !waiting.contains { $0.node == name } }
    if isJSON {
        Output.write(try JSONText.bytes(answer))
    } else if waiting.isEmpty {
        Output.writeLine("all nodes have finished")
    } else {
        Output.writeLine("timed out waiting for \(describePendingNodes(waiting)); the erasure continues")
    }
    return waiting.isEmpty ? 0 : 1
}

/// Waits for the erasure, and returns the nodes that have not finished it within `timeout`.
private func waitForErasure(
    _ id: String, _ client: AdminClient, for timeout: Duration, isQuiet: Bool
) throws -> [ErasureProgressAnswer.Node] {
    let end = Clock.instant() + timeout
    var last: [ErasureProgressAnswer.Node] = []
    while true {
        let waiting = try client.call(Endpoints.erasureProgress[id]).waitingFor
        guard !waiting.isEmpty, Clock.instant() < end else { return waiting }
        if waiting != last, !isQuiet { Output.writeLine("waiting for \(describePendingNodes(waiting))") }
        last = waiting
        usleep(500_000)
    }
}

private func describePendingNodes(_ nodes: [ErasureProgressAnswer.Node]) -> String {
    nodes.map { "\($0.node) (\($0.reason))" }.joined(separator: ", ")
}
