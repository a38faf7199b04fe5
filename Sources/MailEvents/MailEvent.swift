package import Primitives

/// What events say about their message.
package struct MessageFacts: Hashable, Sendable {
    package struct Pair: Hashable, Sendable {
        package var name: String
        package var value: String

        package init(_ name: String, _ value: String) { (self.name, self.value) = (name, value) }
    }

    package struct Flags: OptionSet, Hashable, Sendable {
        package var rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Only the id and the user are known. Readers take the rest from the message's `accepted` event.
        package static let partial = Flags(rawValue: 1)
        package static let tracksOpens = Flags(rawValue: 2)
        package static let tracksClicks = Flags(rawValue: 4)
        /// The message was sent in Mailgun's test mode. Only Mailgun's feed shows its events.
        package static let test = Flags(rawValue: 8)
    }

    package var id: MessageID
    /// The id that the application was given, which the copies of one request share.
    package var request: MessageID
    package var flags: Flags = []
    /// The API key or SMTP user; empty for none.
    package var user: String
    /// The envelope sender.
    package var sender = ""
    /// With angle brackets.
    package var messageID = ""
    /// Empty unless recipients can unsubscribe.
    package var list = ""
    package var tags: [String] = []
    package var metadata: [Pair] = []
    /// Those of `echoedFields`, if a webhook's format needs them. For a test message, what `describeTest` stores.
    package var headers: [Pair] = []

    /// Receivers of Resend's and SES's formats read these from the event.
    package static let echoedFields = ["From", "Subject", "X-Tag", "X-Tags", "X-Metadata"]

    package init(_ id: MessageID, user: String, flags: Flags = []) {
        (self.id, request, self.user, self.flags) = (id, id, user, flags)
    }

    func header(_ name: String) -> String? { headers.first { $0.name == name }?.value }
}

/// Something that happened to a message for one recipient (`events.md`).
package struct MailEvent: Hashable, Sendable {
    /// The raw values are stored, and are part of the interface.
    package enum Kind: String, Sendable, CaseIterable, Codable {
        case accepted, delivered, deferred, bounced, suppressed, complained, opened, clicked, unsubscribed, resubscribed
        /// An upstream that reports deliveries has accepted the message.
        case relayed
        /// A queue command cancelled the recipient, or undid a cancellation if there was one.
        case cancelled, restored

        /// The other kinds only count in reports.
        package var isPublished: Bool { self != .relayed && self != .cancelled && self != .restored }

        package static let published = allCases.filter(\.isPublished)
    }

    /// Why a recipient bounced or was suppressed. The raw values are stored, and are part of the interface.
    package enum Cause: String, Sendable {
        case none = ""
        /// The address does not exist.
        case hard
        case soft, expired, suppression, complaint, unsubscribe
    }

    package var kind: Kind
    package var message: MessageFacts
    package var recipient: String
    package var time: WallTime
    /// Distinguishes events of one kind for one recipient.
    package var serial: UInt64
    package var cause = Cause.none
    package var upstream = ""
    /// 0 without a reply.
    package var code = 0
    /// `5.1.1`
    package var enhanced = ""
    package var reply = ""
    /// The target of a click, or the list of an unsubscription.
    package var detail = ""
    package var userAgent = ""
    /// Empty unless `tracking.storeAddresses` is set.
    package var client = ""
    /// `apple`, `proxy` or `scanner`; empty for a person.
    package var machine = ""

    package init(_ kind: Kind, of message: MessageFacts, to recipient: String, at time: WallTime, serial: UInt64 = 0) {
        (self.kind, self.message, self.recipient, self.time, self.serial) = (kind, message, recipient, time, serial)
    }

    /// A mailbox provider's image proxy fetches the pixel when a person opens the message.
    package var isByPerson: Bool { machine.isEmpty || machine == "proxy" }

    /// 32 hexadecimal digits, the same on every node and in every attempt to deliver the event.
    package var id: String { hexadecimal(Array(digest.prefix(16))) }

    var digest: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.write(message.id.ulid)
        writer.write(serial)
        writer.writeString(kind.rawValue)
        writer.writeString(recipient)
        return SHA256.hash(writer.bytes)
    }

    /// A `serial` for an event that others identify by a text.
    package static func serial(of text: String) -> UInt64 {
        SHA256.hash(Array(text.utf8)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// `550 5.1.1 no such user`
    var replyLine: String {
        [code == 0 ? "" : "\(code)", enhanced, reply].filter { !$0.isEmpty }.joined(separator: " ")
    }
}
