package import Primitives
internal import SMTP

/// The delivery status of a message for one recipient.
package struct MailRow: Hashable, Sendable {
    /// The raw values are stored in the files.
    package enum State: Int, Hashable, Sendable, CaseIterable {
        /// No delivery attempt has finished yet.
        case waiting = 0
        case delivered = 1
        case deferred = 2
        case held = 3
        case bounced = 4
        /// The message's lifetime ended, or an operator bounced it.
        case expired = 5
        case suppressed = 6
        case cancelled = 7

        package var name: String { "\(self)" }

        package init?(name: String) {
            guard let state = State.allCases.first(where: { $0.name == name }) else { return nil }
            self = state
        }

        package var isFinal: Bool {
            switch self {
            case .waiting, .deferred, .held: false
            case .delivered, .bounced, .expired, .suppressed, .cancelled: true
            }
        }
    }

    package var id: MessageID
    /// The recipient's index in the envelope.
    package var recipientIndex: UInt32
    /// The local part and domain of the recipient address, in lower case.
    package var localPart: String
    package var domain: String
    /// The envelope sender in lower case; empty for the null sender.
    package var sender: String
    /// The authenticated user; empty if the client did not authenticate.
    package var user: String
    package var size: UInt64
    package var messageID: String
    /// The subject is stored only if the configuration enables it.
    package var subject = ""
    package var state = State.waiting
    /// The upstream of the last delivery attempt.
    package var upstream = ""
    /// The time of the last state change.
    package var changedAt: WallTime
    package var code = 0
    /// The last reply, without its code.
    package var reply = ""
    package var tries: UInt32 = 0
    package var wasDeferred = false
    /// Whether the recipient reported the message as spam.
    package var isComplaint = false
    /// Whether this is a bounce or delay warning that Baton generated. Totals exclude these.
    package var isGeneratedDSN = false
    /// The recipient's notes, oldest first. The fields above come only from the journal, so `state` ignores late bounces.
    package var notes: [MailNote] = []

    package var address: String { domain.isEmpty ? localPart : "\(localPart)@\(domain)" }
    package var acceptedAt: WallTime { id.ulid.time }
    package var delay: Duration { changedAt - acceptedAt }

    /// The id under which the upstream accepted the message; nil unless it was delivered with one.
    package var queueID: String? {
        guard state == .delivered else { return nil }
        var text = Array(reply.utf8)[...]
        if text.starts(with: "2.".utf8) { text = text.drop { $0 != 0x20 }.dropFirst() }
        // "Great success" is Mailgun's reply. Its logs and events identify a message by the Message-ID.
        guard text.elementsEqual("Great success".utf8) else { return QuotedReply.remoteID(ofAccepting: text) }
        return messageID.isEmpty ? nil : MailRow.withoutBrackets(messageID)
    }

    static func withoutBrackets(_ id: String) -> String { id.trimmingScalars { $0 == "<" || $0 == ">" } }
}

/// A row's primary key. Keys sort by acceptance time, so the newest messages are found without another index.
///
/// A key has 27 bits for the millisecond of the day, 20 random bits from the message id and 16 for the recipient's index. If two
/// messages have the same first 47 bits, the later one gets the next free key.
struct RowKey: Hashable {
    static let maximumCollisionProbes = 8
    private static let randomBitCount: Int64 = 20
    private static let recipientBits: Int64 = 16
    static let millisecondsPerDay: Int64 = 86_400_000

    let value: Int64

    init(_ id: MessageID, _ recipient: UInt32, place: Int = 0) {
        let low = id.ulid.low
        let chance = Int64(truncatingIfNeeded: low ^ low >> 20 ^ low >> 40 ^ id.ulid.high << 4) + Int64(place)
        let millisecond = RowKey.millisecondOfDay(id.ulid.time)
        value =
            (millisecond << RowKey.randomBitCount | chance & (1 << RowKey.randomBitCount - 1)) << RowKey.recipientBits
            | Int64(recipient & 0xffff)
    }

    /// The lowest key for this millisecond.
    static func lowestKey(at time: WallTime) -> Int64 {
        millisecondOfDay(time) << (randomBitCount + recipientBits)
    }

    /// All keys of this millisecond.
    static func keys(at time: WallTime) -> ClosedRange<Int64> {
        lowestKey(at: time)...lowestKey(at: time) + (lowestKey(at: WallTime(milliseconds: 1)) - 1)
    }

    /// Days since 1970.
    static func day(of time: WallTime) -> Int { Int(max(0, time.milliseconds) / millisecondsPerDay) }

    private static func millisecondOfDay(_ time: WallTime) -> Int64 { max(0, time.milliseconds) % millisecondsPerDay }
}

extension ULID {
    /// The id in big-endian bytes, which sort in the same order as the ids.
    package var bytes: [UInt8] {
        withUnsafeBytes(of: (high.bigEndian, low.bigEndian)) { Array($0) }
    }

    package init(bytes: [UInt8]) {
        func half(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        self.init(high: half(bytes.prefix(8)), low: half(bytes.dropFirst(8).prefix(8)))
    }
}

extension MailRow {
    /// Replaces the last attempt's reply with an operator's note. The attempt's reply code is kept.
    mutating func setOperatorComment(by name: String, reason: String) {
        // Truncate the note, because every recipient's row gets a copy, and older nodes accepted reasons of any length.
        reply = "by " + name.truncated(toBytes: 255) + (reason.isEmpty ? "" : ": " + reason.truncated(toBytes: 1000))
    }

    /// Whether `reply` is an operator's note. Only the text shows this, because older releases have no column for a flag.
    package var hasOperatorComment: Bool { (state == .cancelled || state == .held) && reply.hasPrefix(bytes: "by ") }
}
