package import Primitives

/// The decoded body of one frame (`queue.md`, 'Frames').
package enum Record: Hashable, Sendable {
    // Frames for the journal's lifecycle (`protocol.md`).
    indirect case open(JournalOpenRecord)
    case takeover(TakeoverRecord)
    case replicas([ReplicaID])
    case seal
    case retire
    // Frames for compaction.
    /// Marks every message that was accepted earlier and is not in `retained` as finished, so that its frames may be dropped.
    case checkpoint(retained: [MessageID])
    /// Replaces dropped frames (`CompactionGap`).
    case gap
    /// Only in history files: the offset that the next frame had in its journal.
    case position(UInt64)
    /// The state of the journal's producer, such as a broadcast, which adds messages to it (`queue.md`, 'Producers').
    indirect case cursor(ProducerCursorRecord)
    /// Each message that begins below this offset has got its `250`, was cancelled, or has an `uncertain` frame.
    /// `isFinal`: the owner is draining, and has seen every reply sent but those with an `uncertain` frame.
    case answered(upTo: UInt64, isFinal: Bool = false)
    indirect case note(NoteRecord)
    // A chunk of a large message that is still being received, or the abort of such a transfer.
    case body(StreamID, [UInt8])
    case abort(StreamID)
    // Frames that accept a message or change its delivery state.
    indirect case accept(AcceptRecord)
    case attempt(AttemptRecord)
    case outcome(OutcomeRecord)
    indirect case hold(CommandRecord)
    indirect case release(CommandRecord)
    indirect case cancel(CommandRecord)
    indirect case redirect(CommandRecord, upstream: String)
    /// These recipients may get the message twice. It can follow the message's last outcome.
    indirect case uncertain(CommandRecord)
    // Frames about kept recipients: delivered ones whose message is retained for a possible resend (`queue.md`, 'Kept mail').
    indirect case discard(CommandRecord)
    /// The upstream has reported that it is still trying to deliver to these recipients.
    indirect case deferral(CommandRecord)
    /// Requeues recipients that `upstream` had already accepted.
    indirect case resend(CommandRecord, upstream: String)
    /// A frame kind from a newer version. The frame is kept and replicated, but this node never takes over its journal.
    case unknown(kind: UInt8)
}

/// Identifies a large message while it is being received. The number is unique within one epoch of a journal.
package struct StreamID: Hashable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// The first frame of every journal.
package struct JournalOpenRecord: Hashable, Sendable {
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

/// The first frame of every epoch after the first. It also seals the journal against new messages.
package struct TakeoverRecord: Hashable, Sendable {
    package var owner: ReplicaID
    package var time: WallTime

    package init(owner: ReplicaID, time: WallTime) {
        self.owner = owner
        self.time = time
    }
}

package struct ProducerCursorRecord: Hashable, Sendable {
    /// The producer's position, opaque to the queue. Empty if the journal has no producer, or the producer has finished.
    package var value: [UInt8]
    /// While true, none of the journal's messages is delivered.
    package var isPaused: Bool

    package init(_ value: [UInt8] = [], isPaused: Bool = false) { (self.value, self.isPaused) = (value, isPaused) }
}

/// Data on its way to a store, which the journal keeps durable until it is written there in a batch (`queue.md`, 'Note frames').
package struct NoteRecord: Hashable, Sendable {
    /// The numbers are stored. A new topic needs a new cluster version.
    package enum Topic: UInt8, Sendable {
        case events = 1
        /// The response to a request with an idempotency key.
        case response = 2
    }

    package static let maximumPayloadSize = 256 << 10

    /// Not the id of any message. A checkpoint lists it to retain the frame.
    package var id: MessageID
    package var topic: Topic
    /// Opaque to the queue.
    package var payload: [UInt8]

    package init(id: MessageID, topic: Topic, payload: [UInt8]) {
        self.id = id
        self.topic = topic
        self.payload = payload
    }
}

/// An accepted message. The client gets its `250` once this frame is committed.
package struct AcceptRecord: Hashable, Sendable {
    /// Where the content is stored. It is always in dot-stuffed wire form, without the final dot line.
    package enum Content: Hashable, Sendable {
        /// The content itself, stored as the frame's last field.
        case inline([UInt8])
        /// The location of inline content in the journal. Readers that need only the envelope get this in place of
        /// `inline`.
        case range(offset: UInt64, count: UInt64)
        /// The locations, in order, of content that is stored in `body` frames of the same journal.
        case pieces(StreamID, [ContentPiece])
    }

    /// The `clientAddress` of a message that is restored from a backup.
    package static let restoreClientAddress = "restore"

    // These properties use `Optional<T>`, not `T?`, for speed: a `T?` property is first set to nil, and the initializer then copies
    // the whole record.
    package var id: MessageID
    package var time: WallTime
    /// The envelope sender; nil for the null reverse-path (`<>`).
    package var reversePath: Optional<[UInt8]>
    package var recipients: [[UInt8]]
    package var isEightBit: Bool
    package var isInternationalized: Bool
    /// The length of the header fields that Baton prepended to the client's content, such as `Received`.
    package var prependedLength: UInt64
    package var content: Content
    /// The size of the message as the client sent it, without dot-stuffing and the prepended fields.
    package var size: UInt64
    /// Used to detect that a client submits this message again. If nil, a resubmission is accepted as a new message.
    package var fingerprint: Optional<MessageFingerprint>
    /// The value of the Message-ID header field, for searches.
    package var messageIDField: [UInt8]
    /// The header fields that routes match on, as `name:value` with a lowercase name. They are stored here so that a
    /// new owner can route the message without reading its content.
    package var headerFields: [[UInt8]]
    package var clientAddress: String
    package var helo: [UInt8]
    package var user: String
    package var tls: String
    /// In a bounce or delay warning, the id of the original message.
    package var originalMessageID: MessageID?
    /// Set when a message of a damaged journal was accepted again and may have been delivered already.
    package var mayHaveBeenDelivered = false
    /// A hash of the `From` address, by which deliveries are scheduled; 0 if it is unknown.
    package var authorHash: UInt32 = 0
    /// A hash of the content, if the same content recently went to the same recipients; otherwise 0.
    package var repeatedContentHash: UInt32 = 0
    /// The ESMTP parameters that the client gave with the envelope.
    package var options: EnvelopeOptions
    /// The cursor of the journal's producer after this message; empty for other mail.
    package var producerCursor: [UInt8] = []
    /// Fields from newer versions, preserved unchanged.
    package var unknownFields: [UnknownField] = []

    package init(
        id: MessageID, time: WallTime, reversePath: [UInt8]?, recipients: [[UInt8]], content: Content, size: UInt64,
        isEightBit: Bool = false, isInternationalized: Bool = false, prependedLength: UInt64 = 0,
        fingerprint: MessageFingerprint? = nil, messageIDField: [UInt8] = [], headerFields: [[UInt8]] = [],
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
        self.prependedLength = prependedLength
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

/// The location in the journal of one chunk of a large message.
package struct ContentPiece: Hashable, Sendable {
    package var offset: UInt64
    package var byteCount: UInt32
    package init(offset: UInt64, byteCount: UInt32) {
        self.offset = offset
        self.byteCount = byteCount
    }
}

/// A tagged field that this version does not know.
package struct UnknownField: Hashable, Sendable {
    package var tag: UInt64
    package var bytes: [UInt8]
}

/// Begins one delivery transaction. It must be committed before the final dot is sent.
package struct AttemptRecord: Hashable, Sendable {
    package var message: MessageID
    /// The transaction's number among those of the message, starting at 1.
    package var number: UInt32
    package var time: WallTime
    package var upstream: String
    /// Indices into the accept's recipients.
    package var recipientIndices: [UInt32]

    package init(message: MessageID, number: UInt32, time: WallTime, upstream: String, recipientIndices: [UInt32]) {
        self.message = message
        self.number = number
        self.time = time
        self.upstream = upstream
        self.recipientIndices = recipientIndices
    }
}

/// Ends one delivery transaction. With `attempt` 0 it records results that had no transaction, such as an expiry or a bounce that
/// the operator requested.
package struct OutcomeRecord: Hashable, Sendable {
    package var message: MessageID
    package var attempt: UInt32
    package var time: WallTime
    package var upstream: String
    /// The upstream's `host[address]:port`; empty if there was no connection.
    package var remoteEndpoint: String
    package var results: [RecipientResult]
    /// A bounce or delay warning that this outcome causes. The outcome frame also serves as the notice's `accept` frame.
    @BoxedOptional package var notice: AcceptRecord? = nil

    package init(
        message: MessageID, attempt: UInt32, time: WallTime, upstream: String, remoteEndpoint: String,
        results: [RecipientResult]
    ) {
        self.message = message
        self.attempt = attempt
        self.time = time
        self.upstream = upstream
        self.remoteEndpoint = remoteEndpoint
        self.results = results
    }
}

package struct RecipientResult: Hashable, Sendable {
    package enum Status: UInt8, Hashable, Sendable {
        case delivered = 1, deferred, failed
        /// The transaction ended before the final dot.
        case notSent
        /// The final dot was sent and no reply came.
        case unanswered
        /// The message's lifetime in the queue ended.
        case expired
    }

    package var recipientIndex: UInt32
    package var status: Status
    /// The SMTP reply code; 0 if there was no reply.
    package var code: UInt16
    /// The enhanced status code, such as `5.1.1`; empty if the reply had none.
    package var enhanced: String
    package var reply: [UInt8]
    /// When the recipient is retried; nil if its status is final or it is held.
    package var retryAt: WallTime?
    /// The number of delivery attempts begun for this recipient so far.
    package var attemptCount: UInt32
    /// The recipient is held for the operator, because `delivery.uncertain` is "hold".
    package var isHeld = false
    /// The recipient failed without a delivery attempt, because it is on the suppression list.
    package var isSuppressed = false
    /// The upstream is now responsible for the DSNs that the sender requested (RFC 3461 §5.2.1). This flag is stored because a node
    /// that receives the result from another node, as a late outcome, cannot tell whether the upstream supports DSN.
    package var isDSNDelegated = false
    /// The recipient is delivered, but the message stays in the journal until a `discard` or `resend` frame follows.
    package var isKeptForResend = false
    /// Set if the recipient was greylisted: the source address of the connection, or empty if the system chose it.
    @BoxedOptional package var greylistedSource: String? = nil
    /// Every result of an unfinished recipient repeats it.
    @BoxedOptional package var pendingRejection: PendingRejection? = nil

    package init(
        recipientIndex: UInt32, status: Status, code: UInt16 = 0, enhanced: String = "", reply: [UInt8] = [],
        retryAt: WallTime? = nil, attemptCount: UInt32 = 0, isHeld: Bool = false
    ) {
        self.recipientIndex = recipientIndex
        self.status = status
        self.code = code
        self.enhanced = enhanced
        self.reply = reply
        self.retryAt = retryAt
        self.attemptCount = attemptCount
        self.isHeld = isHeld
    }
}

/// A command on a message, issued by the operator or by the node itself (`issuedBy` is then "baton").
package struct CommandRecord: Hashable, Sendable {
    package var message: MessageID
    /// Indices into the accept's recipients; empty means every unfinished one.
    package var recipientIndices: [UInt32]
    package var time: WallTime
    package var issuedBy: String
    package var reason: String
    /// In a hold: the recipients were cancelled and can be restored until this time. Older readers see a plain hold.
    package var restorableUntil: WallTime?
    /// Only used with `restorableUntil`: whether the message has unfinished recipients besides the cancelled ones.
    package var isPartialRemoval = false
    /// In a hold or release; nil in the frames of 0.5.0 and earlier.
    package var holdChange: HoldChange?

    /// The `issuedBy` of the node's own commands.
    package static let systemIssuer = "baton"

    package init(
        message: MessageID, recipientIndices: [UInt32] = [], time: WallTime, issuedBy: String, reason: String = ""
    ) {
        self.message = message
        self.recipientIndices = recipientIndices
        self.time = time
        self.issuedBy = issuedBy
        self.reason = reason
    }
}
