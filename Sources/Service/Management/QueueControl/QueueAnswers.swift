package import Journal
package import Node
package import Primitives
internal import Relay

/// One unfinished message, as JSON. The keys are stable.
package struct MessageAnswer: Codable, Hashable, Sendable {
    package struct Recipient: Codable, Hashable, Sendable {
        package var address: String
        package var state: String
        package var tries: Int
        package var due: String?
        package var lastReply: String
        package var upstream: String
        /// What stops the recipient; nil if nothing does. Only the response about a single message has opt-outs.
        package var stops: [StopAnswer]?
        /// Why the recipient may not use all upstreams of its route. Only the response about a single message has it.
        package var routeLimit: String?
    }

    package var id: String
    package var journal: String
    package var state: String
    package var accepted: String
    package var ageSeconds: Double
    /// Empty for the null reverse-path.
    package var sender: String
    /// Nil if the client did not authenticate.
    package var user: String?
    package var recipients: [Recipient]
    package var bytes: UInt64
    package var messageId: String
    package var attempts: Int
    package var uncertain: Bool
    package var due: String?
    package var dueInSeconds: Double?
    /// The node that owns its journal; nil when none does now.
    package var owner: String?
    /// In the samples of an action: the recipients that it applies to.
    package var matchedRecipients: [String]?

    package init(_ message: MessageStatus, at now: WallTime, owner: String?) {
        self.owner = owner
        id = message.id.description
        journal = message.journal.description
        state = message.state.rawValue
        accepted = message.accepted.rfc3339
        ageSeconds = (now - message.accepted).inSeconds
        sender = message.sender == "<>" ? "" : message.sender
        user = message.user.isEmpty ? nil : message.user
        recipients = message.recipients.map {
            Recipient(
                address: $0.address, state: $0.state, tries: $0.tries, due: $0.due?.rfc3339, lastReply: $0.lastReply,
                upstream: $0.upstream,
                stops: $0.stops.isEmpty ? nil : $0.stops.map { StopAnswer($0, of: message.id.description) },
                routeLimit: $0.routeLimit)
        }
        bytes = message.size.bytes
        messageId = message.messageIDField
        attempts = message.attempts
        uncertain = message.isUncertain
        due = message.due?.rfc3339
        dueInSeconds = message.due.map { ($0 - now).inSeconds }
    }
}

package struct QueueListAnswer: Codable, Hashable, Sendable {
    /// How many messages match; `messages` is cut at the limit.
    package var matched: Int
    package var messages: [MessageAnswer]
    /// The nodes that did not respond. Messages that only they hold are missing.
    package var silent: [String]
    /// The `after` parameter for the next page; nil on the last page.
    package var next: String?
    /// How many of `matched` may not match, because no time was left to read them; nil if none.
    package var remaining: Int?
    /// How many messages are left out because the filter could not be checked for them; nil if none.
    package var unchecked: Int?
}

package struct QueueSummaryAnswer: Codable, Hashable, Sendable {
    package struct Row: Codable, Hashable, Sendable {
        package var key: String
        package var messages: Int
        package var recipients: Int
        package var bytes: UInt64
        package var oldestSeconds: Double
        /// The back-off state of a destination that defers mail.
        package var state: String?
    }

    package var by: String
    package var matched: Int
    /// The number of messages that the rows cover: fewer than `matched` if the time ran out.
    package var counted: Int
    package var rows: [Row]
    package var silent: [String]
    /// How many messages are left out because the filter could not be checked for them; nil if none.
    package var unchecked: Int?
}

extension Int? {
    /// Adds to a count that JSON omits while it is 0.
    mutating func addCount(_ count: Int?) {
        if let count, count > 0 { self = (self ?? 0) + count }
    }
}

/// The body of `POST /api/v1/queue/actions`.
package struct QueueActionRequest: Codable, Hashable, Sendable {
    private enum CodingKeys: CodingKey {
        case verb, ids, filter, all, reason, by, dryRun, upstream, now, after, rules, cause, discardsKeptMail
    }

    package var verb: String
    /// Complete ids or unambiguous prefixes.
    package var ids: [String]?
    package var filter: MailFilter?
    package var all: Bool?
    package var reason: String?
    package var by: String?
    package var dryRun: Bool?
    /// The target of `redirect`.
    package var upstream: String?
    /// Makes `cancel` permanent.
    package var now: Bool?
    /// The `next` of the previous response, to continue that action.
    package var after: [String: String]?
    /// Limits a release to the holds of these rules, and makes a hold replace those. Used only between nodes.
    package var rules: [MailRule.Subject]?
    /// Limits a release to this hold. Used only between nodes.
    package var cause: HoldCause?
    /// Makes a hold also discard the kept copies of the selected mail, as a cancellation does. Used only between nodes.
    package var discardsKeptMail: Bool?
    /// The keys of `filter` as the client wrote them. Set only on the node that received the request.
    package internal(set) var filterKeys: [String] = []

    package init(verb: String) { self.verb = verb }
}

/// The response to `POST /api/v1/queue/actions`.
package struct QueueActionAnswer: Codable, Hashable, Sendable {
    package struct Outcome: Codable, Hashable, Sendable {
        package var id: String
        package var outcome: String
    }

    package var verb: String
    package var dryRun: Bool
    package var matched: Int
    package var samples: [MessageAnswer]
    /// The number of messages by outcome: `done`, `sent`, `unanswered`, `notFound`, `nothingToDo`, `tryAgain`, `undecided`
    /// (it may still be carried out), `scheduled`, `stopped`, and `noAnswer` if the owner did not respond.
    package var outcomes: [String: Int]
    /// The outcomes of the first thousand messages.
    package var messages: [Outcome]
    /// The number of matching messages for which the request had no time left.
    package var remaining: Int
    package var silent: [String]
    /// The `after` that continues the action: the last message that it has reached in each journal.
    package var next: [String: String]?
    /// The number of sent messages whose kept copies are discarded; nil if there are none.
    package var notResent: Int?
    /// How many messages are left out because the filter could not be checked for them; nil if none.
    package var unchecked: Int?
    /// Set for a dry run.
    package var groups: MailGroups?
    /// Set for a release.
    package var stops: StopReport?
    /// Set if the action also ends a rule: whether it has, and a sentence that says so.
    package var done: Bool?
    package var text: String?
    /// The ids of all messages that were or may have been changed. Sent only between nodes, for the audit log.
    package var affected: [String]?
}

/// The SMTP dialogues with upstreams about one message, as far as nodes still have them.
package struct DialogueAnswer: Codable, Hashable, Sendable {
    package struct Transaction: Codable, Hashable, Sendable {
        package struct Line: Codable, Hashable, Sendable {
            package var time: String
            /// The speaker: `baton` or `upstream`, or `note` for a line that replaces message content, a login or a TLS handshake.
            package var from: String
            package var text: String
        }

        package var node: String
        package var upstream: String
        package var remote: String
        package var attempt: UInt32
        /// The opening lines of the connection, followed by the lines of this transaction.
        package var lines: [Line]
    }

    package var id: String
    package var transactions: [Transaction]
    /// The nodes that did not respond.
    package var silent: [String]
}

extension DialogueAnswer.Transaction {
    init(_ dialogue: SMTPDialogue, node: String) {
        self.init(
            node: node, upstream: dialogue.upstream, remote: dialogue.remote, attempt: dialogue.attempt,
            lines: dialogue.lines.map { Line(time: $0.time.rfc3339, from: $0.speaker.name, text: $0.text) })
    }
}

package struct TraceAnswer: Codable, Hashable, Sendable {
    package struct Event: Codable, Hashable, Sendable {
        package var time: String
        package var node: String
        package var text: String
        /// Marks a milestone: `durable`, `delivered`, `failed`, `uncertain`, or from feedback `confirmed` and `complained`.
        package var mark: String?
        /// For feedback after the 250: the recipient that it is about.
        package var recipient: String?
        /// True if the mark `failed` is for a suppressed recipient.
        package var suppressed: Bool?

        package init(
            time: String, node: String, text: String, mark: String?, recipient: String? = nil,
            isSuppressed: Bool = false
        ) {
            suppressed = isSuppressed ? true : nil
            (self.time, self.node, self.text, self.mark, self.recipient) = (time, node, text, mark, recipient)
        }
    }

    package struct Feedback: Codable, Hashable, Sendable {
        package var delivered = 0
        package var deferred = 0
        package var bounced = 0
        package var complained = 0
    }

    package var id: String
    package var accepted: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var bytes: UInt64
    package var messageId: String
    /// The number of recipients that an upstream accepted.
    package var delivered: Int
    package var finished: Bool
    package var takeovers: Int
    /// Whether a recipient may have received it twice.
    package var uncertain: Bool
    /// The number of recipients with each kind of feedback; nil without feedback.
    package var feedback: Feedback?
    /// The number of recipients for which the upstream's last report is of a delay; nil if there are none.
    package var delayed: Int?
    /// True if the trace is gone or ends early, and the history has supplied the recipients' results.
    package var fromHistory: Bool?
    /// The application's labels, as `name=value`; nil if it has none.
    package var labels: [String]?
    /// True if the labels have filled a template. The role `read` then sees only their names.
    package var labelsAreContent: Bool?
    /// The message's entry in the queue; nil once the message is finished.
    package var message: MessageAnswer?
    package var events: [Event]
    /// The nodes that have a trace of it.
    package var knownBy: [String]
    /// The nodes that did not respond.
    package var silent: [String]
    /// Set if the history is behind. Providers' reports, opens and clicks after this time may be missing.
    package var completeUpTo: String?
}
