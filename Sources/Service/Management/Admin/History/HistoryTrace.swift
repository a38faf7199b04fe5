internal import ClusterHistory
internal import MailHistory
internal import NodeServices
internal import Primitives
internal import QueueControl

/// Traces expire before the history, and are neither copied nor restored. The history then shows each recipient's result.
extension AdminAPI {
    /// - Parameter trace: Of a message that is not queued.
    func completedFromHistory(_ trace: TraceAnswer?, of id: MessageID, _ request: RoutedRequest)
        async throws(ServiceError) -> TraceAnswer?
    {
        let isMissing = trace?.recipients.isEmpty ?? true
        guard services.history != nil, isMissing || trace?.finished == false else { return trace }
        let found = try await history(request).findRecipients(of: id.ulid)
        if trace == nil { try await history(request).requireCertainty(of: found, forID: id.description) }
        guard !found.mail.isEmpty, isMissing || found.mail.allSatisfy(\.isFinal) else { return trace }
        var all = trace ?? TraceAnswer(of: id)
        if trace == nil { all.add(await services.queue.notes(on: id), showsWholeLinks: hasOperateRole(request)) }
        all.addResults(found.mail)
        return all
    }
}

extension TraceAnswer {
    fileprivate mutating func addResults(_ rows: [MailSearchAnswer.Mail]) {
        let results = events.filter { $0.mark == "delivered" || $0.mark == "failed" }
        let shown = Set(results.compactMap { $0.text.split(atFirst: ":")?.before.lowercased() })
        var added = rows.filter { !shown.contains($0.recipient) }.map(\.traceEvent)
        if recipients.isEmpty, let first = rows.first {
            (sender, recipients, bytes, messageId) = (first.sender, rows.map(\.recipient), first.bytes, first.messageId)
            let text = "accepted" + (first.user.map { " from \($0)" } ?? "")
            added.insert(Event(time: accepted, node: "", text: text, mark: nil), at: 0)
        }
        events = added + events
        sortEvents()
        delivered = rows.count { $0.state == "delivered" }
        (finished, fromHistory) = (rows.allSatisfy(\.isFinal), true)
    }
}

extension MailSearchAnswer.Mail {
    fileprivate var isFinal: Bool { MailRow.State(name: state)?.isFinal == true }

    /// Such as `ann@example.net: bounced, last attempt by main (2 attempts): 550 5.1.1 no such user`.
    fileprivate var traceEvent: TraceAnswer.Event {
        var text = "\(recipient): \(state)"
        if let upstream { text += ", last attempt by \(upstream)" }
        if tries > 1 { text += " (\(tries) attempts)" }
        if let reply { text += ": " + (code.map { "\($0) " } ?? "") + reply }
        let mark = ["delivered": "delivered", "bounced": "failed", "expired": "failed", "suppressed": "failed"][state]
        return TraceAnswer.Event(time: changed, node: "", text: text, mark: mark, isSuppressed: state == "suppressed")
    }
}
