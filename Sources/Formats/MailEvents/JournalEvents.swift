package import Journal
internal import Primitives
internal import SMTP

/// The data from a message's `accept` frame, from which the events for its acceptance and its outcomes are built.
package struct AcceptedMessage: Sendable {
    package let facts: MessageFacts
    /// The recipients except archive copies, which have no events.
    package let recipients: [String]

    /// - Parameter start: The first bytes of the content, if the events must include header fields.
    package init(_ accept: AcceptRecord, start: [UInt8], echoing echoed: EchoedHeaderScope = .some) {
        let fields = accept.headerFields
        var facts = MessageFacts(accept.id, user: accept.user)
        facts.sender = String(decoding: accept.reversePath ?? [], as: UTF8.self)
        facts.messageID = String(decoding: accept.messageIDField, as: UTF8.self)
        if let id = StoredField.request.values(in: fields).first.flatMap({ ULID(text: $0) }) {
            facts.requestID = MessageID(id)
        }
        facts.unsubscribeList = StoredField.list.values(in: fields).first ?? ""
        facts.tags = StoredField.tag.values(in: fields)
        for words in StoredField.events.values(in: fields) {
            if words.contains(bytes: "opens") { facts.flags.insert(.tracksOpens) }
            if words.contains(bytes: "clicks") { facts.flags.insert(.tracksClicks) }
        }
        facts.metadata = MessageFacts.Pair.metadata(in: fields, besides: facts.tags)
        let headers = AcceptedMessage.headers(in: start, echoed)
        facts.metadata += headers.flatMap(\.metadataInField)
        if echoed > .metadata { facts.headers = headers }
        self.facts = facts
        recipients = accept.recipients.prefix(accept.nonArchiveRecipientCount).map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    private static func headers(in start: [UInt8], _ echoed: EchoedHeaderScope) -> [MessageFacts.Pair] {
        var room = EchoedHeaderScope.maximumBytes
        return HeaderSection(ofStuffed: start, limit: start.count).fields.compactMap { name, value in
            guard !EchoedHeaderScope.essentialNames.contains(name.lowercased()) else {
                return .init(name, EncodedWordDecoder.decoded(value))
            }
            guard echoed == .all || !EchoedHeaderScope.standardNames.contains(name.lowercased()) else { return nil }
            let size = name.utf8.count + value.utf8.count
            // Omit `Received` and `DKIM-Signature`, because Baton adds them itself.
            guard size <= room, !["received", "dkim-signature"].contains(name.lowercased()) else { return nil }
            room -= size
            return .init(name, EncodedWordDecoder.decoded(value))
        }
    }

    package var acceptedEvents: [MailEvent] {
        recipients.map { MailEvent(.accepted, of: facts, to: $0, at: facts.id.ulid.time) }
    }

    /// - Parameters:
    ///   - isReported: Whether the outcome's upstream reports deliveries itself.
    ///   - cause: Classifies a failure.
    package func events(
        of outcome: OutcomeRecord, isReported: Bool, cause: (Journal.RecipientResult) -> MailEvent.Cause
    ) -> [MailEvent] {
        outcome.results.compactMap { result in
            let kind: MailEvent.Kind? =
                switch result.status {
                case .delivered: isReported ? nil : .delivered
                case .failed: result.isSuppressed ? .suppressed : .bounced
                case .expired: .bounced
                case .deferred, .unanswered: .deferred
                // No event, because another upstream is tried at once.
                case .notSent: nil
                }
            guard let kind, result.recipientIndex < recipients.count else { return nil }
            var event = MailEvent(
                kind, of: facts, to: recipients[Int(result.recipientIndex)], at: outcome.time,
                serial: kind == .deferred ? UInt64(clamping: outcome.time.milliseconds) : 0)
            event.cause = result.status == .expired ? .expired : result.status == .failed ? cause(result) : .none
            (event.upstream, event.code, event.enhanced) = (outcome.upstream, Int(result.code), result.enhanced)
            event.reply = String(decoding: result.reply, as: UTF8.self)
            return event
        }
    }
}
