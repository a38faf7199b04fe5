package import Primitives

/// Exponential moving averages of an upstream's connection times and failures, as seen from this node.
///
/// Each sample has a fixed weight, so an average reflects about the last ten samples, however far apart they are.
package struct UpstreamAverages: Hashable, Sendable {
    /// The weight of a new sample.
    private static let sampleWeight = 0.125
    /// The failure rate also decays with time, so that a rarely used upstream is not judged by old failures.
    private static let failuresHalfLife = Duration.minutes(1)
    /// A failure rate up to this does not reduce the weight. A single outage raises the rate only to an eighth.
    private static let toleratedFailureRate = 0.25

    /// The time for the TCP and TLS handshakes; nil before the first connection.
    package private(set) var connectDuration: Duration?
    /// The time from the handshake until the reply to EHLO.
    package private(set) var greetingDuration: Duration?
    private var lastFailureRate = 0.0
    private var failureRateUpdatedAt = Instant(nanoseconds: 0)

    /// The fraction of recent connections that failed, 0 to 1. Probes during an outage are not counted.
    package func failureRate(at now: Instant) -> Double {
        lastFailureRate * Decay.factor(now - failureRateUpdatedAt, halfLife: UpstreamAverages.failuresHalfLife)
    }

    /// The health factor of the upstream's weight: 1, or the success rate if more than a quarter of the connections fail.
    package func healthFactor(at now: Instant) -> Double {
        guard lastFailureRate > UpstreamAverages.toleratedFailureRate else { return 1 }
        let rate = failureRate(at: now)
        return rate > UpstreamAverages.toleratedFailureRate ? 1 - rate : 1
    }

    mutating func recordConnectionSuccess(connect: Duration?, greeting: Duration?, at now: Instant) {
        if let connect { self.connectDuration = UpstreamAverages.average(self.connectDuration, connect) }
        if let greeting { self.greetingDuration = UpstreamAverages.average(self.greetingDuration, greeting) }
        recordConnection(failed: 0, at: now)
    }

    mutating func recordConnectionFailure(at now: Instant) { recordConnection(failed: 1, at: now) }

    private mutating func recordConnection(failed: Double, at now: Instant) {
        let rate = failureRate(at: now)
        lastFailureRate = rate + (failed - rate) * UpstreamAverages.sampleWeight
        failureRateUpdatedAt = now
    }

    private static func average(_ old: Duration?, _ new: Duration) -> Duration {
        guard let old else { return new }
        return old + (new - old) * sampleWeight
    }
}
