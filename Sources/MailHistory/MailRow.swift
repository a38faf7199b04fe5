package import Primitives
internal import SMTP

/// What became of a message for one of its recipients.
package struct MailRow: Hashable, Sendable {
    /// The raw values are stored in the files.
    package enum State: Int, Hashable, Sendable, CaseIterable {
        /// No try has ended yet.
        case waiting = 0
        case delivered = 1
        case deferred = 2
        case held = 3
        case bounced = 4
        /// Its lifetime ended, or it was bounced by command.
        case expired = 5
        case suppressed = 6
        case cancelled = 7

        package var name: String { "\(self)" }

        package init?(name: String) {
            guard let state = State.allCases.first(where: { $0.name == name }) else { return nil }
            self = state
        }

        /// Nothing more happens to it.
        package var isFinal: Bool {
            switch self {
            case .waiting, .deferred, .held: false
            case .delivered, .bounced, .expired, .suppressed, .cancelled: true
            }
        }
    }

    package var id: MessageID
    /// Its place in the envelope.
    package var recipient: UInt32
    /// Both parts of the address, in lower case.
    package var local: String
    package var domain: String
    /// In lower case; empty for the null sender.
    package var sender: String
    /// Who authenticated; empty for nobody.
    package var user: String
    package var size: UInt64
    package var messageID: String
    /// Kept only where the configuration says so.
    package var subject = ""
    package var state = State.waiting
    /// Where it was tried last.
    package var upstream = ""
    /// When the state began.
    package var changed: WallTime
    package var code = 0
    /// The last reply, without its code.
    package var reply = ""
    package var tries: UInt32 = 0
    package var wasDeferred = false
    /// The recipient called it spam.
    package var isComplaint = false
    /// A bounce or delay warning that Baton itself wrote: not counted.
    package var isReport = false

    package var address: String { domain.isEmpty ? local : "\(local)@\(domain)" }
    package var accepted: WallTime { id.ulid.time }
    package var delay: Duration { changed - accepted }

    /// The id under which the upstream accepted the message; nil unless it was delivered with one.
    package var queueID: String? {
        guard state == .delivered else { return nil }
        var text = Array(reply.utf8)[...]
        if text.starts(with: "2.".utf8) { text = text.drop { $0 != 0x20 }.dropFirst() }
        // Mailgun's reply. Its logs and events identify a message by the Message-ID.
        guard text.elementsEqual("Great success".utf8) else {
            return SpokenReply.remoteID(ofAccepting: text).map { String(decoding: $0, as: UTF8.self) }
        }
        return messageID.isEmpty ? nil : MailRow.withoutBrackets(messageID)
    }

    static func withoutBrackets(_ id: String) -> String { id.trimmingScalars { $0 == "<" || $0 == ">" } }
}

/// A row's key, in the order of the messages' times, so that the newest are found from the end without another index.
///
/// 27 bits for the millisecond of the day, 20 random bits of the message's id, 16 for the recipient's index. Where two messages
/// have the same first 47 bits, the later one takes the next free key.
struct RowKey: Hashable {
    static let places = 8
    private static let chanceBits: Int64 = 20
    private static let recipientBits: Int64 = 16
    static let day: Int64 = 86_400_000

    let value: Int64

    init(_ id: MessageID, _ recipient: UInt32, place: Int = 0) {
        let low = id.ulid.low
        let chance = Int64(truncatingIfNeeded: low ^ low >> 20 ^ low >> 40 ^ id.ulid.high << 4) + Int64(place)
        let millisecond = RowKey.millisecond(id.ulid.time)
        value =
            (millisecond << RowKey.chanceBits | chance & (1 << RowKey.chanceBits - 1)) << RowKey.recipientBits
            | Int64(recipient & 0xffff)
    }

    /// The first key of a time.
    static func first(at time: WallTime) -> Int64 {
        millisecond(time) << (chanceBits + recipientBits)
    }

    /// Days since 1970.
    static func day(of time: WallTime) -> Int { Int(max(0, time.milliseconds) / day) }

    private static func millisecond(_ time: WallTime) -> Int64 { max(0, time.milliseconds) % day }
}

extension ULID {
    /// Sorted like the ids.
    package var bytes: [UInt8] {
        withUnsafeBytes(of: (high.bigEndian, low.bigEndian)) { Array($0) }
    }

    package init(bytes: [UInt8]) {
        func half(_ bytes: ArraySlice<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        self.init(high: half(bytes.prefix(8)), low: half(bytes.dropFirst(8).prefix(8)))
    }
}

extension MailRow {
    /// Replaces the reply of the last attempt. The attempt's code stays in the row.
    mutating func setOperatorNote(by name: String, reason: String) {
        reply = "by " + name + (reason.isEmpty ? "" : ": " + reason)
    }

    /// Released versions store the same text and have no column for a flag, so the text is what identifies a note.
    package var hasOperatorNote: Bool { (state == .cancelled || state == .held) && reply.hasPrefix(bytes: "by ") }
}
