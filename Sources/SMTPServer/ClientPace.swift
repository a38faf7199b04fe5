internal import Primitives

/// How long a session waits for its client: for a command or a message as a whole, so that one who sends a byte now and then
/// gains nothing by it. Honest slow clients have what RFC 5321 §4.5.3.2 gives them.
///
/// Only time in which the client was waited for counts: a slow disk is not held against it.
struct ClientPace {
    /// For the next command, from its predecessor's reply on (§4.5.3.2.7).
    static let command = Duration.minutes(5)
    /// For the next piece of content (§4.5.3.2.5), and for all of it beyond what `slowest` allows.
    static let block = Duration.minutes(3)
    /// Bytes of content in a second.
    static let slowest = 500.0
    /// A transaction begins before `maximumSessionAge`, and ends so long after it at the latest.
    static let transaction = Duration.hours(2)
    /// What an untrusted client gets instead of five and three minutes when places run out.
    static let whenCrowded = Duration.seconds(10)

    private enum Phase { case command, content }

    private var phase = Phase.command
    /// For the client, since the phase began.
    private var waited = Duration.zero
    private var bytes = 0
    /// Since when it is waited for; nil while it is not.
    private(set) var waitsSince: Instant?

    /// A command was read whole, or a message.
    mutating func commandBegins() { self = ClientPace() }

    mutating func contentBegins() {
        self = ClientPace()
        phase = .content
    }

    /// Until when to wait now.
    mutating func wait(from now: Instant) -> Instant {
        waitsSince = now
        return now + rest(of: phase == .command ? ClientPace.command : ClientPace.block)
    }

    mutating func came(_ count: Int, at now: Instant) {
        bytes += count
        if let waitsSince { waited += now - waitsSince }
        waitsSince = nil
    }

    /// Whether it has used up what is left to an untrusted client when places run out.
    func isTooSlowForCrowd(at now: Instant) -> Bool {
        guard let waitsSince else { return false }
        return now - waitsSince > rest(of: ClientPace.whenCrowded)
    }

    private func rest(of timeout: Duration) -> Duration {
        guard phase == .content else { return max(.zero, timeout - waited) }
        let earned = Duration.nanoseconds(Int64(Double(bytes) / ClientPace.slowest * 1e9))
        return min(timeout, max(.zero, timeout + earned - waited))
    }
}

/// How long the reply to an error waits: nothing for slips, then twice as long each time. Costs us a timer, and whoever tries
/// names or passwords its time.
enum Tarpit {
    private static let slips = 3

    /// - Parameter errors: Since the last accepted message.
    static func delay(errors: Int, longest: Duration) -> Duration {
        guard errors > slips else { return .zero }
        return min(longest, .seconds(Int64(1 << min(errors - slips - 1, 16))))
    }
}
