internal import Admin
internal import Glibc
internal import Primitives

let reportCommands = [
    CommandSpec(
        ["report"], "summarizes mail volume and delivery results",
        options: [
            OptionSpec(
                "by", "provider", "provider, upstream, domain, sender, user, tag, node, day, hour or cause"),
            OptionSpec("since", "30d", "mail accepted since then: a duration, a date, or 2026-12-01T12:00Z"),
            OptionSpec("until", "1d", "mail accepted before then, in the same formats as --since"),
            OptionSpec("at", "PROVIDER", "only mail to this mailbox provider, such as google or microsoft"),
            OptionSpec("upstream", "NAME", "only results from this upstream"),
            OptionSpec("user", "NAME", "only mail submitted by this user"),
            OptionSpec("tag", "NAME", "only mail with this tag"),
            OptionSpec("rates", nil, "shows rates, including opens and clicks, and the top links"),
            OptionSpec("compare", nil, "compares with the preceding period of the same length"),
            OptionSpec("limit", "20", "the maximum number of rows (up to 10000); JSON and CSV have all rows"),
            OptionSpec("csv", nil, "prints CSV"),
            OptionSpec("picture", "FILE.svg", "also writes an SVG chart to this file"),
        ] + AdminClient.options,
        examples: [
            "baton report --since 30d --by provider", "baton report --by cause --since 1d --compare",
            "baton report --by day --picture month.svg",
        ],
        details: """
            Each recipient counts once in the whole cluster, at the time its message was accepted. DEFERRED counts
            recipients that were deferred at least once, and WAITING those with no final result yet. Reports by domain
            or sender go back as far as the history.retention setting; other reports go back 13 months.
            JSON: by, since, until, rows[{key, accepted, delivered, deferred, bounced, complained, suppressed,
            cancelled, waiting, p50Seconds, p95Seconds, before{}}], total{}, causes[{cause, deferred, bounced,
            example}], remembered, silent[]. The keys p50Seconds and p95Seconds are percentiles of the delivery time,
            before has the preceding period's counts, and remembered is the date from which the history still has
            individual messages, not only totals. Rows also have rates{delivery, bounce, complaint, open, click,
            unsubscribe}, from 0 to 1, and engagement{trackedForOpens, trackedForClicks, listed, opened, opens, clicked,
            clicks, unsubscribed, openedByMachine, clickedByMachine}; links[{url, clicked, clicks}] has the top links.
            Tags, opens, clicks and unsubscribes go back as far as the events.retention setting.
            """,
        run: report)
]

private func report(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.plain(0...0, "options such as --by provider")
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 20
    if arguments.has("csv"), arguments.has("json") { throw UsageError("--csv cannot be combined with --json") }
    let client = try AdminClient(arguments)
    var path = query(
        arguments,
        [
            ("since", "since"), ("until", "until"), ("at", "provider"), ("upstream", "upstream"), ("user", "user"),
            ("tag", "tag"),
        ])
    path += "\(path.isEmpty ? "?" : "&")by=\(encoded(arguments.text("by") ?? "provider"))"
    if arguments.has("compare") { path += "&compare=1" }
    let bytes = try client.ask("GET", "/api/v1/report" + path)
    let answer: ReportAnswer = try client.decode(bytes)
    if let file = arguments.text("picture") {
        guard FileContent.write(Array(ReportPicture(answer).svg.utf8), to: file) else {
            throw CommandFailure("--picture: cannot write \(file): \(String(cString: strerror(errno)))")
        }
    }
    if arguments.has("json") {
        Output.write(bytes)
    } else if arguments.has("rates") {
        Output.write(arguments.has("csv") ? RatesText.csv(answer) : RatesText.text(answer, limit: limit))
    } else {
        Output.write(arguments.has("csv") ? ReportText.csv(answer) : ReportText.text(answer, limit: limit))
    }
    return 0
}

enum ReportText {
    /// What a column of the JSON is called in all forms.
    private static func values(_ row: ReportAnswer.Row) -> [Int] {
        [row.accepted, row.delivered, row.deferred, row.bounced, row.complained, row.suppressed, row.waiting]
    }

    static func text(_ answer: ReportAnswer, limit: Int) -> String {
        let notes = FindText.damage(answer.damaged) + silence(answer.silent)
        guard !answer.rows.isEmpty else { return "no mail in that period\n" + notes }
        let isCompared = answer.total.before != nil
        // An upstream's part begins after acceptance.
        let hasAccepted = answer.total.accepted > 0 && answer.by != "cause" && answer.by != "upstream"
        var heads: [(String, TextTable.Side)] = [(answer.by.uppercased(), .left)]
        if hasAccepted { heads.append(("ACCEPTED", .right)) }
        heads += [("DELIVERED", .right), ("DEFERRED", .right), ("BOUNCED", .right)]
        if isCompared {
            heads.append(("BEFORE", .right))
        } else {
            heads += [("SPAM", .right), ("SUPPR.", .right)]
            if hasAccepted { heads.append(("WAITING", .right)) }
            heads += [("P50", .right), ("P95", .right)]
        }
        var table = TextTable(heads)
        let total = answer.rows.count > 1 ? [named("total", answer.total)] : []
        for row in answer.rows.prefix(limit) + total {
            var cells = [cut(row.key.isEmpty ? "(none)" : row.key, 30)]
            if hasAccepted { cells.append(grouped(row.accepted)) }
            cells += [grouped(row.delivered), grouped(row.deferred), grouped(row.bounced)]
            if isCompared {
                cells.append(before(row, answer.by))
            } else {
                cells += [grouped(row.complained), grouped(row.suppressed)]
                if hasAccepted { cells.append(grouped(row.waiting)) }
                cells += [span(row.p50Seconds), span(row.p95Seconds)]
            }
            table.add(cells)
        }
        var text = "\(answer.since.prefix(16))Z to \(answer.until.prefix(16))Z, recipients\n\n"
        text += table.lines.joined(separator: "\n") + "\n"
        if answer.rows.count > limit { text += "and \(grouped(answer.rows.count - limit)) more: raise --limit\n" }
        if answer.total.engagement != nil { text += "for opens, clicks and unsubscribes: add --rates\n" }
        if !answer.causes.isEmpty { text += "\nWHY\n" }
        for cause in answer.causes.prefix(5) {
            let counts = "\(grouped(cause.bounced)) bounced, \(grouped(cause.deferred)) deferred"
            text += folded("\(cause.cause): \(counts)", TextTable.width).joined(separator: "\n") + "\n"
            if !cause.example.isEmpty { text += "  " + cut(printable(cause.example), TextTable.width - 2) + "\n" }
        }
        return text + notes
    }

    private static func named(_ name: String, _ row: ReportAnswer.Row) -> ReportAnswer.Row {
        var row = row
        row.key = name
        return row
    }

    /// Failures for a cause, all mail for the rest.
    private static func before(_ row: ReportAnswer.Row, _ by: String) -> String {
        guard let before = row.before else { return "-" }
        let (now, then) =
            by == "cause"
            ? (row.deferred + row.bounced, before.deferred + before.bounced)
            : (max(row.accepted, row.delivered), max(before.accepted, before.delivered))
        guard then > 0 else { return now > 0 ? "new" : "0" }
        let change = Int((Double(now - then) / Double(then) * 100).rounded())
        return "\(grouped(then)) (\(change > 0 ? "+" : "")\(change) %)"
    }

    static func csv(_ answer: ReportAnswer) -> String {
        var lines = [
            "\(answer.by),accepted,delivered,deferred,bounced,complained,suppressed,waiting,p50Seconds,p95Seconds"
        ]
        for row in answer.rows {
            let seconds = [row.p50Seconds, row.p95Seconds].map { $0.map { "\($0)" } ?? "" }
            lines.append(([CSV.field(row.key)] + values(row).map(String.init) + seconds).joined(separator: ","))
        }
        return lines.map { $0 + "\r\n" }.joined()
    }
}
