package import Primitives
package import SMTP

/// An upstream's report about one recipient of one message, before it is matched to that message.
///
/// Texts are truncated when they are set, so that an event always fits into a record and into a request to another
/// node.
package struct ReportedEvent: Hashable, Sendable {
    package var kind: FeedbackKind
    /// The recipient's address, in the upstream's spelling.
    package var recipient: String {
        didSet { recipient = recipient.truncated(toBytes: ReportedEvent.maximumTextLength) }
    }
    /// For a mailed bounce, the address that failed (`Final-Recipient`, RFC 3464 §2.3.2); empty if it names none.
    package var finalRecipient = "" {
        didSet { finalRecipient = finalRecipient.truncated(toBytes: ReportedEvent.maximumIdentifierLength) }
    }
    /// The upstream's id for the message, as in its `250` reply; empty if the event has none.
    package var remoteID = "" { didSet { remoteID = remoteID.truncated(toBytes: ReportedEvent.maximumTextLength) } }
    /// The message's Message-ID with its angle brackets; empty if the event has none.
    package var messageID = "" { didSet { messageID = messageID.truncated(toBytes: ReportedEvent.maximumTextLength) } }
    /// Baton's id for the message, which was sent in a header field; nil if the event does not return it.
    package var batonMessageID: MessageID?
    /// The decoded tag from the envelope sender (VERP); nil if the event has none.
    package var tag: EnvelopeTags.Tag?
    /// The upstream's id for the event, which stays the same when the upstream sends the event again; empty if there is none.
    package var eventID = "" { didSet { eventID = eventID.truncated(toBytes: ReportedEvent.maximumIdentifierLength) } }
    /// When the event happened; nil if the upstream does not say.
    package var occurredAt: WallTime?
    /// The codes and text of the mailbox provider's reply, as far as the event has them.
    package var code: Int?
    package var enhanced: EnhancedCode?
    package var text = "" { didSet { text = text.truncated(toBytes: ReportedEvent.maximumTextLength) } }
    /// The host that gave the reply.
    package var remoteHost = "" {
        didSet { remoteHost = remoteHost.truncated(toBytes: ReportedEvent.maximumIdentifierLength) }
    }
    /// The event is recorded but not acted on (no suppression), because its recipient or its meaning is uncertain.
    package var isOnlyRecorded = false
    /// What the provider's type says about a failure or delay; nil if the report has no such type.
    package var cause: ReportedCause?

    /// Whether this is a bounce for a transaction with several recipients that does not say which of them failed.
    package var isBounceWithoutRecipient: Bool {
        kind == .bounced && recipient.isEmpty && tag != nil && tag?.recipient == nil
    }

    /// The limit for each text, in bytes.
    package static let maximumTextLength = 1024
    private static let maximumIdentifierLength = 255

    package init(_ kind: FeedbackKind, recipient: String) {
        self.kind = kind
        self.recipient = recipient.truncated(toBytes: ReportedEvent.maximumTextLength)
    }

    /// Sets the codes and the text from a quoted reply, which may lack codes, and from a separate enhanced status code.
    mutating func set(reply: String, status: String = "") {
        var words = Array(reply.utf8.characterSafePrefix(ReportedEvent.maximumTextLength))[...]
        if words.prefix(5).map(lowercased) == Array("smtp;".utf8) { words = words.dropFirst(5) }
        enhanced = EnhancedCode(leading: Array(status.utf8))
        if let spoken = QuotedReply(words) {
            code = spoken.code
            enhanced = spoken.enhanced ?? enhanced
            words = spoken.text[...]
        } else if let found = EnhancedCode(leading: words.drop { $0 == 0x20 }) {
            enhanced = found
            words = words.drop { $0 == 0x20 }.drop { $0 != 0x20 }.drop { $0 == 0x20 }
        }
        text = String(decoding: words, as: UTF8.self)
    }

    /// The address in `Name <address>`, or else the whole text.
    static func address(in mailbox: String) -> String {
        mailbox.split(atLast: "<")?.after.removing(suffix: ">") ?? mailbox
    }

    /// Adds the angle brackets that a Message-ID has in the header, if they are missing.
    static func bracketed(_ messageID: String) -> String {
        messageID.isEmpty || messageID.hasPrefix(bytes: "<")
            ? messageID : "<\(messageID.truncated(toBytes: maximumTextLength))>"
    }
}

/// The result of reading an upstream's webhook request.
package enum EventsParseResult: Hashable, Sendable {
    /// The delivery events, and the number of other events, such as opens and clicks. `unknown` has the types that the
    /// provider's table lacks.
    case events([ReportedEvent], others: Int, unknown: [String] = [])
    /// The signature or the secret is missing or wrong.
    case forged(String)
    /// The request is not in the expected format.
    case malformed(String)

    /// A request with more events than this is malformed.
    package static let maximumEvents = 10_000
}

/// The headers and body of an upstream's webhook request.
package struct EventRequest: Sendable {
    package var headers: [(name: String, value: String)]
    package var body: [UInt8]

    package init(headers: [(name: String, value: String)], body: [UInt8]) {
        self.headers = headers
        self.body = body
    }

    func header(_ name: String) -> String? { headers.first { $0.name.lowercased() == name }?.value }
}

extension WallTime {
    /// Parses a time such as `2026-11-30T12:00:00.655Z`. Any byte may stand for the `T`, and a time without an offset such as `+01:00`,
    /// `+0100` or `+01` is in UTC.
    init?(timestamp text: String) {
        let bytes = Array(text.utf8)
        guard bytes.count >= 19 else { return nil }
        let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
        let fraction =
            bytes[19...].starts(with: ".".utf8) ? bytes[20...].prefix(while: digits.contains) : bytes[19..<19]
        let zone = bytes[fraction.endIndex...].drop { $0 == UInt8(ascii: " ") }
        let offset = zone.filter(digits.contains)
        var full = Array(bytes[..<(fraction.isEmpty ? 19 : fraction.endIndex)])
        full[10] = UInt8(ascii: "T")
        if let sign = zone.first, "+-".utf8.contains(sign), offset.count == 2 || offset.count == 4 {
            let minutes = offset.count == 4 ? Array(offset.suffix(2)) : Array("00".utf8)
            full += [sign, offset[0], offset[1], UInt8(ascii: ":")] + minutes
        } else {
            full += "Z".utf8
        }
        self.init(rfc3339: full)
    }

    /// Converts Unix time; nil unless it is between 1970 and the year 10000.
    init?(seconds: Double?) {
        guard let seconds, seconds > 0, seconds < 253_402_300_800 else { return nil }
        self.init(milliseconds: Int64(seconds * 1000))
    }
}
