package import Primitives

/// What one frame says (`queue.md`, 'Frames').
package enum Record: Hashable, Sendable {
    // The journal's own life (`protocol.md`).
    indirect case open(OpenRecord)
    case takeover(TakeoverRecord)
    case replicas([ReplicaID])
    case seal
    case retire
    // Compaction.
    /// Every message that was accepted before this frame and is not listed is finished, and its frames may be dropped.
    case checkpoint(retained: [MessageID])
    /// Replaces dropped frames (`Gap`).
    case gap
    /// Only in history files: the offset that the next frame had in its journal.
    case position(UInt64)
    /// The state of the journal's producer (`queue.md`, 'Producers').
    indirect case cursor(CursorRecord)
    // Long messages while they arrive.
    case body(StreamID, [UInt8])
    case abort(StreamID)
    // Mail.
    indirect case accept(AcceptRecord)
    case attempt(AttemptRecord)
    case outcome(OutcomeRecord)
    indirect case hold(CommandRecord)
    indirect case release(CommandRecord)
    indirect case cancel(CommandRecord)
    indirect case redirect(CommandRecord, upstream: String)
    /// Kept and replicated, never understood; a journal that holds one is not claimed.
    case unknown(kind: UInt8)
}

/// A long message while it arrives, numbered by the node within one epoch of a journal.
package struct StreamID: Hashable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// The first frame of every journal.
package struct OpenRecord: Hashable, Sendable {
    package var cluster: String
    package var origin: ReplicaID
    package var replicas: [ReplicaID]
    package var time: WallTime

    package init(cluster: String, origin: ReplicaID, replicas: [ReplicaID], time: WallTime) {
        self.cluster = cluster
        self.origin = origin
        self.replicas = replicas
        self.time = time
    }
}

/// The first frame of every later epoch. A takeover seals.
package struct TakeoverRecord: Hashable, Sendable {
    package var owner: ReplicaID
    package var time: WallTime

    package init(owner: ReplicaID, time: WallTime) {
        self.owner = owner
        self.time = time
    }
}

package struct CursorRecord: Hashable, Sendable {
    /// Opaque to the queue. Empty if the journal has no producer, or it has finished.
    package var value: [UInt8]
    /// The journal's messages are not delivered.
    package var isPaused: Bool

    package init(_ value: [UInt8] = [], isPaused: Bool = false) { (self.value, self.isPaused) = (value, isPaused) }
}

/// A message that is answered `250` once this frame is committed.
package struct AcceptRecord: Hashable, Sendable {
    /// Where the content is. It is always in dot-stuffed wire form, without the final dot line.
    package enum Content: Hashable, Sendable {
        /// In the frame itself, its last field. Readers that need only the envelope leave it empty and note the range.
        case inline([UInt8])
        /// Where in the same file the inline content lies (what a reader of the envelope gets).
        case range(offset: UInt64, count: UInt64)
        /// In `body` frames of the same journal, in this order: where each one's bytes lie.
        case pieces(StreamID, [ContentPiece])
    }

    // `Optional` is spelled out: with `?` a property is first set to nil, and the initializer then copies the whole record.
    package var id: MessageID
    package var time: WallTime
    /// Nil is the null reverse-path.
    package var reversePath: Optional<[UInt8]>
    package var recipients: [[UInt8]]
    package var isEightBit: Bool
    package var isInternationalized: Bool
    /// How many of the content's first bytes this relay put before the client's: `Received` and added header fields.
    package var prefixCount: UInt64
    package var content: Content
    /// Octets as the client sent them, before dot-stuffing and without the prefix.
    package var size: UInt64
    /// Nil: the same message sent again is another message.
    package var fingerprint: Optional<Fingerprint>
    /// The Message-ID field's value, for people who search.
    package var messageIDField: [UInt8]
    /// The fields of its header that routes look at, `name:value` with the name in lower case: at a takeover the content may
    /// be far away.
    package var headerFields: [[UInt8]]
    package var clientAddress: String
    package var helo: [UInt8]
    package var user: String
    package var tls: String
    /// For a bounce or warning: the message that it speaks of.
    package var concerns: MessageID?
    /// Set when a message of a damaged journal was accepted again and may have been delivered already.
    package var isUncertain = false
    /// A hash of the `From` address, by which deliveries are scheduled; 0 if it is unknown.
    package var author: UInt32 = 0
    /// What the client asked for with its envelope.
    package var options: EnvelopeOptions
    /// The cursor of the journal's producer after this message; empty for other mail.
    package var cursor: [UInt8] = []
    /// Fields of newer versions, kept as they came.
    package var unknownFields: [UnknownField] = []

    package init(
        id: MessageID, time: WallTime, reversePath: [UInt8]?, recipients: [[UInt8]], content: Content, size: UInt64,
        isEightBit: Bool = false, isInternationalized: Bool = false, prefixCount: UInt64 = 0,
        fingerprint: Fingerprint? = nil, messageIDField: [UInt8] = [], headerFields: [[UInt8]] = [],
        clientAddress: String = "", helo: [UInt8] = [], user: String = "", tls: String = "",
        options: EnvelopeOptions = EnvelopeOptions()
    ) {
        self.id = id
        self.time = time
        self.reversePath = reversePath
        self.recipients = recipients
        self.content = content
        self.size = size
        self.isEightBit = isEightBit
        self.isInternationalized = isInternationalized
        self.prefixCount = prefixCount
        self.fingerprint = fingerprint
        self.messageIDField = messageIDField
        self.headerFields = headerFields
        self.clientAddress = clientAddress
        self.helo = helo
        self.user = user
        self.tls = tls
        self.options = options
    }
}

/// A run of a long message's bytes in its journal file.
package struct ContentPiece: Hashable, Sendable {
    package var offset: UInt64
    package var count: UInt32
    package init(offset: UInt64, count: UInt32) {
        self.offset = offset
        self.count = count
    }
}

/// A tagged field that this version does not know.
package struct UnknownField: Hashable, Sendable {
    package var tag: UInt64
    package var bytes: [UInt8]
    package init(tag: UInt64, bytes: [UInt8]) {
        self.tag = tag
        self.bytes = bytes
    }
}

/// Begins one transaction: committed before its final dot.
package struct AttemptRecord: Hashable, Sendable {
    package var message: MessageID
    /// Counts the transactions of the message, from 1.
    package var number: UInt32
    package var time: WallTime
    package var upstream: String
    /// Indices into the accept's recipients.
    package var recipients: [UInt32]

    package init(message: MessageID, number: UInt32, time: WallTime, upstream: String, recipients: [UInt32]) {
        self.message = message
        self.number = number
        self.time = time
        self.upstream = upstream
        self.recipients = recipients
    }
}

/// Ends one transaction, or (attempt 0) says what became of recipients without one: expired, bounced by command.
package struct OutcomeRecord: Hashable, Sendable {
    package var message: MessageID
    package var attempt: UInt32
    package var time: WallTime
    package var upstream: String
    /// `host[address]:port` of the upstream's end; empty when there was no connection.
    package var remote: String
    package var results: [RecipientResult]
    /// A bounce or a delay warning that this outcome causes: accepted by this very frame.
    @Rare package var notice: AcceptRecord? = nil

    package init(
        message: MessageID, attempt: UInt32, time: WallTime, upstream: String, remote: String,
        results: [RecipientResult]
    ) {
        self.message = message
        self.attempt = attempt
        self.time = time
        self.upstream = upstream
        self.remote = remote
        self.results = results
    }
}

/// What one transaction meant for one recipient.
package struct RecipientResult: Hashable, Sendable {
    package enum Status: UInt8, Hashable, Sendable {
        case delivered = 1, deferred, failed
        /// Ended before the final dot.
        case notSent
        /// The final dot was sent and no reply came.
        case unanswered
        /// Its lifetime ended.
        case expired
    }

    package var recipient: UInt32
    package var status: Status
    /// 0 when there was no reply.
    package var code: UInt16
    /// `5.1.1`; empty when the reply had none.
    package var enhanced: String
    package var reply: [UInt8]
    /// When it is tried again; nil for a final status, or while it is held.
    package var due: WallTime?
    /// Tries begun so far.
    package var tries: UInt32
    /// It waits for a person: `delivery.uncertain` is "hold".
    package var isHeld = false
    /// Failed because it is on the suppression list, without a try.
    package var isSuppressed = false
    /// The upstream that took it reports on it from here (RFC 3461 §5.2.1), to a sender who asked for that. Whoever gets this as a
    /// late outcome has no connection behind it that would say so.
    package var isReportedOn = false
    /// Set if the recipient was greylisted: the source address of the connection, or empty if the system chose it.
    @Rare package var greylistedSource: String? = nil

    package init(
        recipient: UInt32, status: Status, code: UInt16 = 0, enhanced: String = "", reply: [UInt8] = [],
        due: WallTime? = nil, tries: UInt32 = 0, isHeld: Bool = false
    ) {
        self.recipient = recipient
        self.status = status
        self.code = code
        self.enhanced = enhanced
        self.reply = reply
        self.due = due
        self.tries = tries
        self.isHeld = isHeld
    }
}

/// A command of a person (or of the node itself, by `baton`) about a message.
package struct CommandRecord: Hashable, Sendable {
    package var message: MessageID
    /// Indices into the accept's recipients; empty means every unfinished one.
    package var recipients: [UInt32]
    package var time: WallTime
    package var by: String
    package var reason: String
    /// In a hold: the recipients were cancelled and can be restored until this time. Older readers see a plain hold.
    package var removal: WallTime?
    /// With `removal`: the message has other unfinished recipients.
    package var isPartial = false

    package init(message: MessageID, recipients: [UInt32] = [], time: WallTime, by: String, reason: String = "") {
        self.message = message
        self.recipients = recipients
        self.time = time
        self.by = by
        self.reason = reason
    }
}
