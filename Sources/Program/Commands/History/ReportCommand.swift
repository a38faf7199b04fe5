internal import ClusterHistory
internal import Glibc
internal import NodeServices

let reportCommands = [
    CommandSpec(
        ["report"], "summarizes mail volume and delivery results",
        options: [
            OptionSpec("by", "provider", "the grouping (see below)"),
            OptionSpec("since", "30d", "mail accepted since then: a duration, a date, or 2026-12-01T12:00Z"),
            OptionSpec("until", "1d", "mail accepted before then, in the same formats as --since"),
            OptionSpec("at", "PROVIDER", "only at this mailbox provider, given by name or by one of its domains"),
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
        ], run: report)
]

private func report(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "options such as --by provider")
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 20
    if arguments.has("csv"), arguments.has("json") { throw UsageError("--csv cannot be combined with --json") }
    let client = try AdminClient(arguments)
    let endpoint = Endpoints.report.query(arguments.query(.since, .until, .upstream, .user, .tag))
        .query(.provider, arguments.text("at")).query(.by, arguments.text("by") ?? "provider")
        .query(.compare, arguments.has("compare") ? "1" : nil)
    let hasAllRows = arguments.has("csv") || arguments.has("json")
    let bytes = try client.longReport(endpoint, limit: hasAllRows ? nil : max(limit, ReportChart.maximumRows))
    let report: WithRefusals<ReportAnswer> = try client.decode(bytes)
    let answer = report.accepted
    if let file = arguments.text("picture") {
        guard FileContent.write(Array(ReportChart(answer).svg.utf8), to: file) else {
            throw CommandFailure("--picture: cannot write \(file): \(String(cString: strerror(errno)))")
        }
    }
    if arguments.has("csv") { Output.write(ReportText.warnings(answer), to: STDERR_FILENO) }
    if arguments.has("json") {
        Output.write(bytes)
    } else if arguments.has("rates") {
        Output.write(arguments.has("csv") ? RatesText.csv(answer) : RatesText.text(answer, limit: limit))
    } else {
        Output.write(arguments.has("csv") ? ReportText.csv(answer) : ReportText.text(answer, limit: limit))
    }
    if !arguments.has("json"), !arguments.has("csv") {
        Output.write(report.refusals.totalsText(limit: limit))
    }
    return 0
}
