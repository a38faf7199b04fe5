internal import Cluster
internal import Feedback
internal import Node
internal import Primitives
internal import SMTP

/// The feedback protocol between nodes. `match` asks whether a peer knows the message or the event. `record` asks the peer to store
/// events. `settle` asks the peer to act on events whose messages it still keeps for resending.
package enum PeerFeedback {
    package enum Verb: String, CaseIterable, Sendable {
        case match, record, settle

        /// How long to wait for the response. Recording waits for disks.
        package var timeout: Duration { self == .record ? .seconds(25) : .seconds(5) }
    }

    /// The peers' responses to one request.
    package struct Responses: Sendable {
        package var byNode: [String: Response] = [:]
        /// False if a node did not respond, or may not be known yet.
        package var isComplete: Bool

        package init(isComplete: Bool = true) { self.isComplete = isComplete }
    }

    package struct Request: Equatable, Sendable {
        package var verb: Verb
        var upstream: String
        var source: String
        var events: [WireEvent]
        /// The original message's header as the report returned it, for the bounce to the sender.
        var header: String
        /// The text of a plain bounce, which the bounce to the sender quotes.
        var quote: String?
        /// Asks `match` to search the history too.
        var searches = false
    }

    enum MessageOwnership: String {
        /// The responding node sent the message.
        case own
        /// The responding node knows the message from a journal replica or from its history.
        case copy
        case none
    }

    struct Match: Equatable {
        var knowledge: MessageOwnership
        var isRecorded: Bool
        /// The node is waiting for the `250` of a message that the event may be about.
        var isInFlight: Bool
    }

    package struct Response: Equatable, Sendable {
        /// The response to `match`, with one entry per event.
        var matches: [Match]?
        var taken: RecordingResult?
        var verdicts: [KeptVerdict]?
    }

    static let maximumEventsPerRequest = 50
    /// The maximum size of an encoded question, leaving room for the request's header and for `WireEvent.setDeliveryIdentifiers`.
    static let maximumRequestBytes = Ask.maximumPartSize - 1024 - maximumEventsPerRequest * 448
}

struct WireEvent: Equatable {
    var kind: String
    var recipient: String
    var remoteID: String
    var messageID: String
    var sentID: String?
    var tagMessage: String?
    var tagRecipient: Int?
    var eventID: String
    var at: Int64?
    var code: Int?
    var enhanced: String?
    var text: String
    var remoteHost: String
    var isOnlyRecorded: Bool
    var finalRecipient, cause: String?
    /// For `settle` only: the recipient's index in the message `sentID`. `sentAt` is the time of the upstream's `250`.
    var index: UInt32?
    var sentAt: Int64?
    /// For `settle` only: the message's journal. The journal's owner uses it to distinguish a finished message from an unknown one.
    var journal: String?

    init(_ event: ReportedEvent) {
        kind = event.kind.rawValue
        recipient = event.recipient
        remoteID = event.remoteID
        messageID = event.messageID
        sentID = event.batonMessageID?.description
        tagMessage = event.tag?.message.description
        tagRecipient = event.tag?.recipient
        eventID = event.eventID
        at = event.occurredAt?.milliseconds
        code = event.code
        enhanced = event.enhanced?.description
        text = event.text
        remoteHost = event.remoteHost
        isOnlyRecorded = event.isOnlyRecorded
        cause = event.cause?.rawValue
        finalRecipient = event.finalRecipient.isEmpty ? nil : event.finalRecipient
    }

    mutating func setDeliveryIdentifiers(_ report: MatchedReport) {
        (sentID, recipient) = (
            report.record.message.description, String(decoding: report.record.recipient, as: UTF8.self)
        )
        (index, sentAt) = (report.recipientIndex.map { UInt32(clamping: $0) }, report.sentDelivery?.at.milliseconds)
        journal = report.sentDelivery?.journal?.description
    }

    var sentDelivery: SentIndex.SentDelivery? {
        guard let id = sentID.flatMap({ ULID(text: $0) }), let index else { return nil }
        let time = sentAt.map { WallTime(milliseconds: min(max(0, $0), 1 << 42)) } ?? id.time
        let journal = journal.flatMap { ULID(text: $0) }.map { JournalID($0) }
        return SentIndex.SentDelivery(
            message: MessageID(id), journal: journal, recipient: Int(index), at: time, isSentByThisNode: false)
    }

    /// Nil for a kind that this version does not know.
    func event(upstream: String) -> ReportedEvent? {
        guard let kind = FeedbackKind(rawValue: kind) else { return nil }
        var event = ReportedEvent(kind, recipient: recipient)
        event.remoteID = remoteID
        event.messageID = messageID
        event.batonMessageID = sentID.flatMap { ULID(text: $0) }.map(MessageID.init)
        if let id = tagMessage.flatMap({ ULID(text: $0) }) {
            event.tag = EnvelopeTags.Tag(message: MessageID(id), recipient: tagRecipient, upstream: upstream)
        }
        event.eventID = eventID
        event.occurredAt = at.map { WallTime(milliseconds: $0) }
        event.code = code
        event.enhanced = enhanced.flatMap { EnhancedCode(leading: $0.utf8) }
        event.text = text
        event.remoteHost = remoteHost
        event.isOnlyRecorded = isOnlyRecorded
        event.cause =
            cause.map { ReportedCause(rawValue: $0) ?? .unspecified }
        event.finalRecipient = finalRecipient ?? ""
        return event
    }
}
