internal import ClusterHistory
internal import MailHistory
internal import Primitives

/// `baton report` as a table and as CSV.
enum ReportText {
    private typealias Column = (head: String, cell: (ReportAnswer.Row) -> String)

    private static let maximumCauses = 5

    private static func columns(_ answer: ReportAnswer) -> [Column] {
        func count(_ head: String, _ value: KeyPath<ReportAnswer.Row, Int>) -> Column {
            (head, { groupedDigits($0[keyPath: value]) })
        }
        var columns = [count("DEFERRED", \.deferred), count("BOUNCED", \.bounced)]
        // Only rejections and deferrals have a cause.
        let isByCause = answer.by == "cause"
        if !isByCause {
            columns.insert(contentsOf: [count("ACCEPTED", \.accepted), count("DELIVERED", \.delivered)], at: 0)
            columns += [
                count("SPAM", \.complained), count("SUPPR.", \.suppressed), count("CANCELLED", \.cancelled),
                count("QUEUED", \.waiting),
            ]
        }
        if answer.total.before != nil {
            columns.append(("BEFORE", { previousPeriodComparison($0, isByCause: isByCause) }))
        } else if !isByCause {
            columns.append(("P50", { formatSeconds($0.p50Seconds) }))
            columns.append(("P95", { formatSeconds($0.p95Seconds) }))
        }
        return columns
    }

    static func text(_ answer: ReportAnswer, limit: Int) -> String {
        guard !answer.rows.isEmpty else { return emptyReportText(answer) }
        let columns = columns(answer)
        var table = TextTable([(answer.by.uppercased(), .left)] + columns.map { ($0.head, .right) })
        for (name, row) in namedRows(answer, limit: limit) { table.add([name] + columns.map { $0.cell(row) }) }
        var text = ([title(answer), ""] + table.lines).joined(separator: "\n") + "\n"
        if answer.rowCount > limit { text += "and \(groupedDigits(answer.rowCount - limit)) more: raise --limit\n" }
        if answer.total.engagement != nil { text += "for opens, clicks and unsubscribes: add --rates\n" }
        if let count = answer.total.uncertain {
            text += "\(countWithNoun(count, "recipient")) may have got a message twice: baton find --uncertain\n"
        }
        text += confirmationsTable(answer, limit: limit)
        if !answer.causes.isEmpty { text += "\nWHY\n" }
        for cause in answer.causes.prefix(maximumCauses) {
            let counts =
                "\(groupedDigits(cause.bounced)) bounced, \(groupedDigits(cause.deferred)) deferred"
                + (cause.resent.map { ", \(groupedDigits($0)) resent" } ?? "")
            text += wordWrapped("\(cause.cause): \(counts)", TextTable.textWrapWidth).joined(separator: "\n") + "\n"
            if !cause.example.isEmpty { text += "  " + printable(cause.example) + "\n" }
        }
        if answer.causes.count > maximumCauses, answer.by != "cause" {
            text += "and \(answer.causes.count - maximumCauses) more: baton report --by cause\n"
        }
        return text + warnings(answer)
    }

    /// A table of the confirmations and resends that followed an upstream's `250` reply; empty if there were none.
    static func confirmationsTable(_ answer: ReportAnswer, limit: Int) -> String {
        let rows = namedRows(answer, limit: limit).filter { $0.row.confirmation != nil || $0.row.resent != nil }
        guard !rows.isEmpty, answer.by != "cause" else { return "" }
        var table = TextTable(
            [("AFTER THE 250", .left)] + ["CONFIRMED", "SHARE", "P50", "P95", "RESENT"].map { ($0, .right) })
        for (name, row) in rows {
            let found = row.confirmation
            table.add([
                name, groupedDigits(found?.confirmed ?? 0), percentage(found?.share), formatSeconds(found?.p50Seconds),
                formatSeconds(found?.p95Seconds), groupedDigits(row.resent ?? 0),
            ])
        }
        return "\n" + table.text
    }

    static func title(_ answer: ReportAnswer) -> String {
        let end = WallTime(rfc3339: answer.until)?.roundedUp(toMilliseconds: 60_000).rfc3339 ?? answer.until
        return
            "\(answer.since.prefix(16))Z to \(end.prefix(16))Z, recipients\(answer.provider.map { " at \($0)" } ?? "")"
    }

    /// The first rows, and the total if there are several.
    static func namedRows(_ answer: ReportAnswer, limit: Int) -> [(name: String, row: ReportAnswer.Row)] {
        let rows = answer.rows.prefix(limit).map { ($0.key.isEmpty ? "(none)" : $0.key, $0) }
        return rows + (answer.rowCount > 1 ? [("total", answer.total)] : [])
    }

    /// The text for an empty report, with notes on missing data, because an empty report does not prove that there was no mail.
    static func emptyReportText(_ answer: ReportAnswer) -> String {
        let what = ["cause": "rejections or deferrals", "tag": "tagged mail"][answer.by] ?? "matching mail"
        return "no \(what) in that period\n" + warnings(answer)
    }

    /// Why the report may be incomplete.
    static func warnings(_ answer: ReportAnswer) -> String {
        var warnings = ""
        if ReportQuery.Grouping(rawValue: answer.by)?.needsRowScan == true, let start = answer.remembered,
            answer.since < start
        {
            warnings = "reports by \(answer.by) go back only to \(start.prefix(10)), where the message history begins\n"
        }
        return warnings + FindText.lagWarning(answer.completeUpTo) + FindText.damagedHistoryWarning(answer.damaged)
            + unresponsiveNodesLine(answer.silent)
    }

    /// The previous period's count, and the change from it in percent. Counts failures if `isByCause`, and otherwise accepted mail.
    private static func previousPeriodComparison(_ row: ReportAnswer.Row, isByCause: Bool) -> String {
        guard let before = row.before else { return "-" }
        let (now, then) =
            isByCause ? (row.deferred + row.bounced, before.deferred + before.bounced) : (row.accepted, before.accepted)
        guard then > 0 else { return now > 0 ? "new" : "0" }
        let change = Int((Double(now - then) / Double(then) * 100).rounded())
        return "\(groupedDigits(then)) (\(change > 0 ? "+" : "")\(change) %)"
    }

    /// New columns come last, so that those of earlier releases keep their positions.
    static func csv(_ answer: ReportAnswer) -> String {
        var lines = [
            "\(answer.by),accepted,delivered,deferred,bounced,complained,suppressed,waiting,p50Seconds,p95Seconds,cancelled,"
                + "resent,confirmed,confirmedShare,confirmationP50Seconds,confirmationP95Seconds"
        ]
        for row in answer.rows {
            let counts = [
                row.accepted, row.delivered, row.deferred, row.bounced, row.complained, row.suppressed, row.waiting,
            ]
            let seconds = [row.p50Seconds, row.p95Seconds].map { $0.map { "\($0)" } ?? "" }
            var fields: [String] = [CSV.encodeField(row.key)] + counts.map(String.init) + seconds + ["\(row.cancelled)"]
            let found = row.confirmation
            fields += [row.resent ?? 0, found?.confirmed ?? 0].map(String.init)
            fields += [found?.share, found?.p50Seconds, found?.p95Seconds].map { $0.map { "\($0)" } ?? "" }
            lines.append(fields.joined(separator: ","))
        }
        return lines.map { $0 + "\r\n" }.joined()
    }
}

extension ReportAnswer {
    /// Includes the rows that the node left out.
    var rowCount: Int { rows.count + (omittedRows ?? 0) }
}
