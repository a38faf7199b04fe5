internal import Primitives

/// Decides when messages expire and when their senders get a delay warning (`queue.md`, 'Tries and transactions').
///
/// It is a separate value so that querying it copies no other state of the node.
struct Lifetimes: Sendable {
    private var lifetime: Duration
    private var nullSenderLifetime: Duration
    /// Nil if no delay warnings are sent.
    private var delayWarning: Duration?
    /// The minimum of all configured lifetimes and `delayWarning`.
    private var shortestAgeLimit: Duration
    /// Set while the node may not try mail. What waits for an upstream or a destination would otherwise expire meanwhile.
    var isExpirySuspended = false

    init(_ configuration: NodeConfiguration) {
        lifetime = configuration.lifetime
        nullSenderLifetime = configuration.nullSenderLifetime
        delayWarning = configuration.bounces.send ? configuration.delayWarning : nil
        shortestAgeLimit = configuration.routes.compactMap(\.lifetime).reduce(min(lifetime, nullSenderLifetime), min)
        if let delayWarning { shortestAgeLimit = min(shortestAgeLimit, delayWarning) }
    }

    /// False while the message is too young to expire or need a warning on any route.
    func mayNeedExpiryOrWarning(_ message: borrowing Message, _ now: Now) -> Bool {
        now.wall - message.earliestSendTime >= shortestAgeLimit
    }

    /// - Parameter route: The route's own lifetime, if any. For null-sender mail, it can only shorten the lifetime.
    func lifetime(of message: borrowing Message, route: Duration?) -> Duration {
        guard message.reversePath == nil else { return route ?? lifetime }
        return min(nullSenderLifetime, route ?? nullSenderLifetime)
    }

    /// Whether the message expires if the try that began at `begun` fails.
    func isExpired(_ message: borrowing Message, route: Duration?, begun: WallTime, _ clock: ClockState, _ now: Now)
        -> Bool
    {
        if isExpirySuspended { return false }
        let limit = lifetime(of: message, route: route)
        // Use the earlier time, because the wall clock may have been wrong when the try began.
        return min(begun, now.wall) - message.earliestSendTime >= limit && clock.mayEnforceAgeLimit(limit, now)
    }

    func isWarningDue(_ message: borrowing Message, _ clock: ClockState, _ now: Now) -> Bool {
        guard let delayWarning, !message.isDelayWarningDone, message.reversePath != nil else { return false }
        return now.wall - message.earliestSendTime >= delayWarning && clock.mayEnforceAgeLimit(delayWarning, now)
    }
}
