internal import Admin
internal import EventStore

/// `baton report --rates`
enum RatesText {
    private static func rates(_ row: ReportAnswer.Row) -> [Double?] {
        [
            row.rates?.delivery, row.rates?.bounce, row.rates?.complaint, row.rates?.open, row.rates?.click,
            row.rates?.unsubscribe,
        ]
    }

    /// A complaint rate matters to a hundredth of a percent.
    private static func percent(_ share: Double?) -> String {
        guard let share, share > 0, share < 0.00995 else { return percentage(share) }
        return "0.\(String(100 + Int((share * 10_000).rounded())).dropFirst()) %"
    }

    static func text(_ answer: ReportAnswer, limit: Int) -> String {
        let notes = FindText.damage(answer.damaged) + silence(answer.silent)
        guard !answer.rows.isEmpty else { return "no mail in that period\n" + notes }
        let heads = ["DELIVERED", "DELIVERY", "BOUNCE", "SPAM", "OPEN", "CLICK", "UNSUB."]
        var table = TextTable([(answer.by.uppercased(), .left)] + heads.map { ($0, .right) })
        let rows = answer.rows.prefix(limit).map { ($0.key.isEmpty ? "(none)" : $0.key, $0) }
        for (name, row) in rows + (answer.rows.count > 1 ? [("total", answer.total)] : []) {
            table.add([cut(name, 30), grouped(row.delivered)] + rates(row).map(percent))
        }
        var lines = ["\(answer.since.prefix(16))Z to \(answer.until.prefix(16))Z, recipients", ""] + table.lines
        if answer.rows.count > limit { lines.append("and \(grouped(answer.rows.count - limit)) more: raise --limit") }
        if let all = answer.total.engagement {
            lines += [
                "",
                "\(grouped(all.opened)) opened (\(grouped(all.opens)) in total), \(grouped(all.openedByMachine)) of them likely by a machine",
                "\(grouped(all.clicked)) clicked (\(grouped(all.clicks)) in total), \(grouped(all.clickedByMachine)) of them likely by a machine",
                "\(grouped(all.unsubscribed)) unsubscribed",
            ]
        }
        if let links = answer.links {
            var top = TextTable([("RECIPIENTS", .right), ("CLICKS", .right), ("LINK", .left)])
            for link in links.prefix(limit) { top.add([grouped(link.clicked), grouped(link.clicks), link.url]) }
            lines += [""] + top.lines
        }
        return lines.joined(separator: "\n") + "\n" + notes
    }

    static func csv(_ answer: ReportAnswer) -> String {
        let rows = answer.rows.map {
            [CSV.field($0.key), String($0.delivered)] + rates($0).map { $0.map { "\($0)" } ?? "" }
        }
        let header =
            [answer.by, "delivered"]
            + ["delivery", "bounce", "complaint", "open", "click", "unsubscribe"].map { $0 + "Rate" }
        return ([header] + rows).map { $0.joined(separator: ",") + "\r\n" }.joined()
    }
}
