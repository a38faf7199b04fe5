internal import ClusterHistory

/// Formats `baton report --rates`.
enum RatesText {
    private static func rates(_ row: ReportAnswer.Row) -> [Double?] {
        [
            row.rates?.delivery, row.rates?.bounce, row.rates?.complaint, row.rates?.open, row.rates?.click,
            row.rates?.unsubscribe,
        ]
    }

    /// Formats shares below 1 % with two decimals, because complaint rates are that small.
    static func percent(_ share: Double?) -> String {
        guard let share, share > 0, share < 0.00995 else { return percentage(share) }
        return "0.\(String(100 + Int((share * 10_000).rounded())).dropFirst()) %"
    }

    static func text(_ answer: ReportAnswer, limit: Int) -> String {
        guard !answer.rows.isEmpty else { return ReportText.emptyReportText(answer) }
        let heads = ["DELIVERED", "DELIVERY", "BOUNCE", "SPAM", "OPEN", "CLICK", "UNSUB."]
        var table = TextTable([(answer.by.uppercased(), .left)] + heads.map { ($0, .right) })
        for (name, row) in ReportText.namedRows(answer, limit: limit) {
            table.add([name, groupedDigits(row.delivered)] + rates(row).map(percent))
        }
        var lines = [ReportText.title(answer), ""] + table.lines
        if answer.rowCount > limit {
            lines.append("and \(groupedDigits(answer.rowCount - limit)) more: raise --limit")
        }
        if let all = answer.total.engagement {
            lines += [
                "",
                "\(groupedDigits(all.opened)) opened (\(groupedDigits(all.opens)) in total), \(groupedDigits(all.openedByMachine)) of them likely by a machine",
                "\(groupedDigits(all.clicked)) clicked (\(groupedDigits(all.clicks)) in total), \(groupedDigits(all.clickedByMachine)) of them likely by a machine",
                "\(groupedDigits(all.unsubscribed)) unsubscribed",
            ]
        }
        if let links = answer.links {
            var top = TextTable([("RECIPIENTS", .right), ("CLICKS", .right), ("LINK", .left)])
            for link in links.prefix(limit) {
                top.add([groupedDigits(link.clicked), groupedDigits(link.clicks), link.url])
            }
            lines += [""] + top.lines
            if links.count > limit {
                lines.append("more links were clicked: raise --limit")
            } else if answer.moreLinks == true {
                lines.append("more links were clicked: narrow the report with --tag, --user or --since")
            }
        }
        return lines.joined(separator: "\n") + "\n" + ReportText.confirmationsTable(answer, limit: limit)
            + ReportText.warnings(answer)
    }

    static func csv(_ answer: ReportAnswer) -> String {
        let rows = answer.rows.map {
            [CSV.encodeField($0.key), String($0.delivered)] + rates($0).map { $0.map { "\($0)" } ?? "" }
        }
        let header =
            [answer.by, "delivered"]
            + ["delivery", "bounce", "complaint", "open", "click", "unsubscribe"].map { $0 + "Rate" }
        return ([header] + rows).map { $0.joined(separator: ",") + "\r\n" }.joined()
    }
}
