package import Cluster
package import Journal
package import Primitives
package import SMTP

/// Names one question, so that its answer finds the asker. Chosen by the asker, unique while it waits.
package struct Ticket: Hashable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// One connection to an upstream, numbered by the node.
package struct ConnectionID: Hashable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
}

/// What was learnt of an upstream while a connection to it was made.
package struct ConnectionFacts: Hashable, Sendable {
    /// Until TCP, and TLS where it comes first, stood.
    package var connect: Duration?
    /// From then until it was ready for MAIL.
    package var greeting: Duration?
    /// When its certificate ends; nil when it showed none.
    package var certificateExpiry: WallTime?
    /// The connection is encrypted, and the certificate proved whose it is (RFC 8689 §4.2.1).
    package var isVerified: Bool
    /// The entry of `sourceAddresses` that was used, if any.
    package var source: String?

    package init(
        connect: Duration? = nil, greeting: Duration? = nil, certificateExpiry: WallTime? = nil,
        isVerified: Bool = false, source: String? = nil
    ) {
        self.connect = connect
        self.greeting = greeting
        self.certificateExpiry = certificateExpiry
        self.isVerified = isVerified
        self.source = source
    }
}

/// What happens to a node. Each is handed to `Node.handle` with the time read after it happened. Large cases are `indirect`, or
/// every event would be as large.
package enum NodeEvent: Sendable {
    // Peers and the disk.
    /// What came from a peer, what became of a connection, what the disk has done for a journal (`.stored`, `.read`). Of
    /// `ClusterEvent` the shell hands in these; the rest is the node's own.
    indirect case cluster(ClusterEvent)
    /// Answers `.scan`, batch by batch in the order of the file; the last one says so. Fewer frames than were asked for
    /// mean that the file could not be read.
    case scanned(JournalID, scan: UInt64, [ScannedFrame], isLast: Bool)
    /// Answers `.compact`: the copy is compacted up to this offset, which is 0 if nothing was done.
    indirect case compacted(JournalID, upTo: UInt64, failure: String?)
    /// The events of the journal's frames up to this offset are stored on a majority of the nodes.
    case eventsCollected(JournalID, upTo: UInt64)
    /// The records' file is on the disk, as of this `.storeRecords`.
    case recordsStored(version: UInt64)
    /// Answers `.markDisk`.
    case diskMarked(version: UInt32)
    /// The disk is full. Nothing that was appended is lost: it is written as soon as there is room.
    case diskFull
    case diskSpace(free: ByteCount, total: ByteCount)
    /// Answers `.readContent`; nil when the file could not be read.
    case contentRead(Ticket, [UInt8]?)

    // Clients.
    /// A whole message; answered by `.answer` under the same ticket, once committed.
    case submitted(Ticket, Submission)
    /// A long message's next bytes while it arrives (dot-stuffed wire form); acknowledged by `.streamDurable`.
    case streamed(StreamID, [UInt8])
    case streamAborted(StreamID)
    /// The client of this submission hung up before it was answered: it may send the message again, to any node. What is
    /// committed stays accepted.
    case submitterGone(MessageID)
    indirect case producer(Ticket, ProducerRequest)

    // Upstreams.
    /// `.connect` succeeded: greeting, EHLO and STARTTLS are done. `remote` is `host[address]:port`.
    indirect case connected(
        ConnectionID, Capabilities, remote: String, tls: String, ConnectionFacts = ConnectionFacts())
    /// `.connect` failed, at whatever stage before MAIL.
    indirect case connectionFailed(ConnectionID, UpstreamFailure)
    /// `.connect` for a domain failed, and the domain or its hosts are why. (`.connectionFailed`: nothing can be reached from here.)
    indirect case domainFailed(ConnectionID, DomainFailure)
    /// The final dot of this connection's present transaction was written: the next may be handed to it.
    case dotSent(ConnectionID)
    /// A transaction ended; `result.id` is `Transaction.id`. Unless `connectionUsable`, the connection is closed by now.
    case transactionEnded(ConnectionID, TransactionResult)
    /// An idle connection was ended by the upstream.
    case connectionClosed(ConnectionID)
    /// The upstream's host has acknowledged no packet on this connection for the connect timeout. The connection stays open.
    case connectionSilent(ConnectionID)
    /// The access token of the connection's login is about to expire, so it must take no further message.
    case connectionExpired(ConnectionID)

    /// The disk does not give back what was written to a journal; whose content was wanted, if it was a message's.
    indirect case unreadable(JournalID, MessageID?, reason: String)

    /// What was said of a message after the upstream's 250.
    indirect case feedback(FeedbackEvent)
    /// From the store that holds the suppression list.
    indirect case suppressions(SuppressionEvent)

    // People.
    indirect case command(Ticket, Command)
    /// For the whole cluster (keys: `drain/NODE`, `upstream/NAME/off`): answered by `.recorded` once a majority of the known nodes has it.
    indirect case record(Ticket, key: String, value: [UInt8]?, expiry: WallTime?)
    /// The same of several at once, all or none: suppressions, rules. `by` is who asked, for the log.
    case records(Ticket, [RecordWrite], by: String)
    /// Drop the messages that are finished now from the journals without the usual delay. Only a journal's owner can start this,
    /// so every node should get the event. `Node.isCompactionPending` tells when a node's disk is done.
    case compactJournals
    /// The same for the journals that this node owns, on behalf of a peer that waits for their checkpoints.
    case compactOwnedJournals
    /// `baton node forget`: this node is gone for good; answered by `.recorded`.
    case forget(Ticket, String)
    /// `baton journal salvage`: these disks are gone for good, and journals go on without them, however few copies are left;
    /// answered by `.recorded`.
    case giveUp(Ticket, [ReplicaID])
    /// `baton cluster finalize`: from now on all write this version; answered by `.recorded`. `reason` is kept with it.
    case finalize(Ticket, version: UInt32, reason: [UInt8])
    /// Something that this node says of itself to all others, by gossip.
    case describe(String, [UInt8])
    /// `baton upstreams reset`: forget what is held against this upstream (nil: all) at this provider (nil: everywhere).
    case resetTrust(upstream: String?, provider: String?)
    indirect case reconfigured(NodeConfiguration)
    /// Take no mail, begin no transaction, let those under way end, hand the journals over; `.drained` follows.
    case drain
    /// While draining: no client is in the middle of a message any more.
    case sessionsEnded
    /// `drainTimeout` is over: what is left is handed over as it is.
    case drainTimedOut
    /// Take part again.
    case resume
    case tick
}

/// A message as a session hands it in. An object, so that it is not copied on its way.
package final class Submission: Sendable {
    package enum Content: Sendable {
        /// Dot-stuffed wire form; at most `Node.inlineLimit` bytes.
        case inline([UInt8])
        /// Everything was handed in by `.streamed` before.
        case streamed(StreamID)
    }

    /// A hold that is committed together with the acceptance.
    package struct Hold: Sendable {
        package var reason: String
        /// The message may have been delivered already.
        package var isUncertain: Bool

        package init(reason: String, isUncertain: Bool = false) {
            self.reason = reason
            self.isUncertain = isUncertain
        }
    }

    /// From `Node.allotMessageID`, so that `Received` can name it.
    package let id: MessageID
    package let envelope: Envelope
    package let prefix: [UInt8]
    package let content: Content
    /// Octets as the client sent them, unstuffed.
    package let size: UInt64
    package let hasEightBit: Bool
    package let messageIDField: [UInt8]
    /// Those that routes look at (`Route.headerFields`), `name:value` with the name in lower case.
    package let headerFields: [[UInt8]]
    /// Nil: sent again it is another message.
    package let fingerprint: Fingerprint?
    package let clientAddress: String
    package let helo: [UInt8]
    package let user: String
    package let tls: String
    /// A hash of the `From` address; 0 without one.
    package let author: UInt32
    /// The result of looking up `Node.keysToCheck(atAcceptanceOf:)`.
    package let suppressions: StoredSuppressions
    /// The recipients to bounce at acceptance, if the submitter has checked the suppression list itself.
    package let suppressedRecipients: [Address: Reply]?
    package let hold: Hold?

    package init(
        id: MessageID, envelope: Envelope, prefix: [UInt8], content: Content, size: UInt64, hasEightBit: Bool,
        messageIDField: [UInt8] = [], headerFields: [[UInt8]] = [], fingerprint: Fingerprint? = nil,
        clientAddress: String = "", helo: [UInt8] = [], user: String = "",
        tls: String = "", author: UInt32 = 0, suppressions: StoredSuppressions = StoredSuppressions(),
        suppressedRecipients: [Address: Reply]? = nil, hold: Hold? = nil
    ) {
        self.id = id
        self.envelope = envelope
        self.prefix = prefix
        self.content = content
        self.size = size
        self.hasEightBit = hasEightBit
        self.messageIDField = messageIDField
        self.clientAddress = clientAddress
        self.headerFields = headerFields
        self.fingerprint = fingerprint
        self.helo = helo
        self.user = user
        self.tls = tls
        self.author = author
        self.suppressions = suppressions
        self.suppressedRecipients = suppressedRecipients
        self.hold = hold
    }

    /// A copy with these parts replaced.
    package func replacing(
        prefix: [UInt8]? = nil, content: Content? = nil, suppressions: StoredSuppressions? = nil
    ) -> Submission {
        Submission(
            id: id, envelope: envelope, prefix: prefix ?? self.prefix, content: content ?? self.content, size: size,
            hasEightBit: hasEightBit,
            messageIDField: messageIDField, headerFields: headerFields, fingerprint: fingerprint,
            clientAddress: clientAddress, helo: helo, user: user, tls: tls, author: author,
            suppressions: suppressions ?? self.suppressions, suppressedRecipients: suppressedRecipients, hold: hold)
    }
}

/// What a person may ask of one message (`queue.md`, 'Commands').
package struct Command: Sendable {
    package enum Verb: String, Sendable, CaseIterable { case retry, hold, release, cancel, restore, bounce, redirect }

    package var verb: Verb
    package var message: MessageID
    package var by: String
    package var reason: String
    /// Of `redirect`: the one that replaces the route.
    package var upstream = ""
    /// Of `cancel`: it can be restored for so long; nil: it is removed at once.
    package var keptFor: Duration?
    /// The envelope positions of the recipients to act on; nil means all.
    package var recipients: Set<Int>?

    package init(_ verb: Verb, _ message: MessageID, by: String, reason: String = "", upstream: String = "") {
        self.upstream = upstream
        self.verb = verb
        self.message = message
        self.by = by
        self.reason = reason
    }
}

/// How a command ended.
package enum CommandAnswer: String, Hashable, Sendable {
    /// The frame is committed (or, for `retry`, the message is due).
    case done
    /// Its final dot was out already: the upstream took it.
    case sent
    /// Its final dot was out already, and no reply came.
    case unanswered
    /// No unfinished message has this id.
    case notFound
    /// It is already so, or can't be: `release` of what is not held, `retry` of what is held.
    case nothingToDo
    /// Nothing was done: a scheduled message has one send time, so it cannot go early to only some recipients.
    case scheduled
    /// Nothing was done: the node drains, or its journal has no owner now.
    case tryAgain
    /// It was written, and its journal changed hands before the frame was committed: the next owner may find it, and
    /// then it holds.
    case undecided
}
