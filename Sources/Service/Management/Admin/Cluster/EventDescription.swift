/// Describes the important cluster events in sentences, and the others by their log fields.
struct EventDescription {
    private let name: String
    private let fields: [String: String]
    private let genericText: String

    init(_ name: String, _ fields: [(key: String, value: String)]) {
        self.name = name
        self.fields = Dictionary(fields.map { ($0.key, $0.value) }) { first, _ in first }
        genericText = fields.map { "\($0.key) \($0.value)" }.joined(separator: " · ")
    }

    var text: String {
        switch name {
        case "takeover":
            "took over journal \(shortJournalID) from \(fieldValue("from")), epoch \(fieldValue("epoch")): \(fieldValue("messages")) messages, "
                + "\(fieldValue("uncertain")) uncertain, after \(fieldValue("ms")) ms"
        case "reclaimed": "first delivery from journal \(shortJournalID), \(fieldValue("ms")) ms after its takeover"
        case "ownership-lost":
            "lost ownership of journal \(shortJournalID) (epoch \(fieldValue("epoch"))): \(fieldValue("reason"))"
        case "handed-over": "handed over journal \(shortJournalID), epoch \(fieldValue("epoch"))"
        case "copy-made": "rebuilt a lost copy of journal \(shortJournalID) on \(fieldValue("peer"))"
        case "journal-opened": "opened journal \(shortJournalID)"
        case "journal-retired": "journal \(shortJournalID) is retired: all its messages are finished"
        case "peer-up": "\(fieldValue("peer")) is up"
        case "peer-down":
            "\(fieldValue("peer")) is down: "
                + (fields["proof"] == "port-closed" ? "its port refuses connections" : "the peer stopped responding")
        case "upstream-down":
            "\(fieldValue("upstream")) is down: \(fieldValue("reason")); next try in \(fieldValue("next"))"
        case "upstream-refusing": "\(fieldValue("upstream")) rejects all mail: \(fieldValue("reply"))"
        case "upstream-ejected":
            "\(fieldValue("upstream")) is ejected for \(fieldValue("mail")), for \(fieldValue("period")): \(fieldValue("reply"))"
        case "upstream-up": "\(fieldValue("upstream")) accepts mail again"
        case "upstream-silent": "\(fieldValue("upstream")) accepts mail, but its reports are overdue"
        case "upstream-reporting": "\(fieldValue("upstream")) is no longer silent"
        case "upstream-blocked":
            "\(fieldValue("provider")) is blocking \(fieldValue("upstream")): \(fieldValue("reply"))"
        case "upstream-returning":
            "\(fieldValue("upstream")) is back to \(fieldValue("percent")) % of its share at \(fieldValue("provider"))"
        case "upstream-unblocked": "\(fieldValue("provider")) accepts mail from \(fieldValue("upstream")) again"
        case "bounce-storm":
            "\(fieldValue("upstream")) rejects nearly all mail (\(fieldValue("refused"))): "
                + "the rejected mail is deferred instead of bounced"
        case "rule-set": "mail \(fieldValue("mail")): \(fieldValue("action"))\(ruleDetails)"
        case "rule-ended": "mail \(fieldValue("mail")): \(fieldValue("action")) rule removed\(ruleDetails)"
        case "banned":
            "banned logins from \(fieldValue("client")) until \(fieldValue("until")): \(fieldValue("reason"))"
        case "suppressions-changed":
            "suppressions: \(fieldValue("added")) added, \(fieldValue("removed")) removed\(optionalPhrase("address", " (", ")")) by \(fieldValue("by"))"
        case "drain": "started draining"
        case "drained": "finished draining"
        case "resume": "is back in service"
        case "peer-refused": "refused peer \(fieldValue("peer")): \(fieldValue("reason"))"
        case "refused-by-peer": "was refused by peer \(fieldValue("peer")): \(fieldValue("reason"))"
        default: genericText
        }
    }

    /// The end of the sentence about a mail rule: its upstream, author, expiry and reason.
    private var ruleDetails: String {
        optionalPhrase("upstream", " to ") + " by \(fieldValue("by"))" + optionalPhrase("until", " until ")
            + optionalPhrase("reason", ": ")
    }

    private func optionalPhrase(_ key: String, _ before: String, _ after: String = "") -> String {
        guard let text = fields[key], !text.isEmpty, text != "-" else { return "" }
        return before + text + after
    }

    private func fieldValue(_ key: String) -> String { fields[key] ?? "?" }

    private var shortJournalID: String { String(fieldValue("journal").suffix(4)) }
}
