package import Primitives

/// The share of recent results that were failures. Results lose half their weight in each half-life.
package struct FailureRate: Hashable, Sendable {
    private let halfLivesPerNanosecond: Double
    private var failures = 0.0
    private var decayedResultCount = 0.0
    private var updated = Instant(nanoseconds: 0)

    package init(halfLife: Duration) { halfLivesPerNanosecond = 1 / Double(halfLife.nanoseconds) }

    /// From 0 to 1. It changes only with a new result.
    package var share: Double { decayedResultCount > 0 ? failures / decayedResultCount : 0 }

    /// The number of failures, decayed to `now`.
    package func failures(at now: Instant) -> Double {
        failures * Decay.factor(from: updated, to: now, perNanosecond: halfLivesPerNanosecond)
    }

    package mutating func add(isFailure: Bool, at now: Instant) {
        let left = Decay.factor(from: updated, to: now, perNanosecond: halfLivesPerNanosecond)
        failures = failures * left + (isFailure ? 1 : 0)
        decayedResultCount = decayedResultCount * left + 1
        updated = now
    }

    /// Turns an earlier success into a failure.
    mutating func convertSuccessToFailure(at now: Instant) {
        add(isFailure: true, at: now)
        decayedResultCount = max(failures, decayedResultCount - 1)
    }
}
