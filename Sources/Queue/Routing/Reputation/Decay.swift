internal import Glibc
internal import Primitives

enum Decay {
    /// The fraction of a count that remains after `elapsed`. It is 1 if the clock went backwards.
    static func factor(_ elapsed: Duration, halfLife: Duration) -> Double {
        remainingFraction(Double(elapsed.nanoseconds) / Double(halfLife.nanoseconds))
    }

    /// A faster variant for the hot path, which avoids the 128-bit arithmetic of `Duration`. `halfLivesPerNanosecond` is the
    /// reciprocal of the half-life.
    static func factor(from: Instant, to: Instant, perNanosecond: Double) -> Double {
        remainingFraction(Double(to.nanoseconds &- from.nanoseconds) * perNanosecond)
    }

    private static func remainingFraction(_ halves: Double) -> Double {
        if halves <= 0 { return 1 }
        // For small exponents, three terms of the Taylor series are accurate to about 1e-7.
        let exponent = halves * 0.693_147_180_559_945_3
        if exponent < 0.01 { return 1 - exponent * (1 - exponent * 0.5) }
        return exp2(-halves)
    }

    /// The number of half-lives in which a count decays from `from` to `to`.
    static func halfLives(from: Double, to: Double) -> Double { log2(from / to) }

    /// `pow`, with a fast path for the default exponent of 2.
    static func power(_ base: Double, _ exponent: Double) -> Double {
        exponent == 2 ? base * base : pow(base, exponent)
    }
}
