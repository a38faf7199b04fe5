internal import AdminTypes
internal import FoundationEssentials
internal import Glibc
internal import NodeServices

let clusterCommands = [
    CommandSpec(
        ["nodes"], "lists the nodes, their state and which peers can reach them", options: AdminClient.options,
        examples: ["baton nodes", "baton nodes --json | jq '.nodes[] | {name, state, seenBy}'"], run: listNodes),
    CommandSpec(
        ["leases"], "shows each journal's owner, epoch and lease time", options: AdminClient.options,
        examples: ["baton leases"], run: listLeases),
    CommandSpec(
        ["journals"], "shows the location and lag of each journal's copies",
        options: [OptionSpec("lacking", nil, "lists only journals that have too few live copies")]
            + AdminClient.options,
        examples: ["baton journals", "baton journals --lacking"], run: listJournals),
    CommandSpec(
        ["events"], "lists recent node, takeover and upstream events",
        options: [
            OptionSpec("follow", nil, "keeps printing new events until interrupted"),
            OptionSpec("limit", "100", "the maximum number of events to list"),
        ] + AdminClient.options,
        examples: ["baton events --limit 20", "baton events --follow"], run: listEvents),
]

private func listNodes(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let answer = try AdminClient(arguments).callAndPrint(Endpoints.nodes, arguments) {
        Output.write(NodesText.table($0))
    }
    return answer.nodes.allSatisfy { $0.alive && $0.state != "no answer" } ? 0 : 1
}

private func listLeases(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let answer = try AdminClient(arguments).callAndPrint(Endpoints.leases, arguments) {
        Output.write(JournalsText.leases($0) + unresponsiveNodesLine($0.silent))
    }
    return answer.leases.contains { $0.owner == nil && $0.unfinished > 0 } ? 1 : 0
}

private func listJournals(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let client = try AdminClient(arguments)
    var answer = try client.call(Endpoints.journals)
    let wanted = answer.wanted
    let lacking = answer.journals.filter { journal in
        journal.copies.count { $0.alive && !$0.lost } < max(wanted, journal.copies.count)
    }
    if arguments.has("lacking") { answer.journals = lacking }
    try arguments.printResult(answer) {
        Output.write(JournalsText.table(answer.journals, wanted: wanted) + unresponsiveNodesLine(answer.silent))
    }
    return lacking.isEmpty ? 0 : 1
}

private func listEvents(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 100
    let client = try AdminClient(arguments)
    let endpoint = Endpoints.clusterEvents.query(.limit, "\(limit)")
    guard arguments.has("follow") else {
        try client.callAndPrint(endpoint, arguments, text: show)
        return 0
    }
    var answer = try client.call(endpoint)
    noteOmittedEvents(answer)
    while true {
        if arguments.has("json") {
            for event in answer.events { Output.write(try JSONText.bytes(event)) }
        } else {
            Output.write(answer.events.map(EventText.line).joined())
        }
        guard Output.sleepUnlessClosed(forMilliseconds: 500) else { return 0 }
        do {
            answer = try client.call(Endpoints.clusterEvents.query(.after, answer.cursor))
        } catch let failure as CommandFailure where failure.exitStatus == 3 {
            // The node may be restarting, so keep following. A restart resets its events.
            Output.writeError(failure.text)
            answer.events = []
            sleep(1)
        }
    }
}

private func show(_ answer: ClusterEventsAnswer) {
    Output.write(answer.events.isEmpty ? "no events since the nodes started\n" : EventText.text(answer.events))
    Output.write(unresponsiveNodesLine(answer.silent))
    noteOmittedEvents(answer)
}

private func noteOmittedEvents(_ answer: ClusterEventsAnswer) {
    guard let count = answer.omitted else { return }
    Output.writeError("\(countWithNoun(count, "earlier event")) not shown: raise --limit")
}

enum EventText {
    static func text(_ events: [ClusterEventsAnswer.Event]) -> String { events.map(line).joined() }

    /// `2026-11-24 12:06:56.118Z  b  takeover     …`
    static func line(_ event: ClusterEventsAnswer.Event) -> String {
        let stamp = event.time.replacing("T", with: " ")
        let left = "\(stamp)  \(padded(event.node, 4))  \(padded(event.name, 13))  "
        let parts = wordWrapped(event.text, max(20, TextTable.textWrapWidth - left.count))
        return parts.enumerated().map { index, part in
            printable((index == 0 ? left : String(repeating: " ", count: left.count)) + part) + "\n"
        }.joined()
    }

    private static func padded(_ text: String, _ width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }
}

/// Encodes responses that a command modifies before printing them.
enum JSONText {
    static func bytes(_ value: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(value)) + [0x0a]
    }
}
