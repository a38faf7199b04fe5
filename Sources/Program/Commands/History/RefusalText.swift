internal import ClusterHistory
internal import Submission

extension WithRefusals<MailSearchAnswer> {
    var text: String {
        guard refusals.refused != nil else { return FindText.text(accepted) + refusals.rowsText }
        return accepted.mail.isEmpty
            ? refusals.rowsText + FindText.warnings(accepted) : FindText.text(accepted) + "\n" + refusals.rowsText
    }

    var refusedText: String { (refusals.refused == nil ? "no refused mail matches\n" : "") + refusals.rowsText }
}

/// Refused mail, as `find` and `report` print it after the accepted mail.
extension RefusedMailAnswer {
    var warningLines: String { (warnings ?? []).map { printable($0) + "\n" }.joined() }

    var rowsText: String {
        guard let refused else { return warningLines }
        var table = TextTable([("REFUSED (UTC)", .left), ("USER", .left), ("TIMES", .right), ("TO", .left)])
        for mail in refused {
            table.add([
                "\(mail.at.prefix(10)) \(mail.at.dropFirst(11).prefix(8))", printable(mail.userOrClient),
                groupedDigits(mail.count),
                printable("\(mail.recipient ?? "-"): \(mail.reply)"),
            ])
        }
        return table.lines.joined(separator: "\n") + "\n" + warningLines
    }

    func csv(withHeader: Bool) -> String {
        let table = CSVTable<RefusedMail>([
            "at": { $0.at }, "user": { $0.user }, "client": { $0.client }, "sender": { $0.sender },
            "recipient": { $0.recipient }, "count": { $0.count }, "code": { $0.code }, "reply": { $0.reply },
        ])
        return table.text(refused ?? [], withHeader: withHeader)
    }

    mutating func addPage(_ page: RefusedMailAnswer) {
        let known = warnings ?? []
        self = RefusedMailAnswer(
            (refused ?? []) + (page.refused ?? []),
            warnings: known + (page.warnings ?? []).filter { !known.contains($0) },
            hasMore: page.moreRefused == true)
    }

    /// The notes to print on standard error when accepted mail is written as CSV.
    var csvWarnings: String { warningLines + (refused == nil ? "" : "refused mail matches too: add --state refused\n") }

    func totalsText(limit: Int) -> String {
        guard let refused else { return warningLines }
        var table = TextTable([("USER OR CLIENT", .left), ("REFUSED", .right)])
        for total in refused.prefix(limit) { table.add([printable(total.userOrClient), groupedDigits(total.count)]) }
        let more = refused.count > limit ? "and \(groupedDigits(refused.count - limit)) more: raise --limit\n" : ""
        return "\n" + table.text + more + "for the reasons: baton find --state refused\n"
    }
}
