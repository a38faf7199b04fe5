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
            "took over journal \(shortJournalID) from \(value("from")), epoch \(value("epoch")): \(value("messages")) messages, "
                + "\(value("uncertain")) uncertain, after \(value("ms")) ms"
        case "reclaimed": "first delivery from journal \(shortJournalID), \(value("ms")) ms after its takeover"
        case "ownership-lost":
            "lost ownership of journal \(shortJournalID) (epoch \(value("epoch"))): \(value("reason"))"
        case "handed-over": "handed over journal \(shortJournalID), epoch \(value("epoch"))"
        case "copy-made": "rebuilt a lost copy of journal \(shortJournalID) on \(value("peer"))"
        case "journal-opened": "opened journal \(shortJournalID)"
        case "journal-retired": "journal \(shortJournalID) is retired: all its messages are finished"
        case "peer-up": "\(value("peer")) is up"
        case "peer-down":
            "\(value("peer")) is down: "
                + (fields["proof"] == "port-closed" ? "its port refuses connections" : "the peer stopped responding")
        case "upstream-down": "\(value("upstream")) is down: \(value("reason")); next try in \(value("next"))"
        case "upstream-refusing": "\(value("upstream")) rejects all mail: \(value("reply"))"
        case "upstream-ejected":
            "\(value("upstream")) is ejected for \(value("mail")), for \(value("period")): \(value("reply"))"
        case "upstream-up": "\(value("upstream")) accepts mail again"
        case "upstream-silent": "\(value("upstream")) accepts mail, but its reports are overdue"
        case "upstream-reporting": "\(value("upstream")) is no longer silent"
        case "upstream-blocked": "\(value("provider")) is blocking \(value("upstream")): \(value("reply"))"
        case "upstream-returning":
            "\(value("upstream")) is back to \(value("percent")) % of its share at \(value("provider"))"
        case "upstream-unblocked": "\(value("provider")) accepts mail from \(value("upstream")) again"
        case "bounce-storm":
            "\(value("upstream")) rejects nearly all mail (\(value("refused"))): "
                + "the rejected mail is held instead of bounced"
        case "rule-set": "mail \(value("mail")): \(value("action"))\(ruleDetails)"
        case "rule-ended": "mail \(value("mail")): \(value("action")) rule removed\(ruleDetails)"
        case "banned": "banned logins from \(value("client")) until \(value("until")): \(value("reason"))"
        case "suppressions-changed":
            "suppressions: \(value("added")) added, \(value("removed")) removed\(optionalPhrase("address", " (", ")")) by \(value("by"))"
        case "drain": "started draining"
        case "drained": "finished draining"
        case "resume": "is back in service"
        case "peer-refused": "refused peer \(value("peer")): \(value("reason"))"
        case "refused-by-peer": "was refused by peer \(value("peer")): \(value("reason"))"
        default: genericText
        }
    }

    /// The end of the sentence about a mail rule: its upstream, author, expiry and reason.
    private var ruleDetails: String {
        optionalPhrase("upstream", " to ") + " by \(value("by"))" + optionalPhrase("until", " until ")
            + optionalPhrase("reason", ": ")
    }

    private func optionalPhrase(_ key: String, _ before: String, _ after: String = "") -> String {
        guard let text = fields[key], !text.isEmpty, text != "-" else { return "" }
        return before + text + after
    }

    private func value(_ key: String) -> String { fields[key] ?? "?" }

    private var shortJournalID: String { String(value("journal").suffix(4)) }
}
