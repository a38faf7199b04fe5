internal import AdminTypes
internal import NodeServices

let auditCommands = [
    CommandSpec(
        ["audit"], "lists operators' changes to queue, rules, upstreams and nodes", arguments: "[TEXT]",
        options: [
            OptionSpec("since", "30d", "only changes since then: a duration, a date, or 2026-12-01T12:00Z"),
            OptionSpec("by", "NAME", "only changes made by this operator"),
            OptionSpec("limit", "100", "the maximum number of entries to list (up to 10000)"),
        ] + AdminClient.options,
        examples: ["baton audit --since 2d", "baton audit 01JD9Q4X7M2T", "baton audit 'queue cancel' --by ann"],
        run: audit)
]

private func audit(_ arguments: Arguments) async throws -> Int32 {
    let text = try arguments.positionals(0...1, "at most one search text (quote it if it has spaces)").first
    _ = try arguments.integer("limit", in: 1...10_000)
    let client = try AdminClient(arguments)
    let endpoint = Endpoints.audit.query(arguments.query(.since, .by, .limit))
    return try client.show(endpoint.query(.text, text), arguments, text: printEntries)
}

private func printEntries(_ answer: AuditAnswer) {
    var table = TextTable([
        ("TIME (UTC)", .left), ("BY", .left), ("FROM", .left), ("NODE", .left), ("ACTION", .left), ("COUNT", .right),
        ("WHAT", .left),
    ])
    for entry in answer.entries {
        table.add([
            "\(entry.time.prefix(10)) \(entry.time.dropFirst(11).prefix(5))", entry.by, entry.from, entry.node,
            entry.action, entry.count.map { groupedDigits($0) } ?? "-",
            entry.subject + (entry.reason.isEmpty ? "" : ": \(entry.reason)"),
        ])
    }
    Output.write((table.isEmpty ? "no audit entry matches\n" : table.text) + unresponsiveNodesLine(answer.silent))
}
