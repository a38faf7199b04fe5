package import Cluster
package import Journal
package import Primitives
package import SMTP

/// An action that the node asks the host to perform. Effects must be carried out in order.
package enum NodeEffect: Sendable {
    // Peers and the disk.
    case cluster(ClusterRequest)
    /// Read up to `limit` bytes of a message's content.
    indirect case readContent(Ticket, ContentReference, limit: Int)
    /// Announce these cluster versions from now on. Send a new `Hello` to the given peers, and disconnect all others.
    case versionActive(ClosedRange<UInt32>, with: Set<ReplicaID>)
    /// A request to the store that holds the suppression list.
    indirect case suppressions(SuppressionRequest)
    /// The ids of all quarantined items, for the listeners and the readers of journals.
    case quarantineChanged(Set<ULID>)
    /// This node's copy of the journal has a `response` note at this offset. It is reported before the copy counts towards the
    /// note's commit, and again after each start.
    indirect case responseNoted(JournalID, offset: UInt64, NoteRecord)

    // Clients.
    indirect case admission(Ticket, refusal: Reply?)
    case answer(Ticket, SubmissionAnswer)
    /// This many bytes of the stream are durable, so the session may read more from its client.
    case streamDurable(StreamID, bytes: UInt64)
    /// The node lost the stream's journal, so the message counts as `Reply.notStored`.
    case streamLost(StreamID)

    // Upstreams.
    /// Look up a recipient domain's MX hosts and TLS policy.
    indirect case findHosts(upstream: String, domain: String)
    /// Open a connection; with direct delivery, to `target`. `source` is the entry of `sourceAddresses` that greylisted mail
    /// prefers.
    indirect case connect(ConnectionID, upstream: String, target: DirectTarget?, source: String?)
    /// Begin this transaction, or pipeline it behind the current transaction's final dot.
    case transact(ConnectionID, Transaction)
    /// The transaction's attempt frame is committed. Its final dot may be sent, subject to `Node.permitsFinalDot`.
    case attemptCommitted(ConnectionID, transaction: UInt64)
    /// Abort this transaction unless its final dot has been sent. An aborted transaction ends as `notSent`.
    case interrupt(ConnectionID, transaction: UInt64)
    /// Send QUIT and close the connection.
    case close(ConnectionID)

    // Operators.
    case commandAnswer(Ticket, CommandAnswer)
    /// A cluster record, a note or a producer's request is durable on a majority, unless `refused` gives a reason for failure.
    case writeAnswer(Ticket, refused: String?)
    /// An operator has removed this disk from the cluster.
    case diskForgotten(ReplicaID)
    /// A peer forwarded an operator's query or command (`asked`), or responded to one from this node (`answered`).
    indirect case asked(ReplicaID, Ask)
    indirect case answered(ReplicaID, Answer)
    case log(LogEvent)
    /// An operator requested a drain with a cluster record that has this value. The host sends `.drain` once the clients have
    /// left.
    case drainRequested([UInt8])
    /// End client sessions with 421: idle ones at once, others after their message. Answered by `.sessionsEnded`.
    case drainSessions
    case admitSessions
    /// The drain is complete: nothing is in flight, everything is committed, and the journals are handed over.
    case drained
}

package enum SubmissionAnswer: Sendable {
    case queued(MessageID)
    case refused(Reply)
}

/// An SMTP transaction to run on an upstream connection. It is a class so that `NodeEffect` stays small.
package final class Transaction: Sendable {
    package let request: TransactionRequest
    package let message: MessageID
    package let attempt: UInt32
    package let content: ContentReference
    /// The recipients' positions in the message's envelope, in the order of `request.recipients`.
    package let recipientIndices: [UInt32]

    init(
        request: TransactionRequest, message: MessageID, attempt: UInt32, content: ContentReference,
        recipientIndices: [UInt32]
    ) {
        self.request = request
        self.message = message
        self.attempt = attempt
        self.content = content
        self.recipientIndices = recipientIndices
    }

    /// The transaction of a message that is in no journal.
    package convenience init(canary id: MessageID, _ bytes: [UInt8], from sender: Address, to seed: Address) {
        let content = ContentReference(
            journal: JournalID(.zero), cachedSegment: bytes, cachedSegmentOffset: 0,
            byteRanges: [ContentPiece(offset: 0, byteCount: UInt32(bytes.count))])
        self.init(
            request: TransactionRequest(id: 1, reversePath: sender, recipients: [seed], size: UInt64(bytes.count)),
            message: id, attempt: 1, content: content, recipientIndices: [0])
    }

    /// A copy of the transaction with a tagged reverse-path, so that failures are reported to Baton. `NOTIFY=NEVER` becomes
    /// `NOTIFY=FAILURE`, because Baton needs the reports; Baton then honours the sender's `NEVER` itself.
    package func sent(by sender: Address) -> Transaction {
        var request = request
        request.reversePath = sender
        for (index, options) in request.options.recipients.enumerated() where options.notify == [] {
            request.options.set(
                RecipientOptions(notify: .failure, originalRecipient: options.originalRecipient), of: index)
        }
        return Transaction(
            request: request, message: message, attempt: attempt, content: content, recipientIndices: recipientIndices)
    }
}

/// The location of a message's content (added header fields first) in its journal, in dot-stuffed wire form.
package struct ContentReference: Sendable {
    package var journal: JournalID
    /// A cached part of the journal that starts at `cachedSegmentOffset` and contains the accept frame; nil if it is no
    /// longer in memory.
    package var cachedSegment: [UInt8]?
    package var cachedSegmentOffset: UInt64
    /// The content's byte ranges in the journal, in order. Those inside `cachedSegment` need no disk read.
    package var byteRanges: [ContentPiece]

    /// The content's length in bytes, in wire form.
    package var byteCount: UInt64 { byteRanges.reduce(0) { $0 + UInt64($1.byteCount) } }

    /// Up to `limit` bytes of the first run; nil unless that is in memory.
    func cachedPrefix(_ limit: Int) -> [UInt8]? {
        guard let cachedSegment, let run = byteRanges.first, run.offset >= cachedSegmentOffset,
            run.offset - cachedSegmentOffset + UInt64(run.byteCount) <= UInt64(cachedSegment.count)
        else { return nil }
        let start = Int(run.offset - cachedSegmentOffset)
        return Array(cachedSegment[start..<start + min(Int(run.byteCount), limit)])
    }
}

/// An occurrence that the host logs (`logs.md`, 'Log lines').
package enum LogEvent: Sendable {
    case accepted(Accepted, took: Duration)
    /// A client resubmitted an accepted message, and got the original id in the reply.
    case resubmitted(MessageID, client: String)
    case possibleDuplicate(MessageID, reason: String)
    case result(Result)
    case done(message: MessageID, sent: Int, bounced: Int, age: Duration)
    indirect case upstreamDown(String, reason: String, next: Duration)
    case upstreamUp(String)
    /// The upstream accepts connections, but has rejected many transactions in a row.
    case upstreamRefusing(String, reply: String)
    /// For this period, the mail described by `mail` uses other upstreams, because it failed too often at this one.
    indirect case upstreamEjected(String, mail: String, period: Duration, reply: String)
    /// A mailbox provider blocks this upstream. Except for probes, mail to the provider uses other upstreams.
    indirect case upstreamBlocked(String, provider: String, reply: String)
    /// After a block, the upstream has regained this percentage of its share of mail to the provider.
    case upstreamRampingUp(String, provider: String, percent: Int)
    case upstreamUnblocked(String, provider: String)
    /// The upstream's delivery reports have become overdue (`isSilent`), or are arriving again.
    case upstreamSilent(String, isSilent: Bool)
    /// A recipient that this upstream had accepted is queued again.
    indirect case resent(CommandRecord, to: Address, upstream: String)
    /// The upstream rejects nearly all mail, so the rejected messages are held instead of bounced.
    case bounceStorm(String, results: String)
    indirect case takeover(JournalID, epoch: UInt64, from: String, messages: Int, uncertain: Int, took: Duration)
    /// The first message of a journal was delivered after its takeover.
    case firstDeliveryAfterTakeover(JournalID, after: Duration)
    case ownershipLost(JournalID, epoch: UInt64, OwnershipLossReason)
    case handedOver(JournalID, epoch: UInt64)
    /// This node cannot use upstreams that the journal has mail for, and starts handing it to a peer that can.
    indirect case mailStranded(JournalID, upstreams: [String], successor: String)
    /// Healing has replaced a lost copy of the journal with a new one on this disk.
    indirect case copyMade(JournalID, on: ReplicaID, bytes: ByteCount)
    case peerUp(ReplicaID)
    /// `isProved` is true if the peer's closed port proved its death, and false if it only fell silent.
    case peerDown(ReplicaID, isProved: Bool)
    case lateOutcome(MessageID, isUsed: Bool)
    case journalOpened(JournalID)
    case journalRetired(JournalID)
    case compactionFailed(JournalID, reason: String)
    case damage(JournalID, at: UInt64, reason: String)
    case clockStepped(by: Duration)
    indirect case diskReverted(witness: ReplicaID)
    case bounceDropped(MessageID, reason: String)
    /// The node added an address to the suppression list automatically.
    indirect case suppressed(Suppression)
    /// A provider rejects addresses that recently accepted mail.
    indirect case providerOutage(String, reply: String)
    /// Several suppressions were added or removed at once. `address` is empty unless exactly one changed.
    indirect case suppressionsChanged(added: Int, removed: Int, address: String, by: String)
    indirect case ruled(MailRule)
    indirect case ruleEnded(MailRule)
    case diskLow(free: ByteCount)
    case diskOK
    case diskStalled
    case diskResumed

    package final class Accepted: Sendable {
        package let id: MessageID
        package let client: String
        package let helo: [UInt8]
        package let user: String
        package let tls: String
        package let from: [UInt8]
        package let messageIDField: [UInt8]
        package let size: UInt64
        package let recipientCount: Int
        /// For a bounce or warning, the id of the original message.
        package let originalMessageID: MessageID?
        /// The fingerprint of the client's idempotency key, if it sent one.
        let idempotencyKey: MessageFingerprint?

        init(_ record: borrowing AcceptRecord) {
            id = record.id
            client = record.clientAddress
            helo = record.helo
            user = record.user
            tls = record.tls
            from = record.reversePath ?? []
            messageIDField = record.messageIDField
            size = record.size
            recipientCount = record.recipients.count
            originalMessageID = record.originalMessageID
            idempotencyKey = record.fingerprint?.kind == .key ? record.fingerprint : nil
        }
    }

    package final class Result: Sendable {
        package enum Status: String, Sendable {
            case sent, deferred, bounced, expired, held, cancelled, suppressed, uncertain
        }

        package let id: MessageID
        package let to: [UInt8]
        package let upstream: String
        package let remote: String
        package let status: Status
        package let code: UInt16
        package let enhanced: String
        package let reply: [UInt8]
        package let attempt: UInt32
        /// The time since the message was accepted.
        package let timeSinceAcceptance: Duration
        package let queueDuration: Duration
        package let transactionDuration: Duration
        package let epoch: UInt64
        package let retryDelay: Duration?
        /// The `ReplyClass` of a rejection; otherwise empty.
        package let replyClass: String
        /// The Message-ID, by which later feedback is matched to the message.
        package let messageIDField: [UInt8]
        package let recipientIndex: UInt32
        package let journal: JournalID?
        /// The SMTP user or API key that submitted the message.
        package let user: String
        /// The client's address and port; empty if the client authenticated as a user, and `baton` for Baton's own mail.
        package let client: String
        package let categories: MailCategories

        init(
            id: MessageID, to: [UInt8], upstream: String, remote: String, status: Status, code: UInt16,
            enhanced: String, reply: [UInt8], attempt: UInt32, timeSinceAcceptance: Duration, queueDuration: Duration,
            transactionDuration: Duration,
            epoch: UInt64, retryDelay: Duration? = nil, replyClass: String = "", messageIDField: [UInt8] = [],
            recipientIndex: UInt32 = 0,
            journal: JournalID? = nil, user: String = "", client: String = "",
            categories: MailCategories = MailCategories()
        ) {
            self.id = id
            self.to = to
            self.upstream = upstream
            self.remote = remote
            self.status = status
            self.code = code
            self.enhanced = enhanced
            self.reply = reply
            self.attempt = attempt
            self.timeSinceAcceptance = timeSinceAcceptance
            self.queueDuration = queueDuration
            self.transactionDuration = transactionDuration
            self.epoch = epoch
            self.retryDelay = retryDelay
            self.replyClass = replyClass
            self.messageIDField = messageIDField
            self.recipientIndex = recipientIndex
            self.journal = journal
            self.user = user
            self.client = client
            self.categories = categories
        }
    }
}
