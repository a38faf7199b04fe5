package import SMTP

/// A failed transaction that might have succeeded at another upstream.
package struct TransactionFailure: Sendable {
    /// What the reply's wording suggests.
    package enum Cause: Sendable {
        case unknown
        case spam
        /// The mailbox provider blocks the upstream.
        case block
        /// The sender is not verified or not authenticated at this upstream.
        case sender
        /// The upstream denies Baton access, or does not allow this much mail.
        case permission
        /// Baton abandoned the transaction. The job may return to this upstream if no other accepts it.
        case stall
        /// The reply to the final dot has not come within `targetDelay`. The transaction may still succeed.
        case overdue
    }

    package let upstream: UpstreamID
    package let reply: Reply
    package let stage: Stage
    package let cause: Cause

    package init(upstream: UpstreamID, reply: Reply, stage: Stage, cause: Cause = .unknown) {
        self.upstream = upstream
        self.reply = reply
        self.stage = stage
        self.cause = cause
    }

    /// Whether the message itself may be the cause.
    var mayConcernMessage: Bool { cause == .spam || cause == .unknown }
    package var isUnexplainedRejection: Bool { mayConcernMessage && reply.isPermanent }
}
