package import Primitives

/// The kinds of frames (`queue.md`, 'Frames'). The numbers are stored in files and must never change.
///
/// A change that an older reader must not misread gets a new kind, which is written only when `VersionGate` allows it. A change
/// that an older reader may ignore gets a new tagged field.
package enum FrameKind: UInt8, Hashable, Sendable, CaseIterable {
    case open = 1
    case takeover = 2
    case replicas = 3
    case seal = 4
    case retire = 5
    case checkpoint = 6
    case gap = 7
    case position = 8
    case cursor = 9
    case answered = 10
    case note = 11
    case body = 16
    case abort = 17
    case accept = 32
    case attempt = 33
    case outcome = 34
    case acceptWithCursor = 35
    case hold = 48
    case release = 49
    case cancel = 50
    case redirect = 51
    case discard = 52
    case deferral = 53
    case resend = 54
    case uncertain = 55
}

extension Record {
    /// The record's `FrameKind` number, as stored in the frame header.
    package var kind: UInt8 {
        if case .unknown(let kind) = self { return kind }
        let known: FrameKind =
            switch self {
            case .open: .open
            case .takeover: .takeover
            case .replicas: .replicas
            case .seal: .seal
            case .retire, .unknown: .retire
            case .checkpoint: .checkpoint
            case .gap: .gap
            case .position: .position
            case .cursor: .cursor
            case .answered: .answered
            case .note: .note
            case .body: .body
            case .abort: .abort
            case .accept(let accept): accept.kind
            case .attempt: .attempt
            case .outcome: .outcome
            case .hold: .hold
            case .release: .release
            case .cancel: .cancel
            case .redirect: .redirect
            case .discard: .discard
            case .deferral: .deferral
            case .resend: .resend
            case .uncertain: .uncertain
            }
        return known.rawValue
    }

    /// The id of the message that this frame accepts or updates; nil for content and for frames about the journal
    /// itself.
    package var message: MessageID? {
        switch self {
        case .accept(let accept): accept.id
        case .attempt(let attempt): attempt.message
        case .outcome(let outcome): outcome.message
        case .hold(let command), .release(let command), .cancel(let command), .redirect(let command, _): command.message
        case .discard(let command), .deferral(let command), .resend(let command, _): command.message
        case .uncertain(let command): command.message
        default: nil
        }
    }

    package var messages: [MessageID] {
        if case .outcome(let outcome) = self, let notice = outcome.notice { return [outcome.message, notice.id] }
        return message.map { [$0] } ?? []
    }
}

extension AcceptRecord {
    /// An accept with a producer's cursor has its own frame kind. An older reader would skip a mere tagged field, and retire the
    /// journal while the producer still has messages to add.
    var kind: FrameKind { producerCursor.isEmpty ? .accept : .acceptWithCursor }
}

/// The tags of an `accept` frame's fields. A tag below 128 takes one byte. Readers preserve unknown tags.
enum AcceptTag {
    static let reversePath: UInt64 = 1
    static let recipient: UInt64 = 2
    static let eightBit: UInt64 = 3
    static let internationalized: UInt64 = 4
    static let prependedLength: UInt64 = 5
    static let size: UInt64 = 6
    static let fingerprint: UInt64 = 7
    static let messageIDField: UInt64 = 8
    static let clientAddress: UInt64 = 9
    static let helo: UInt64 = 10
    static let user: UInt64 = 11
    static let tls: UInt64 = 12
    static let originalMessageID: UInt64 = 13
    static let uncertain: UInt64 = 14
    static let headerField: UInt64 = 15
    static let authorHash: UInt64 = 16
    static let repeatedContentHash: UInt64 = 17
    // ESMTP parameters of the envelope.
    static let returnedContent: UInt64 = 40
    static let envelopeID: UInt64 = 41
    static let transportSecurity: UInt64 = 42
    static let priority: UInt64 = 43
    static let holdInterval: UInt64 = 44
    static let holdUntil: UInt64 = 45
    /// One recipient's DSN options: its index, NOTIFY as a bit set (bit 7 says that it was given), then ORCPT.
    static let recipientOptions: UInt64 = 46
    /// Content that is stored in `body` frames: the stream, the number of pieces, then each piece's offset and length.
    static let pieces: UInt64 = 30
    /// Dot-stuffed content. Always the last field, so that it ends where the frame ends.
    static let content: UInt64 = 31
}

/// Tags of the optional fields of one result in an `outcome` frame.
enum ResultTag {
    static let enhanced: UInt64 = 1
    static let reply: UInt64 = 2
    static let due: UInt64 = 3
    static let held: UInt64 = 4
    static let suppressed: UInt64 = 5
    static let dsnDelegated: UInt64 = 6
    static let greylistedSource: UInt64 = 7
    static let keptForResend: UInt64 = 8
    static let onlyUpstream: UInt64 = 9
    static let provisional: UInt64 = 10
    static let stormUpstream: UInt64 = 11
}

/// Tags of the optional fields of a command frame (`hold`, `release`, `cancel`).
enum CommandTag {
    static let removal: UInt64 = 1
    /// Used in place of `removal` when other recipients remain.
    static let partialRemoval: UInt64 = 2
    static let holdChange: UInt64 = 3
}

enum AnsweredTag {
    static let final: UInt64 = 1
}

enum OutcomeTag {
    static let notice: UInt64 = 1
}
