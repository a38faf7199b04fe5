internal import Primitives

/// Decaying counts of delivery results, by outcome and by whether an SMTP reply or later feedback reported them.
struct Tally: Hashable, Sendable {
    enum Kind: Int, Sendable {
        /// A 250 reply. It is weak evidence if the upstream queues mail and reports the real outcome later.
        case accepted
        /// Feedback reported a delivery.
        case confirmed
        /// The SMTP reply was a refusal.
        case refused
        /// Feedback reported a refusal after a 250.
        case refusedByFeedback
    }

    private(set) var counts = SIMD4<Double>()

    init() {}

    init(_ counts: SIMD4<Double>) { self.counts = counts }

    subscript(_ kind: Kind) -> Double { counts[kind.rawValue] }

    var refused: Double { counts[2] + counts[3] }
    var sum: Double { counts.sum() }

    /// The weighted count of good results. `unconfirmedAcceptWeights`, 0 to 1, is the weight of an unconfirmed 250.
    func weightedSuccesses(acceptedWorth: Double) -> Double { counts[0] * acceptedWorth + counts[1] }

    mutating func add(_ kind: Kind) { counts[kind.rawValue] += 1 }

    static func += (one: inout Tally, another: Tally) { one.counts += another.counts }

    /// Clamps at zero, because rounding could make a count negative.
    static func -= (one: inout Tally, another: Tally) {
        one.counts = (one.counts - another.counts).clamped(
            lowerBound: SIMD4(repeating: 0), upperBound: SIMD4(repeating: .greatestFiniteMagnitude))
    }

    static func * (tally: Tally, factor: Double) -> Tally { Tally(tally.counts * factor) }
}

/// The decay of the short-term counts, which detect a block long before the long-term score reacts.
///
/// The counts halve every 25 s, so a busy (upstream, provider) pair is judged by its last minute. Below `floor` the counts decay
/// slowly, so that a pair with little mail is still judged by about ten results. Each node that has results for the pair uses an
/// equal part of `floor`.
enum ShortTermDecay {
    static let halfLivesPerNanosecond = 1 / 25e9
    /// The decay rate below the floor: a half-life of ten minutes.
    static let slowHalfLivesPerNanosecond = 1 / 600e9
    static let slowDecayThreshold = 10.0

    /// The factor by which counts that sum to `sum` decay between two times.
    static func decayFactor(sum: Double, from: Instant, to: Instant, floor: Double) -> Double {
        if sum <= floor { return Decay.factor(from: from, to: to, perNanosecond: slowHalfLivesPerNanosecond) }
        let fast = Decay.factor(from: from, to: to, perNanosecond: halfLivesPerNanosecond)
        if sum * fast >= floor { return fast }
        let untilFloor = Int64(Decay.halfLives(from: sum, to: floor) / halfLivesPerNanosecond)
        let floorAt = Instant(nanoseconds: from.nanoseconds &+ untilFloor)
        return floor / sum * Decay.factor(from: floorAt, to: to, perNanosecond: slowHalfLivesPerNanosecond)
    }
}
