internal import Journal
internal import SMTP

/// The decision about one recipient, to be written to an outcome frame.
enum Verdict: Sendable {
    case delivered(Reply)
    case deferred(Reply)
    case failed(Reply)
    /// Rejected permanently, but retried.
    case deferredAfterRejection(Reply, PendingRejection)
    case expired(Reply)
    /// The final dot was sent, but the upstream never replied.
    case unanswered(String)
    /// The upstream did not receive the message, and the job continues within this try.
    case notSent(Reply?, String)
    /// No upstream is usable, and the sender is due a delay warning.
    case stillWaiting(Reply)
    /// The recipient is on the suppression list, or has unsubscribed.
    case suppressed(Reply)
    /// An operator bounced the message.
    case bouncedByOperator(String)
}

/// The verdicts of a transaction, or of a try that ended without one, before they are written to outcome frames.
struct Settlement: Sendable {
    let message: MessageKey
    /// The job, which ends or goes on with the recipients in `continuingRecipients`. Nil if no job is involved, as for a command.
    var job: JobKey?
    /// The attempt's number; 0 if there was no transaction.
    var attempt: UInt32 = 0
    var upstream = ""
    var remote = ""
    var verdicts: [(recipient: UInt32, verdict: Verdict)]
    var continuingRecipients: [UInt32] = []
    var facts = DeliveryLogDetails()
    /// Whether a delay warning is due for the recipients that stay queued.
    var isDelayWarningDue = false
    /// Whether the upstream supports DSN, and so sends success reports itself (RFC 3461 §5.2.1).
    var upstreamSupportsDSN = false
    /// Whether the outcome includes a bounce, a delay warning or a success report.
    var needsDeliveryReport = false
    /// False if a bounce for an earlier batch has returned the whole message, or if its content would get the bounce rejected too.
    var mayReturnFullMessage = true
    /// For an operator's command, the request to respond to after the commit.
    var pendingCommandAnswer: PendingCommandAnswer?

    static let recipientsPerOutcome = 100
    /// The most verdicts that one turn writes if they cause reports. Each outcome frame has a report of its own.
    static let recipientsPerBatch = 10 * recipientsPerOutcome
    /// The most bytes of a reply that an outcome stores. With more than ten recipients, `maximumShortReplyBytes` applies.
    static let maximumStoredReplyBytes = 2048
    static let maximumShortReplyBytes = 512
    /// The most bytes that a report may take in an outcome frame. The results need less than half of the remaining 128 KiB.
    static let maximumReportBytes = FrameHeader.maximumBody - (128 << 10)
}

extension Verdict {
    var reply: Reply? {
        switch self {
        case .delivered(let reply), .deferred(let reply), .failed(let reply),
            .deferredAfterRejection(let reply, _), .expired(let reply),
            .stillWaiting(let reply), .suppressed(let reply):
            reply
        case .notSent(let reply, _): reply
        case .unanswered: nil
        case .bouncedByOperator(let reason): Reply(550, 5, 0, 0, reason)
        }
    }

    var pendingRejection: PendingRejection? {
        if case .deferredAfterRejection(_, let rejection) = self { rejection } else { nil }
    }

    /// Whether the recipient is retried according to the retry schedule.
    var isDeferred: Bool {
        switch self {
        case .deferred, .deferredAfterRejection, .unanswered: true
        default: false
        }
    }

    var text: [UInt8] {
        switch self {
        case .unanswered(let reason): Array(reason.utf8)
        case .notSent(nil, let reason): Array(reason.utf8)
        default: reply?.text ?? []
        }
    }

    var status: Journal.RecipientResult.Status {
        switch self {
        case .delivered: .delivered
        case .deferred, .deferredAfterRejection: .deferred
        case .failed, .bouncedByOperator, .suppressed: .failed
        case .expired: .expired
        case .unanswered: .unanswered
        case .notSent, .stillWaiting: .notSent
        }
    }
}
