internal import Admin
internal import FoundationEssentials
internal import Glibc
internal import Primitives

let clusterCommands = [
    CommandSpec(
        ["nodes"], "lists the nodes, their state and which peers can reach them", options: AdminClient.options,
        examples: ["baton nodes", "baton nodes --json | jq '.nodes[] | {name, state, seenBy}'"],
        details: """
            The CLOCK column is each node's offset from the clock of the responding node. Exit 1: a node is down or does
            not respond.
            JSON: time, from (the responding node), silent[] (unreachable nodes), nodes[{name, state, alive, version,
            upSeconds, acceptedPerSecond, sentPerSecond, journals, copyLagBytes, storeCurrent, syncP99Seconds,
            diskFreeBytes, diskTotalBytes, clientConnections, seenBy[], silentSeconds, provedDead, clockOffsetSeconds,
            address, zone, disk, protocols, configuration, history}]. In nodes, seenBy lists the nodes that consider the
            node alive, provedDead means that its port refuses connections, disk is the ID of its data directory, and
            configuration is a checksum of the settings that should match on all nodes. history{state, daysLeft,
            copiedRows, error} shows whether the node is comparing or copying the message history, or is complete.
            """,
        run: nodes),
    CommandSpec(
        ["leases"], "shows each journal's owner, epoch and lease time", options: AdminClient.options,
        examples: ["baton leases"],
        details: """
            A journal is a replicated queue file; the node that holds its lease owns it and delivers its mail. The owner
            renews its lease eight times within each cluster.lease period. Exit 1: a journal with messages has no owner.
            JSON: time, from (the responding node), silent[] (unreachable nodes), leases[{journal, epoch, owner, state,
            leaseSeconds, members[], unfinished}], where members are the nodes with a copy and unfinished counts the
            messages still queued.
            """,
        run: leases),
    CommandSpec(
        ["journals"], "shows the location and lag of each journal's copies",
        options: [OptionSpec("lacking", nil, "lists only journals that have too few live copies")]
            + AdminClient.options,
        examples: ["baton journals", "baton journals --lacking"],
        details: """
            A journal is a replicated queue file. Exit 1: a journal has fewer live copies than cluster.replicas.
            JSON: time, from (the responding node), wanted (the copies that a new journal gets), silent[] (unreachable
            nodes), journals[{id, epoch, state, owner, leaseSeconds, bytes, committed, unfinished, whole, copies[{node,
            disk, acknowledged, lagBytes, alive, lost}]}]. In journals, committed is the number of bytes that a majority
            of the copies has on disk, unfinished counts the messages still queued, and whole is false while a damaged
            copy has not been restored.
            """,
        run: journals),
    CommandSpec(
        ["events"], "lists recent node, takeover and upstream events",
        options: [
            OptionSpec("follow", nil, "keeps printing new events until interrupted"),
            OptionSpec("limit", "100", "the maximum number of events to list"),
        ] + AdminClient.options,
        examples: ["baton events --limit 20", "baton events --follow"],
        details: """
            Events include nodes joining or failing, queued mail moving to another node, and upstream state changes.
            Each node
            keeps its latest events in memory and reports them from its own point of view.
            JSON: events[{sequence, time, node, name, text}], cursor (the position from which the admin API continues),
            silent[] (unreachable nodes). With --follow, each event is one line of JSON.
            """,
        run: events),
]

private func nodes(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments)
    let bytes = try client.ask("GET", "/api/v1/nodes")
    let answer: NodesAnswer = try client.decode(bytes)
    Output.write(arguments.has("json") ? bytes : Array(NodesText.table(answer).utf8))
    return answer.nodes.allSatisfy { $0.alive && $0.state != "no answer" } ? 0 : 1
}

private func leases(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments)
    let bytes = try client.ask("GET", "/api/v1/leases")
    let answer: LeasesAnswer = try client.decode(bytes)
    Output.write(
        arguments.has("json") ? bytes : Array((JournalsText.leases(answer) + silence(answer.silent)).utf8))
    return answer.leases.contains { $0.owner == nil && $0.unfinished > 0 } ? 1 : 0
}

private func journals(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let client = try AdminClient(arguments)
    var answer: JournalsAnswer = try client.get("/api/v1/journals")
    let wanted = answer.wanted
    let lacking = answer.journals.filter { journal in
        journal.copies.count { $0.alive && !$0.lost } < max(wanted, journal.copies.count)
    }
    if arguments.has("lacking") { answer.journals = lacking }
    if arguments.has("json") {
        Output.write(try JSONText.bytes(answer))
    } else {
        Output.write(JournalsText.table(answer.journals, wanted: wanted) + silence(answer.silent))
    }
    return lacking.isEmpty ? 0 : 1
}

private func events(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "no arguments")
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 100
    let client = try AdminClient(arguments)
    let bytes = try client.ask("GET", "/api/v1/events?limit=\(limit)")
    var answer: EventsAnswer = try client.decode(bytes)
    guard arguments.has("follow") else {
        if arguments.has("json") { Output.write(bytes) } else { show(answer) }
        return 0
    }
    while true {
        if arguments.has("json") {
            for event in answer.events { Output.write(try JSONText.bytes(event)) }
        } else {
            Output.write(answer.events.map(EventText.line).joined())
        }
        usleep(500_000)
        do {
            let next: EventsAnswer = try client.get("/api/v1/events?after=\(encoded(answer.cursor))")
            answer = next
        } catch let failure as CommandFailure where failure.code == 3 {
            // The node may be restarting: go on following. Its events begin anew.
            Output.error(failure.text)
            answer.events = []
            sleep(1)
        }
    }
}

private func show(_ answer: EventsAnswer) {
    Output.write(answer.events.isEmpty ? "no events since the nodes started\n" : EventText.text(answer.events))
    Output.write(silence(answer.silent))
}

enum EventText {
    static func text(_ events: [EventsAnswer.Event]) -> String { events.map(line).joined() }

    /// `2026-11-24 12:06:56.118Z  b  takeover     …`
    static func line(_ event: EventsAnswer.Event) -> String {
        let stamp = event.time.replacing("T", with: " ")
        let left = "\(stamp)  \(padded(event.node, 4))  \(padded(event.name, 13))  "
        let parts = folded(event.text, max(20, TextTable.width - left.count))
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
