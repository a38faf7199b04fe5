internal import ClusterHistory
internal import EventLoop
internal import Glibc
internal import MailHistory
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
        ] + Paging.options + AdminClient.options,
        examples: [
            "baton find ann@", "baton find --to ann@example.net --since 2d",
            "baton find --state bounced --to @gmail.com",
            "baton find --queue-id 4XyZ1k2Lm3z9", "baton find --late 1h --since 1d --all --csv",
        ], run: find),
    eraseCommand,
]

private func find(_ arguments: Arguments) async throws -> Int32 {
    let text = try arguments.positionals(0...1, "one id or address (quote a text that has spaces)").first
    let (paging, client) = (try Paging(arguments), try AdminClient(arguments))
    var selection = try MailFilter(arguments, stateName: MailStateNames.historyFilter)
    // The history compares one whole tag.
    selection.tag = arguments.text("tag")
    let historyOnly: Query<MailParameter> = arguments.query(.reply, .late, .until, .queueId)
    var query = Query<MailParameter>(items: selection.query.items + historyOnly.items)
    query[.text] = text
    query[.complained] = arguments.has("complained") ? "1" : nil
    query[.limit] = paging.limit
    let (isCSV, isOnlyRefused) = (arguments.has("csv"), arguments.text("state") == "refused")
    var (answer, refusals) = (MailSearchAnswer(mail: []), RefusedMailAnswer([]))
    var (before, isFirstPage) = (paging.before, true)
    repeat {
        query[.before] = before
        let found = try client.call(Endpoints.findMail.query(query))
        var page = found.accepted
        if paging.wantsAll { page.continueAfterTimeout(from: before) }
        if isCSV {
            Output.write(
                isOnlyRefused
                    ? found.refusals.csv(withHeader: isFirstPage) : FindText.csv(page, withHeader: isFirstPage))
            // An export can have millions of rows.
            page.mail = []
        }
        answer.next = nil
        answer.add(page)
        if isFirstPage || isOnlyRefused { refusals.addPage(found.refusals) }
        (before, isFirstPage) = (page.next, false)
    } while paging.wantsAll && before != nil
    let found = WithRefusals(answer, refusals)
    try arguments.printResult(found) {
        guard !isCSV else {
            let notes = isOnlyRefused ? refusals.warningLines : FindText.warnings(answer) + refusals.csvWarnings
            return Output.write(notes, to: STDERR_FILENO)
        }
        Output.write(isOnlyRefused ? found.refusedText : found.text)
        if answer.mail.isEmpty, answer.next == nil, refusals.refused == nil, answer.completeUpTo == nil {
            Output.write(emptyPeriodHint(arguments) ?? FindText.furtherSearchHints, to: STDERR_FILENO)
        }
    }
    Paging.noteMore(before: answer.next)
    if refusals.moreRefused == true, !isOnlyRefused, !isCSV {
        Output.writeError("there is more refused mail: add --state refused --all")
    }
    return paging.wantsAll && answer.endedAt != nil ? 1 : 0
}

extension MailSearchAnswer {
    /// Ends the page where its search timed out, unless the search has made no progress.
    fileprivate mutating func continueAfterTimeout(from start: String?) {
        guard let time = endedAt.flatMap({ WallTime(rfc3339: $0) }) else { return }
        let end = MailCursor(after: time)
        if let last = next.flatMap(MailCursor.init), last <= end { return endedAt = nil }
        guard start.flatMap(MailCursor.init).map({ $0 < end }) ?? true else { return next = nil }
        mail.removeAll { $0.cursor > end }
        (next, endedAt) = (end.description, nil)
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
            if let time = mail.delayed {
                text += ": \(mail.upstream ?? "the upstream") accepted it, and reported a delay at \(displayTime(time))"
                text += mail.delayedReply.map { ": " + $0 } ?? ""
            } else if let reply = mail.reply, mail.state != "delivered" {
                text += ": " + (mail.code.map { "\($0) " } ?? "") + reply
            } else if let upstream = mail.upstream {
                text += " by \(upstream)"
            }
            let marks = [
                (mail.confirmed != nil, "confirmed"), (mail.resentFrom != nil, "resent"),
                (mail.complained, "spam"), (mail.opens ?? 0 > 0, "opened"), (mail.clicks ?? 0 > 0, "clicked"),
                (mail.unsubscribed == true, "unsubscribed"), (mail.uncertain != nil, "uncertain"),
            ]
            let state = mail.delayed == nil ? MailStateNames.displayName(forHistory: mail.state) : "delayed"
            table.add([
                displayTime(mail.accepted), mail.id, ([state] + marks.filter(\.0).map(\.1)).joined(separator: ", "),
                mail.state == "waiting" ? "-" : formatSeconds(mail.delaySeconds),
                mail.sender.isEmpty ? "<>" : mail.sender, text,
            ])
        }
        // Scripts read these columns from a pipe.
        if table.width > Output.widthLimit ?? 0 { table.removeColumns(["FROM"]) }
        return table.text + warnings(answer)
    }

    static func csv(_ answer: MailSearchAnswer, withHeader: Bool) -> String {
        let table = CSVTable<MailSearchAnswer.Mail>([
            "id": { $0.id }, "accepted": { $0.accepted }, "sender": { $0.sender }, "recipient": { $0.recipient },
            "index": { $0.index }, "user": { $0.user }, "state": { $0.state }, "changed": { $0.changed },
            "delaySeconds": { $0.delaySeconds }, "upstream": { $0.upstream }, "code": { $0.code },
            "reply": { $0.reply }, "queueId": { $0.queueId }, "tries": { $0.tries }, "bytes": { $0.bytes },
            "messageId": { $0.messageId }, "subject": { $0.subject }, "complained": { $0.complained },
            "opens": { $0.opens }, "clicks": { $0.clicks }, "unsubscribed": { $0.unsubscribed },
            "confirmed": { $0.confirmed }, "resentFrom": { $0.resentFrom?.joined(separator: ",") },
            "tags": { $0.tags?.joined(separator: ",") }, "uncertain": { $0.uncertain }, "delayed": { $0.delayed },
            "delayedReply": { $0.delayedReply },
        ])
        return table.text(answer.mail, withHeader: withHeader)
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
        guard let completeUpTo else { return "" }
        return "the history is complete only up to \(displayTime(completeUpTo)) UTC; if that lasts, see baton status\n"
    }

    static func damagedHistoryWarning(_ dates: [String]?) -> String {
        dates.map { "may be incomplete for \(formatList($0)): baton explain history-damaged\n" } ?? ""
    }
}
