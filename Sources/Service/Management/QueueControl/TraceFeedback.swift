package import MailHistory
package import Primitives

extension TraceAnswer {
    /// An empty trace, for a message that is no longer in any journal but still has notes in the history.
    package init(of id: MessageID) {
        self.init(
            id: id.description, accepted: id.ulid.time.rfc3339, sender: "", recipients: [], bytes: 0, messageId: "",
            delivered: 0, finished: true, takeovers: 0, uncertain: false, message: nil, events: [], knownBy: [],
            silent: [])
    }

    /// Adds opens, clicks and unsubscribes, and any upstream reports that the trace does not have yet.
    package mutating func add(_ notes: [MailNote.WithRecipientKey], showsWholeLinks: Bool = false) {
        let spellings = Dictionary(recipients.map { ($0.lowercased(), $0) }) { first, _ in first }
        let known = Dictionary(grouping: events) { $0.recipient?.lowercased() }
        if notes.contains(where: { $0.note.kind == .uncertain }) { uncertain = true }
        let delays = Dictionary(grouping: notes, by: \.subject.address).count { address, notes in
            address != MailNote.unknownRecipient && !notes.map(\.note).openDelays.isEmpty
        }
        delayed = delays > 0 ? delays : nil
        for (subject, note) in notes where ![.tag, .tracked, .list, .resent, .uncertain].contains(note.kind) {
            let address = spellings[subject.address] ?? subject.address
            var event = Event(time: note.time.rfc3339, node: note.node, text: address, mark: nil, recipient: address)
            if let (words, mark, counter) = note.kind.tracePresentation {
                let isKnown = known[subject.address]?.contains {
                    $0.text.contains(bytes: ": \(words), ") && $0.text.contains(bytes: " \(note.upstream)")
                }
                guard isKnown != true else { continue }
                event.text += ": \(words), \(note.reportSourcePhrase)"
                if !note.isSuperseded, address != MailNote.unknownRecipient {
                    (event.mark, feedback) = (mark, feedback ?? Feedback())
                    feedback?[keyPath: counter] += 1
                }
            } else {
                let detail = showsWholeLinks ? note.text : note.textWithoutLinkPath
                event.text += ": \(note.kind)\(detail.isEmpty ? "" : " " + detail)"
                if !note.source.isEmpty {
                    event.text += " (likely \(note.source == "scanner" ? "a scanner" : "a privacy proxy"))"
                }
            }
            events.append(event)
        }
        sortEvents()
    }

    /// Sorts by time, and keeps the order of simultaneous events.
    package mutating func sortEvents() {
        events = events.enumerated().sorted { ($0.element.time, $0.offset) < ($1.element.time, $1.offset) }
            .map(\.element)
    }

    mutating func subtractLateBounces() {
        let bounced = Set(events.filter { $0.mark == "failed" }.compactMap { $0.recipient?.lowercased() })
        delivered = max(0, delivered - recipients.count { bounced.contains($0.lowercased()) })
    }
}

extension MailNote.Kind {
    fileprivate var tracePresentation:
        (words: String, mark: String?, counter: WritableKeyPath<TraceAnswer.Feedback, Int>)?
    {
        switch self {
        case .delivered: ("delivery confirmed", "confirmed", \.delivered)
        case .deferred: ("deferred after 250", nil, \.deferred)
        case .bounced: ("bounced after 250", "failed", \.bounced)
        case .complained: ("complained", "complained", \.complained)
        default: nil
        }
    }
}

extension MailNote {
    /// Such as `according to an event from ses: 550 5.1.1 no such user (mx.example.com)`.
    fileprivate var reportSourcePhrase: String {
        var words =
            "according to \(["report", "mailbox"].contains { source.hasPrefix(bytes: $0) } ? "a report for" : "an event from") \(upstream)"
        if !reply.isEmpty { words += ": " + reply.replacing(bytes: "\n", with: " ") }
        if !host.isEmpty { words += " (\(host))" }
        return isSuperseded ? words + "; superseded by the resend" : words
    }
}
