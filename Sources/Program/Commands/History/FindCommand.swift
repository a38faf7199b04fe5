internal import Accounts
internal import EventLoop
internal import Glibc
internal import History
internal import NodeServices
internal import Primitives
internal import QueueControl

let findCommands = [
    CommandSpec(
        ["find"], "finds accepted and refused mail by any id or address", arguments: "[TEXT]",
        options: [
            OptionSpec("to", "ADDRESS", "by recipient; @example.net selects a domain, and ann@ a name"),
            OptionSpec("from", "ADDRESS", "by sender, matched like --to; '<>' selects bounces"),
            OptionSpec("subject", "WORDS", "by words of the subject, if history.subjects is true"),
            OptionSpec("message-id", "ID", "by the Message-ID header"),
            OptionSpec("queue-id", "ID", "by the id in the 250 reply of Baton or the upstream"),
            OptionSpec("user", "NAME", "submitted by this user"),
            OptionSpec("tag", "TAG", "with this tag"),
            OptionSpec("list", "NAME", "of this list or List-Id"),
            OptionSpec("broadcast", "ID", "of this broadcast"),
            OptionSpec("upstream", "NAME", "last attempted through this upstream"),
            OptionSpec(
                "state", "STATE", "in this state, such as bounced or refused (see below)"
            ),
            OptionSpec("reply", "TEXT", "with this text in a rejection or deferral"),
            OptionSpec("complained", nil, "reported as spam by the recipient"),
            OptionSpec("uncertain", nil, "may have arrived twice"),
            OptionSpec("late", "1h", "delivery or final failure took longer than this"),
            OptionSpec("since", "2d", "accepted since then: a duration, yesterday, a date or a time"),
            OptionSpec("until", "1d", "accepted before then, in the same formats as --since"),
            OptionSpec("older-than", "2h", "accepted more than this long ago"),
            OptionSpec("limit", "100", "the maximum number of lines to print (up to 10000)"),
            OptionSpec("csv", nil, "prints CSV, with the JSON keys as columns"),
        ] + AdminClient.options,
        examples: [
            "baton find ann@", "baton find --to ann@example.net --since 2d",
            "baton find --state bounced --to @gmail.com",
            "baton find --queue-id 4XyZ1k2Lm3z9", "baton find --late 1h --since 1d --csv",
        ], run: find),
    eraseCommand,
]

private func find(_ arguments: Arguments) async throws -> Int32 {
    let text = try arguments.positionals(0...1, "one id or address (quote a text that has spaces)").first
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 100
    if arguments.has("csv"), arguments.has("json") { throw UsageError("--csv cannot be combined with --json") }
    let client = try AdminClient(arguments)
    var selection = try MailFilter(arguments, stateName: MailStateNames.historyFilter)
    // The history compares one whole tag.
    selection.tag = arguments.text("tag")
    let historyOnly: Query<MailParameter> = arguments.query(.reply, .late, .until, .limit, .queueId)
    var query = Query<MailParameter>(items: selection.query.items + historyOnly.items)
    query[.text] = text
    query[.complained] = arguments.has("complained") ? "1" : nil
    return try client.show(Endpoints.findMail.query(query), arguments) { found in
        let (answer, refusals) = (found.accepted, found.refusals)
        defer {
            if answer.mail.isEmpty, refusals.refused == nil, answer.completeUpTo == nil, !arguments.has("csv") {
                Output.write(emptyPeriodHint(arguments) ?? FindText.furtherSearchHints, to: STDERR_FILENO)
            }
        }
        if arguments.text("state") == "refused" {
            return Output.write(arguments.has("csv") ? refusals.csv : found.refusedText)
        }
        guard arguments.has("csv") else { return Output.write(found.text) }
        Output.write(FindText.csv(answer))
        let cutOff =
            answer.mail.count < limit
            ? "" : "there may be more than these \(limit): raise --limit, or narrow the search\n"
        Output.write(cutOff + FindText.warnings(answer) + refusals.csvWarnings, to: STDERR_FILENO)
    }
}

private func emptyPeriodHint(_ arguments: Arguments) -> String? {
    let now = Clock.wall()
    let ends = ["since", "until"].compactMap { arguments.text($0).flatMap { TimeText.pastTime($0, before: now) } }
    guard ends.count == 2, ends[0] >= ends[1] else { return nil }
    return "the period is empty: --until must be later than --since, and a date means the start of that day\n"
}

enum FindText {
    static let furtherSearchHints = """
        where else to look:
          a client that may not relay is only in the log: journalctl -u baton
          mail with a replaced sender is found by its new sender, or its recipient
          to search replies, use --reply TEXT; for a state, --state STATE

        """

    static func text(_ answer: MailSearchAnswer) -> String {
        guard !answer.mail.isEmpty else {
            guard answer.completeUpTo == nil else { return "no message matches so far\n" + warnings(answer) }
            let since = answer.since.map { "; the history begins at \($0.prefix(10))" } ?? "; the history is empty"
            return "no message matches\(since)\n" + warnings(answer)
        }
        var table = TextTable([
            ("ACCEPTED (UTC)", .left), ("ID", .left), ("STATE", .left), ("AFTER", .right), ("FROM", .left),
            ("TO", .left),
        ])
        for mail in answer.mail {
            var text = mail.recipient
            if let reply = mail.reply, mail.state != "delivered" {
                text += ": " + (mail.code.map { "\($0) " } ?? "") + reply
            } else if let upstream = mail.upstream {
                text += " by \(upstream)"
            }
            let marks = [
                (mail.confirmed != nil, "confirmed"), (mail.resentFrom != nil, "resent"),
                (mail.complained, "spam"), (mail.opens ?? 0 > 0, "opened"), (mail.clicks ?? 0 > 0, "clicked"),
                (mail.unsubscribed == true, "unsubscribed"), (mail.uncertain != nil, "uncertain"),
            ]
            table.add([
                displayTime(mail.accepted), mail.id,
                ([MailStateNames.displayName(forHistory: mail.state)] + marks.filter(\.0).map(\.1)).joined(
                    separator: ", "),
                mail.state == "waiting" ? "-" : formatSeconds(mail.delaySeconds),
                mail.sender.isEmpty ? "<>" : mail.sender, text,
            ])
        }
        // Scripts read these columns from a pipe.
        if table.width > Output.widthLimit ?? 0 { table.removeColumns(["FROM"]) }
        return table.text + warnings(answer)
    }

    static func csv(_ answer: MailSearchAnswer) -> String {
        func text(_ value: (some CustomStringConvertible)?) -> String { value?.description ?? "" }
        let columns: KeyValuePairs<String, (MailSearchAnswer.Mail) -> String> = [
            "id": { $0.id }, "accepted": { $0.accepted }, "sender": { $0.sender }, "recipient": { $0.recipient },
            "index": { text($0.index) }, "user": { text($0.user) }, "state": { $0.state }, "changed": { $0.changed },
            "delaySeconds": { text($0.delaySeconds) }, "upstream": { text($0.upstream) }, "code": { text($0.code) },
            "reply": { text($0.reply) }, "queueId": { text($0.queueId) }, "tries": { text($0.tries) },
            "bytes": { text($0.bytes) }, "messageId": { $0.messageId }, "subject": { text($0.subject) },
            "complained": { text($0.complained) }, "opens": { text($0.opens) }, "clicks": { text($0.clicks) },
            "unsubscribed": { text($0.unsubscribed) }, "confirmed": { text($0.confirmed) },
            "resentFrom": { text($0.resentFrom?.joined(separator: ",")) },
            "tags": { text($0.tags?.joined(separator: ",")) }, "uncertain": { text($0.uncertain) },
        ]
        let rows = answer.mail.map { mail in columns.map { CSV.encodeField($0.value(mail)) } }
        return ([columns.map(\.key)] + rows).map { $0.joined(separator: ",") + "\r\n" }.joined()
    }

    /// Why the result may be incomplete.
    static func warnings(_ answer: MailSearchAnswer) -> String {
        let end =
            answer.endedAt.map { "the search timed out at \($0.prefix(10)); narrow it with --to, --from or --since\n" }
            ?? ""
        return end + lagWarning(answer.completeUpTo) + damagedHistoryWarning(answer.damaged)
            + unresponsiveNodesLine(answer.silent)
    }

    static func displayTime(_ time: String) -> String { "\(time.prefix(10)) \(time.dropFirst(11).prefix(8))" }

    static func lagWarning(_ completeUpTo: String?) -> String {
        completeUpTo.map { "the history is catching up, and complete only up to \(displayTime($0)) UTC\n" } ?? ""
    }

    static func damagedHistoryWarning(_ dates: [String]?) -> String {
        dates.map { "may be incomplete for \(formatList($0)): baton explain history-damaged\n" } ?? ""
    }
}
