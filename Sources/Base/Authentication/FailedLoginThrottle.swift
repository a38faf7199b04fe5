package import Primitives

/// Slows down password guessing. Each failed login from an IP address gets a longer delay, and too many guesses cause a
/// ban.
///
/// A client that keeps retrying one outdated password is delayed, but not banned. With SCRAM the server cannot tell whether a
/// password is repeated, so all failures for a user name count as one guess, and too many lock only that name at that address.
package struct FailedLoginThrottle: Sendable {
    /// This many different guesses within `window` cause a ban.
    package static let maximumGuesses = 10
    package static let window = Duration.minutes(10)
    private static let firstDelay = Duration.milliseconds(250)
    private static let maximumDelay = Duration.seconds(8)
    /// The limit on tracked addresses. Against more addresses, per-address delays are useless, so all records are then cleared.
    static let maximumAddresses = 10_000

    private struct Record: Sendable {
        var windowStart: Instant
        var failureCount = 0
        /// How often each guess was made.
        var countsByGuess: [Int: Int] = [:]
    }

    private var recordsByAddress: [String: Record] = [:]

    package init() {}

    var addressCount: Int { recordsByAddress.count }

    /// Whether this guess was made `maximumGuesses` times in the address's current window.
    package func hasReachedGuessLimit(_ guess: Int, from address: String, at now: Instant) -> Bool {
        guard let record = recordsByAddress[address], now - record.windowStart < FailedLoginThrottle.window else {
            return false
        }
        return record.countsByGuess[guess, default: 0] >= FailedLoginThrottle.maximumGuesses
    }

    /// Records a failed login.
    ///
    /// - Parameter guess: A hash of the user name and password, to recognise a repeated attempt.
    /// - Returns: How long to delay the reply, and whether the address is now banned.
    package mutating func recordFailure(from address: String, guess: Int, at now: Instant) -> (
        delay: Duration, isBanned: Bool
    ) {
        if recordsByAddress[address] == nil, recordsByAddress.count >= FailedLoginThrottle.maximumAddresses {
            recordsByAddress = recordsByAddress.filter { now - $0.value.windowStart < FailedLoginThrottle.window }
            if recordsByAddress.count >= FailedLoginThrottle.maximumAddresses { recordsByAddress = [:] }
        }
        var record = recordsByAddress[address] ?? Record(windowStart: now)
        if now - record.windowStart >= FailedLoginThrottle.window { record = Record(windowStart: now) }
        record.failureCount += 1
        record.countsByGuess[guess, default: 0] += 1
        let isBanned = record.countsByGuess.count >= FailedLoginThrottle.maximumGuesses
        recordsByAddress[address] = isBanned ? nil : record
        let delay = FailedLoginThrottle.firstDelay * (1 << min(record.failureCount - 1, 10))
        return (min(delay, FailedLoginThrottle.maximumDelay), isBanned)
    }
}
