package import Cluster
package import Journal
package import Primitives
package import SMTP

/// What a node wants done, to be carried out in order.
package enum NodeEffect: Sendable {
    // Peers and the disk.
    case cluster(ClusterRequest)
    /// Read up to `limit` bytes of a message's content.
    indirect case readContent(Ticket, ContentReference, limit: Int)
    /// Greet with these versions from now on: first all of these peers, on the connections that there are. Those with others end.
    case versionActive(ClosedRange<UInt32>, with: Set<ReplicaID>)
    /// For the store that holds the suppression list.
    indirect case suppressions(SuppressionRequest)

    // Clients.
    case answer(Ticket, SubmissionAnswer)
    /// So many bytes of the stream are on the disk: the session may read on.
    case streamDurable(StreamID, bytes: UInt64)
    /// The stream was voided (its journal went away): answer `451 4.3.0`.
    case streamLost(StreamID)

    // Upstreams.
    /// `domain`: the recipient domain that it is for, at an upstream that delivers directly.
    /// `source`: the entry of `sourceAddresses` to connect from; nil for the next in rotation.
    indirect case connect(ConnectionID, upstream: String, domain: DirectDomain?, source: String?)
    /// Begin this transaction, or pipeline it behind the present one's final dot.
    case transact(ConnectionID, Transaction)
    /// Its attempt is committed: the dot may be written, if `Node.permitsFinalDot` still says so at that instant.
    case attemptCommitted(ConnectionID, transaction: UInt64)
    /// Stop this transaction if its dot is not written yet (it then ends as `notSent`); else let it end.
    case interrupt(ConnectionID, transaction: UInt64)
    /// Idle too long, or used often enough: QUIT.
    case close(ConnectionID)

    // People.
    case commandAnswer(Ticket, CommandAnswer)
    /// A record or a producer's request is on the disks of a majority; or why it failed.
    case recorded(Ticket, refused: String?)
    /// A person gave this disk up: it is nobody that this node knows any more.
    case forgotten(ReplicaID)
    /// A question or command from another node's people, and an answer to one of this node's.
    indirect case asked(ReplicaID, Ask)
    indirect case answered(ReplicaID, Answer)
    case note(Note)
    /// Clients are to go elsewhere (421): idle ones at once, others after their message; answered by `.sessionsEnded`.
    case drainSessions
    /// Clients may come again.
    case admitSessions
    /// After `.drain`: nothing is under way any more, everything is committed, and the journals are handed over.
    case drained
}

package enum SubmissionAnswer: Sendable {
    case queued(MessageID)
    case refused(Reply)
}

/// One transaction for one connection. An object, as what effects carry for each message is: effects stay small.
package final class Transaction: Sendable {
    package let request: TransactionRequest
    package let message: MessageID
    package let attempt: UInt32
    package let content: ContentReference
    /// Indices among the message's recipients, in the order of the request's.
    package let recipients: [UInt32]

    init(
        request: TransactionRequest, message: MessageID, attempt: UInt32, content: ContentReference,
        recipients: [UInt32]
    ) {
        self.request = request
        self.message = message
        self.attempt = attempt
        self.content = content
        self.recipients = recipients
    }

    /// The same with another sender.
    package func sent(by sender: Address) -> Transaction {
        var request = request
        request.reversePath = sender
        return Transaction(
            request: request, message: message, attempt: attempt, content: content, recipients: recipients)
    }
}

/// Where a message's bytes are, in wire form and in order: `prefix`, then `pieces`.
package struct ContentReference: Sendable {
    package var journal: JournalID
    /// The accept frame in memory, when it still is: it begins at `frameOffset` of the journal.
    package var frame: [UInt8]?
    package var frameOffset: UInt64
    /// Runs of bytes in the journal file (offsets of the file). With `frame`, those inside it need no read.
    package var runs: [ContentPiece]

    package init(journal: JournalID, frame: [UInt8]?, frameOffset: UInt64, runs: [ContentPiece]) {
        self.journal = journal
        self.frame = frame
        self.frameOffset = frameOffset
        self.runs = runs
    }

    /// In bytes of wire form.
    package var count: UInt64 { runs.reduce(0) { $0 + UInt64($1.count) } }
}

/// Something worth a line in the log or an event for people (`logs.md`, 'Log lines').
package enum Note: Sendable {
    case accepted(Accepted, took: Duration)
    /// A client sent a message again that was taken before, and is answered with its id.
    case repeated(MessageID, client: String)
    case result(Result)
    case done(message: MessageID, sent: Int, bounced: Int, age: Duration)
    indirect case upstreamDown(String, reason: String, next: Duration)
    case upstreamUp(String)
    /// It lets itself be reached, and took none of many transactions in a row.
    case upstreamRefusing(String, reply: String)
    /// A mailbox provider refuses this upstream: its mail goes by others, but for probes.
    indirect case upstreamBlocked(String, provider: String, reply: String)
    /// It is given back so many percent of its share there.
    case upstreamReturning(String, provider: String, percent: Int)
    case upstreamUnblocked(String, provider: String)
    /// It refuses nearly everything: its bounces are held.
    case bounceStorm(String, results: String)
    indirect case takeover(JournalID, epoch: UInt64, from: String, messages: Int, uncertain: Int, took: Duration)
    /// The first delivery of what was taken over.
    case reclaimed(JournalID, after: Duration)
    /// This node owns the journal no more.
    case ownershipLost(JournalID, epoch: UInt64, LossReason)
    case handedOver(JournalID, epoch: UInt64)
    /// This node cannot use upstreams that the journal has mail for, and starts handing it to a peer that can.
    indirect case mailStranded(JournalID, upstreams: [String], successor: String)
    /// A lost copy was made again, on this disk.
    indirect case copyMade(JournalID, on: ReplicaID, bytes: ByteCount)
    case peerUp(ReplicaID)
    /// By its closed port (`isProved`), or by its silence.
    case peerDown(ReplicaID, isProved: Bool)
    case lateOutcome(MessageID, isUsed: Bool)
    case opened(JournalID)
    case retired(JournalID)
    case compactionFailed(JournalID, reason: String)
    case damage(JournalID, at: UInt64, reason: String)
    case clockStepped(by: Duration)
    case bounceDropped(MessageID, reason: String)
    /// Put onto the list by the node itself.
    indirect case suppressed(Suppression)
    /// A provider rejects addresses that recently accepted mail.
    indirect case providerOutage(String, reply: String)
    /// By people; the address when it is one.
    indirect case suppressionsChanged(added: Int, removed: Int, address: String, by: String)
    indirect case ruled(MailRule)
    /// Taken back, or its time is over.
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
        package let recipients: Int
        /// A bounce or warning: the message it speaks of.
        package let concerns: MessageID?
        /// How its client named it, if it did.
        let key: Fingerprint?

        init(_ record: borrowing AcceptRecord) {
            id = record.id
            client = record.clientAddress
            helo = record.helo
            user = record.user
            tls = record.tls
            from = record.reversePath ?? []
            messageIDField = record.messageIDField
            size = record.size
            recipients = record.recipients.count
            concerns = record.concerns
            key = record.fingerprint?.kind == .key ? record.fingerprint : nil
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
        /// Since acceptance.
        package let delay: Duration
        package let queued: Duration
        package let transaction: Duration
        package let epoch: UInt64
        package let next: Duration?
        /// What a refusal means (`ReplyClass`); empty for none.
        package let replyClass: String
        /// By which later reports are matched.
        package let messageIDField: [UInt8]
        /// Index among the message's recipients.
        package let recipient: UInt32
        package let journal: JournalID?
        /// The SMTP user or API key that submitted the message.
        package let user: String

        init(
            id: MessageID, to: [UInt8], upstream: String, remote: String, status: Status, code: UInt16,
            enhanced: String, reply: [UInt8], attempt: UInt32, delay: Duration, queued: Duration, transaction: Duration,
            epoch: UInt64, next: Duration? = nil, replyClass: String = "", messageIDField: [UInt8] = [],
            recipient: UInt32 = 0,
            journal: JournalID? = nil, user: String = ""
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
            self.delay = delay
            self.queued = queued
            self.transaction = transaction
            self.epoch = epoch
            self.next = next
            self.replyClass = replyClass
            self.messageIDField = messageIDField
            self.recipient = recipient
            self.journal = journal
            self.user = user
        }
    }
}
