package import Primitives

/// Which of a message's header fields its events must carry.
package enum EchoedHeaderScope: Comparable, Sendable {
    case none
    /// None, but the metadata in them is read.
    case metadata
    /// All but the `standardNames`, as in Resend's events.
    case some
    /// All fields up to `maximumBytes`, as in SES's events.
    case all

    /// The size limit for the echoed header fields, in bytes. It matches SES's own limit of 10 KB.
    static let maximumBytes = 10_000
    /// The fields that consumers rely on, which do not count towards `maximumBytes`.
    static let essentialNames = ["from", "subject", "x-tag", "x-tags", "x-metadata"]
    static let standardNames = [
        "to", "cc", "reply-to", "date", "message-id", "mime-version", "content-type", "content-transfer-encoding",
    ]
}

package struct MessageFacts: Hashable, Sendable {
    package struct Pair: Hashable, Sendable {
        package var name: String
        package var value: String
        /// Whether `value` is encoded JSON instead of a string.
        package var isJSON: Bool

        package init(_ name: String, _ value: String, isJSON: Bool = false) {
            self.name = name
            self.value = value
            self.isJSON = isJSON
        }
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
    /// The id that was returned to the application. All copies of one request share it.
    package var requestID: MessageID
    package var flags: Flags = []
    /// The API key or SMTP user; empty for none.
    package var user: String
    /// The envelope sender.
    package var sender = ""
    /// The Message-ID, with angle brackets.
    package var messageID = ""
    /// The mailing list from which recipients can unsubscribe; empty if there is none.
    package var unsubscribeList = ""
    package var tags: [String] = []
    package var metadata: [Pair] = []
    /// The header fields that a webhook's format needs. For a test message, the data that `markAsTestMessage` stores.
    package var headers: [Pair] = []

    package init(_ id: MessageID, user: String, flags: Flags = []) {
        (self.id, requestID, self.user, self.flags) = (id, id, user, flags)
    }

    /// Hashes only the id, because `EventBatch` looks the facts up for every recipient, and labels can be long.
    package func hash(into hasher: inout Hasher) { hasher.combine(id) }

    func header(_ name: String) -> String? { headers.first { $0.name.lowercased() == name.lowercased() }?.value }
}

/// Something that happened to a message for one recipient (`events.md`).
package struct MailEvent: Hashable, Sendable {
    /// The event type. The raw values are stored and are part of the public interface, so they must not change.
    package enum Kind: String, Sendable, CaseIterable, Codable {
        case accepted, delivered, deferred, bounced, suppressed, complained, opened, clicked, unsubscribed, resubscribed
        /// Stores an upstream's `report` without publishing an event.
        case relayed
        /// Only earlier releases write these kinds.
        case cancelled, restored

        /// Whether webhooks and feeds show this kind.
        package var isPublished: Bool { self != .relayed && self != .cancelled && self != .restored }

        package static let published = allCases.filter(\.isPublished)
    }

    /// Why a recipient bounced or was suppressed. The raw values are stored, and are part of the public interface.
    package enum Cause: String, Sendable {
        case none = ""
        /// The address does not exist.
        case hard
        case soft, expired, suppression, complaint, unsubscribe
    }

    /// The details of an upstream's report that only the history needs.
    package struct UpstreamReportDetails: Hashable, Sendable {
        package var kind: String
        package var time: WallTime
        package var source = "", host = "", node = ""
        package var isSuperseded = false

        package init(kind: String, at time: WallTime) { (self.kind, self.time) = (kind, time) }
    }

    package var kind: Kind
    package var message: MessageFacts
    package var recipient: String
    package var time: WallTime
    /// Distinguishes events of one kind for one recipient.
    package var serial: UInt64
    package var cause = Cause.none
    package var upstream = ""
    /// The SMTP reply code; 0 if there was no reply.
    package var code = 0
    /// The enhanced status code, such as `5.1.1`.
    package var enhanced = ""
    package var reply = ""
    /// The target of a click, or the list of an unsubscription.
    package var linkOrListName = ""
    package var userAgent = ""
    /// The IP address that opened or clicked; empty unless `tracking.storeAddresses` is set.
    package var visitorAddress = ""
    /// The kind of automated visitor: `apple`, `proxy` or `scanner`. Empty for a person.
    package var botKind = ""
    @BoxedOptional package var report: UpstreamReportDetails? = nil

    package init(_ kind: Kind, of message: MessageFacts, to recipient: String, at time: WallTime, serial: UInt64 = 0) {
        (self.kind, self.message, self.recipient, self.time, self.serial) = (kind, message, recipient, time, serial)
    }

    /// An image proxy counts as a person, because it fetches the pixel only when someone opens the message.
    package var isByPerson: Bool { botKind.isEmpty || botKind == "proxy" }

    /// The event's id: 32 hexadecimal digits, the same on every node and in every attempt to deliver the event.
    package var id: String { hexadecimal(Array(digest.prefix(16))) }

    var digest: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.write(message.id.ulid)
        writer.write(serial)
        writer.writeString(kind.rawValue)
        writer.writeString(recipient)
        return SHA256.hash(writer.bytes)
    }

    /// Derives a `serial` from a textual id, such as an upstream's event id.
    package static func serial(of text: String) -> UInt64 {
        SHA256.hash(Array(text.utf8)).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// The whole SMTP reply, such as `550 5.1.1 no such user`.
    var replyLine: String {
        [code == 0 ? "" : "\(code)", enhanced, reply].filter { !$0.isEmpty }.joined(separator: " ")
    }
}
