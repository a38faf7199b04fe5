internal import Primitives
internal import QueueControl

enum QueueText {
    static func list(_ answer: QueueListAnswer) -> String {
        let gaps = uncheckedLine(answer.unchecked) + unresponsiveNodesLine(answer.silent)
        guard answer.matched > 0 else { return "no message matches\n" + gaps }
        // Never shorten ids: operators copy them, and the ids of messages accepted together differ only at the end.
        var table = TextTable([
            ("ID", .left), ("AGE", .right), ("SIZE", .right), ("TRIES", .right), ("STATE", .left), ("TO", .left),
        ])
        for message in answer.messages {
            let open = message.recipients.filter {
                !["delivered", "failed", "cancelled", "expired"].contains($0.state)
            }
            let first = open.first ?? message.recipients.first
            let more = open.count > 1 ? " +\(open.count - 1)" : ""
            let reply = first.map { $0.lastReply.isEmpty ? "" : ": \($0.lastReply)" } ?? ""
            let mark = message.uncertain ? "uncertain" : ""
            table.add([
                message.id, formatSeconds(message.ageSeconds), ByteCount(bytes: message.bytes).description,
                groupedDigits(first?.tries ?? 0),
                [state(message), mark].filter { !$0.isEmpty }.joined(separator: ", "),
                (first?.address ?? "") + more + reply,
            ])
        }
        let rest = answer.matched - answer.messages.count
        let remedy =
            answer.next.map { "add a filter, or continue with --after \($0)" } ?? "raise --limit, or add a filter"
        let tail =
            rest > 0 ? "and \(answer.remaining == nil ? "" : "up to ")\(groupedDigits(rest)) more: \(remedy)\n" : ""
        return table.text + tail + gaps
    }

    static func message(_ message: MessageAnswer) -> String {
        // A try that gets no connection is no attempt, so "0 attempts" would seem to contradict the table.
        let attempts = message.attempts == 0 ? "" : " · \(countWithNoun(message.attempts, "attempt"))"
        var lines = [
            "\(message.id)  \(sender(message)) to \(countWithNoun(message.recipients.count, "recipient")) · "
                + "\(ByteCount(bytes: message.bytes))\(message.messageId.isEmpty ? "" : " · \(printable(message.messageId))")",
            "accepted \(message.accepted) (\(formatSeconds(message.ageSeconds)) ago) · journal \(message.journal.suffix(4)) "
                + "owned by \(message.owner ?? "no node")\(attempts)",
        ]
        if message.uncertain {
            lines.append(
                "uncertain: the message, or a copy of it, may have been delivered; baton trace says why")
        }
        lines.append("")
        var table = TextTable([
            ("RECIPIENT", .left), ("STATE", .left), ("TRIES", .right), ("UPSTREAM", .left), ("NEXT TRY", .left),
        ])
        for recipient in message.recipients {
            let due = recipient.due.map { recipient.state == "scheduled" ? date($0) : "\($0.dropFirst(11).prefix(8))Z" }
            table.add([
                recipient.address, MailStateNames.displayName(forQueue: recipient.state),
                groupedDigits(recipient.tries),
                recipient.upstream.isEmpty ? "-" : recipient.upstream, due ?? "-",
            ])
        }
        lines += table.lines
        lines += StopText.lines(message)
        for limit in Set(message.recipients.compactMap(\.routeLimit)).sorted() {
            lines += [""] + wordWrapped(limit, TextTable.textWrapWidth)
        }
        let replies = message.recipients.filter { !$0.lastReply.isEmpty }
        if !replies.isEmpty { lines.append("") }
        for recipient in replies {
            lines += wordWrapped("\(recipient.address): \(recipient.lastReply)", TextTable.textWrapWidth)
        }
        return lines.joined(separator: "\n") + "\n"
    }

    static func summary(_ answer: QueueSummaryAnswer, limit: Int) -> String {
        let gaps = uncheckedLine(answer.unchecked) + unresponsiveNodesLine(answer.silent)
        guard answer.matched > 0 else { return "no message matches\n" + gaps }
        var table = TextTable([
            ("MESSAGES", .right), ("RECIPIENTS", .right), ("SIZE", .right), ("OLDEST", .right),
            (answer.by.uppercased(), .left),
        ])
        for row in answer.rows.prefix(limit) {
            let key = answer.by == "state" ? MailStateNames.displayName(forQueue: row.key) : row.key
            table.add([
                groupedDigits(row.messages), groupedDigits(row.recipients), ByteCount(bytes: row.bytes).description,
                formatSeconds(row.oldestSeconds), row.state.map { "\(key)  \($0)" } ?? key,
            ])
        }
        var text = table.lines.joined(separator: "\n") + "\n"
        if answer.rows.count > limit { text += "and \(groupedDigits(answer.rows.count - limit)) more: raise --limit\n" }
        if answer.counted < answer.matched {
            let rest = countWithNoun(answer.matched - answer.counted, "newer message")
            text += "the time ran out, so this lacks up to \(rest)\n"
        }
        return text + gaps
    }

    /// Previews a bulk action with the number of matches and their largest groups. A few messages are also listed.
    static func bulkActionPreview(_ answer: QueueActionAnswer) -> String {
        var text = "\(answer.verb): \(countWithNoun(answer.matched, "message"))\n"
        for sample in answer.samples where answer.matched == answer.samples.count {
            let recipients = sample.matchedRecipients ?? sample.recipients.map(\.address)
            let to = recipients.first ?? "nobody"
            let more = recipients.count > 1 ? " +\(recipients.count - 1)" : ""
            let line =
                "  \(sample.id)  \(formatSeconds(sample.ageSeconds)) old, \(MailStateNames.displayName(forQueue: sample.state)), \(sender(sample)) to \(to)\(more)"
            text += printable(line) + "\n"
        }
        text += GroupText.lines(answer.groups, of: answer.matched).map { $0 + "\n" }.joined()
        if let count = answer.notResent {
            text += "sent messages that will not be resent, even after a restore: \(groupedDigits(count))\n"
        }
        if answer.verb == "resend", answer.matched > 0 {
            text += "If the upstream has delivered them without reporting it, they will arrive twice.\n"
        }
        return text + stops(answer) + uncheckedLine(answer.unchecked) + unresponsiveNodesLine(answer.silent)
    }

    static func outcomes(_ answer: QueueActionAnswer) -> String {
        let words = [
            "done": "done", "sent": "too late, already delivered",
            "unanswered": "done, but may have arrived: the upstream did not reply",
            "notFound": "no longer in the queue", "nothingToDo": "nothing to do",
            "tryAgain": "unchanged: the journal has no owner at present, try again",
            "scheduled": "unchanged: scheduled mail can only be sent early to all of its recipients",
            "stopped": answer.verb == "redirect"
                ? "unchanged: its control fields are meant for another provider"
                : "unchanged: stopped by something else",
            "quarantined": "unchanged: quarantined after a crash, see baton quarantine list",
            "undecided": "unconfirmed, because the journal changed owner: check with baton trace ID",
            "noAnswer": "unconfirmed, because a node did not respond: check with baton trace ID",
        ]
        let parts = answer.outcomes.sorted { $0.key < $1.key }.map {
            "\(groupedDigits($0.value)) \(words[$0.key] ?? $0.key)"
        }
        var text =
            "\(answer.verb): \(parts.isEmpty ? "no \(answer.notResent == nil ? "" : "queued ")message matches" : parts.joined(separator: " · "))\n"
        if let count = answer.notResent { text += "sent messages that will not be resent: \(groupedDigits(count))\n" }
        if answer.verb == "restore", answer.outcomes["done"] != nil {
            text += "mail that was held when it was cancelled is held again: baton queue release sends it\n"
        }
        text += stops(answer)
        if answer.remaining > 0 { text += "\(groupedDigits(answer.remaining)) more match: run the command again\n" }
        return text + uncheckedLine(answer.unchecked) + unresponsiveNodesLine(answer.silent)
    }

    static func uncheckedLine(_ count: Int?) -> String {
        guard let count else { return "" }
        return
            "not selected, because the subject is not recorded or the journal cannot be read: \(countWithNoun(count, "message"))\n"
    }

    private static func stops(_ answer: QueueActionAnswer) -> String {
        // The end of a rule has its own sentence.
        (answer.text == nil ? StopText.ended(answer.stops) : "") + StopText.remaining(answer.stops)
    }

    static func sender(_ message: MessageAnswer) -> String { message.sender.isEmpty ? "<>" : message.sender }

    /// The state for a table cell. For a scheduled message, it is the time at which it is due.
    private static func state(_ message: MessageAnswer) -> String {
        guard message.state == "scheduled", let due = message.due else {
            return MailStateNames.displayName(forQueue: message.state)
        }
        return "until \(date(due))"
    }

    /// `2026-12-24 18:00Z`
    private static func date(_ time: String) -> String { "\(time.prefix(10)) \(time.dropFirst(11).prefix(5))Z" }

}
