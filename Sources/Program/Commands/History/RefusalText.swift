internal import History
internal import Primitives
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
    private var warningLines: String { (warnings ?? []).map { printable($0) + "\n" }.joined() }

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

    var csv: String {
        let rows = (refused ?? []).map { mail -> [String?] in
            [mail.at, mail.user, mail.client, mail.sender, mail.recipient, "\(mail.count)", "\(mail.code)", mail.reply]
        }
        return "at,user,client,sender,recipient,count,code,reply\r\n"
            + rows.map { $0.map { CSV.encodeField($0 ?? "") }.joined(separator: ",") + "\r\n" }.joined()
    }

    /// The notes to print on standard error when accepted mail is written as CSV.
    var csvWarnings: String { warningLines + (refused == nil ? "" : "refused mail matches too: add --state refused\n") }

    func totalsText(limit: Int) -> String {
        guard let refused else { return warningLines }
        var table = TextTable([("USER OR CLIENT", .left), ("REFUSED", .right)])
        for total in refused.prefix(limit) { table.add([printable(total.userOrClient), groupedDigits(total.count)]) }
        return "\n" + table.text + "for the reasons: baton find --state refused\n"
    }
}
