internal import Primitives

/// The timeouts for a client. They apply to a whole command or message, so trickling bytes does not extend them. Slow
/// but genuine clients get the times of RFC 5321 §4.5.3.2.
///
/// Only time spent waiting for the client counts, so a slow disk on the server cannot make the client time out.
struct ClientTimeoutTracker {
    /// The timeout for a command, counted from the previous reply (§4.5.3.2.7).
    static let commandTimeout = Duration.minutes(5)
    /// The timeout for each read of content (§4.5.3.2.5). A whole message may take this long plus `maximumTimePerByte` per byte.
    static let dataBlockTimeout = Duration.minutes(3)
    /// The longest average time per byte of content, which corresponds to a minimum rate of 500 bytes a second.
    static let maximumTimePerByte = Duration.milliseconds(2)
    /// How long after `maximumSessionAge` a transaction that began earlier may continue.
    static let transactionGracePeriod = Duration.hours(2)
    /// Replaces `commandTimeout` and `dataBlockTimeout` for an untrusted client when connection slots run short.
    static let overloadTimeout = Duration.seconds(10)

    private enum Phase { case command, content }

    private var phase = Phase.command
    /// The time spent waiting for the client in this phase.
    private var timeWaited = Duration.zero
    private var receivedBytes = 0
    /// When the current wait for the client began; nil if the session is not waiting.
    private(set) var waitStartedAt: Instant?

    /// Restarts the timeout after a complete command or message.
    mutating func beginCommand() { self = ClientTimeoutTracker() }

    mutating func beginContent() {
        self = ClientTimeoutTracker()
        phase = .content
    }

    /// Starts a wait, and returns its deadline.
    mutating func beginWait(from now: Instant) -> Instant {
        waitStartedAt = now
        return now
            + remainingTime(
                of: phase == .command ? ClientTimeoutTracker.commandTimeout : ClientTimeoutTracker.dataBlockTimeout)
    }

    mutating func recordBytes(_ count: Int, at now: Instant) {
        receivedBytes += count
        if let waitStartedAt { timeWaited += now - waitStartedAt }
        waitStartedAt = nil
    }

    /// Whether the client has exceeded the shorter timeout `overloadTimeout`.
    func exceedsOverloadTimeout(at now: Instant) -> Bool {
        guard let waitStartedAt else { return false }
        return now - waitStartedAt > remainingTime(of: ClientTimeoutTracker.overloadTimeout)
    }

    private func remainingTime(of timeout: Duration) -> Duration {
        guard phase == .content else { return max(.zero, timeout - timeWaited) }
        let earned = ClientTimeoutTracker.maximumTimePerByte * receivedBytes
        return min(timeout, max(.zero, timeout + earned - timeWaited))
    }
}

/// The delay before an error reply: none for the first few errors, then doubling. It costs the server only a timer, and
/// slows down clients that guess names or passwords.
enum Tarpit {
    private static let maximumUndelayedErrors = 3

    /// - Parameter errors: The number of errors since the last accepted message.
    static func delay(errors: Int, longest: Duration) -> Duration {
        guard errors > maximumUndelayedErrors else { return .zero }
        return min(longest, .seconds(Int64(1 << min(errors - maximumUndelayedErrors - 1, 16))))
    }
}
