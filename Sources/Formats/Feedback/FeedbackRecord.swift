package import Primitives
package import SMTP

/// A delivery outcome that was reported after the upstream's `250` and matched to its message.
package struct FeedbackRecord: Hashable, Sendable {
    package var message: MessageID
    package var kind: FeedbackKind
    /// The recipient's address, as the message's envelope has it.
    package var recipient: [UInt8]
    package var upstream: String
    /// When the event happened, according to the report. It is clamped between the message's acceptance and `receivedAt`,
    /// the time at which the report arrived.
    package var occurredAt: WallTime
    package var receivedAt: WallTime
    package var code: Int?
    package var enhanced: EnhancedCode?
    package var text: [UInt8]
    package var remoteHost: String
    package var eventID: String
    /// How the report arrived: `event` for HTTP, `report` for mail.
    package var arrivalChannel: String
    /// What the provider's type says about a failure or delay; nil if the report has no such type.
    package var cause: ReportedCause?
    /// The message was resent to this recipient through another upstream, so the report counts only against `upstream`.
    package var isSuperseded = false

    /// The placeholder recipient for a bounce that does not say which of several recipients failed.
    package static let unknownRecipient = Array("unknown-recipient".utf8)

    package init(
        message: MessageID, recipient: [UInt8], upstream: String, event: ReportedEvent, receivedAt: WallTime,
        arrivalChannel: String
    ) {
        self.message = message
        kind = event.kind
        self.recipient = event.isBounceWithoutRecipient ? Self.unknownRecipient : recipient
        self.upstream = upstream
        occurredAt = min(receivedAt, max(event.occurredAt ?? receivedAt, message.ulid.time))
        self.receivedAt = receivedAt
        code = event.code
        enhanced = event.enhanced
        text = Array(event.text.utf8)
        remoteHost = event.remoteHost
        eventID = event.eventID
        self.arrivalChannel = arrivalChannel
        cause = event.cause
    }

    // MARK: Decoding the feedback files that earlier releases wrote

    private enum FieldTag: UInt64 {
        case message = 1, kind, recipient, upstream, occurredAt, receivedAt, code, enhanced, text, remoteHost, eventID,
            arrivalChannel
    }

    package init(decoding bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        message = MessageID(.zero)
        kind = .delivered
        (recipient, upstream, text, remoteHost, eventID, arrivalChannel) = ([], "", [], "", "", "")
        (occurredAt, receivedAt) = (WallTime(milliseconds: 0), WallTime(milliseconds: 0))
        var hasMessage = false
        while !reader.isAtEnd {
            let tag = try reader.readVarint()
            let value = try reader.readBytes()
            var inner = ByteReader(value)
            switch FieldTag(rawValue: tag) {
            case .message:
                message = MessageID(try inner.readULID())
                hasMessage = true
            case .kind:
                guard let known = FeedbackKind(rawValue: String(decoding: value, as: UTF8.self)) else {
                    throw MalformedBytes("unknown record type")
                }
                kind = known
            case .recipient: recipient = value
            case .upstream: upstream = String(decoding: value, as: UTF8.self)
            case .occurredAt: occurredAt = WallTime(milliseconds: Int64(bitPattern: try inner.read(UInt64.self)))
            case .receivedAt: receivedAt = WallTime(milliseconds: Int64(bitPattern: try inner.read(UInt64.self)))
            case .code: code = Int(truncatingIfNeeded: try inner.read(UInt64.self) & 0xfff)
            case .enhanced: enhanced = EnhancedCode(leading: value)
            case .text: text = value
            case .remoteHost: remoteHost = String(decoding: value, as: UTF8.self)
            case .eventID: eventID = String(decoding: value, as: UTF8.self)
            case .arrivalChannel: arrivalChannel = String(decoding: value, as: UTF8.self)
            case nil: break
            }
        }
        guard hasMessage else { throw MalformedBytes("missing message id") }
    }
}
