internal import Primitives

/// How many requests may be in flight to one endpoint (`events.md`, 'The window').
///
/// The window doubles while events wait and the endpoint responds as fast as it does at the smallest size. An endpoint that
/// slows down is only queueing the additional requests, at the expense of its other clients.
struct WebhookWindow: Sendable {
    /// Identifies the sample that a request belongs to.
    struct Ticket: Sendable {
        fileprivate let sample: Int
        fileprivate let position: Int
    }

    /// Twice `size` consecutive requests. Only the second half is timed, because the first opens connections.
    private struct Sample {
        let number: Int
        var startedCount = 0
        var finishedCount = 0
        var refusedCount = 0
        var durations: [Duration] = []
    }

    static let initialSize = 8
    private static let toleratedSlowdown = 1.5
    /// A shorter slowdown may be this node's own, as from the handshakes of the new connections.
    private static let slowdownPeriod = Duration.seconds(1)
    /// If an endpoint that is slower than this queued twice as many requests, some might time out.
    private static let slowestGrowingDuration = Duration.seconds(3)
    private static let growthDelays = Duration.seconds(10)...Duration.minutes(5)
    /// Without a sample for this long, the size says nothing about the endpoint any more.
    private static let sampleLifetime = Duration.seconds(30)

    private let sizes: ClosedRange<Int>
    private(set) var size: Int
    private var sample = Sample(number: 0)
    private var lastSampleAt = Instant(nanoseconds: 0)
    /// The lower quartile of the durations at the smallest size.
    private var baseline = Duration.zero
    private var slowSince: Instant?
    /// The latest consecutive responses that were both slower than the baseline and too slow for growth.
    private var lateCount = 0
    private var growthDelay = Duration.zero
    private var nextGrowthAt = Instant(nanoseconds: 0)

    init(maximum: Int) {
        size = min(max(1, maximum), Self.initialSize)
        sizes = size...max(1, maximum)
    }

    var hasGrown: Bool { size > sizes.lowerBound }

    mutating func recordStart() -> Ticket {
        sample.startedCount += 1
        return Ticket(sample: sample.number, position: sample.startedCount)
    }

    mutating func recordResponse(to ticket: Ticket, isRefusal: Bool, took duration: Duration, at now: Instant) {
        let isLate = hasGrown && duration > max(baseline * Self.toleratedSlowdown, Self.slowestGrowingDuration)
        lateCount = isLate ? lateCount + 1 : 0
        // An endpoint that has become this slow would take minutes for the sample.
        if lateCount >= Self.initialSize {
            shrink(at: now)
            return resize(to: sizes.lowerBound)
        }
        guard ticket.sample == sample.number, ticket.position <= 2 * size else { return }
        sample.finishedCount += 1
        if isRefusal { sample.refusedCount += 1 }
        if ticket.position > size { sample.durations.append(duration) }
        // A few refusals concern their events. Many may mean that the endpoint has run out of something.
        if sample.refusedCount * 10 > 2 * size { return shrink(at: now) }
        guard sample.finishedCount == 2 * size else { return }
        let median = sample.durations.sorted()[size / 2]
        // A queue at the endpoint delays nearly all requests, whereas a busy node delays only some.
        let lowerQuartile = sample.durations.sorted()[size / 4]
        lastSampleAt = now
        if !hasGrown { baseline = lowerQuartile }
        slowSince = lowerQuartile > baseline * Self.toleratedSlowdown ? slowSince ?? now : nil
        if let slowSince { return now - slowSince >= Self.slowdownPeriod ? shrink(at: now) : resize(to: size) }
        resize(to: now >= nextGrowthAt && median <= Self.slowestGrowingDuration ? 2 * size : size)
    }

    /// Call it when a slot has stayed free, since only a full window shows what the endpoint can take.
    mutating func recordSpareSlot(at now: Instant) {
        resize(to: now - lastSampleAt > Self.sampleLifetime ? sizes.lowerBound : size)
    }

    /// Halves the window, and delays its growth: twice as long as before, if the previous attempt to grow failed too.
    mutating func shrink(at now: Instant) {
        let (shortest, longest) = (Self.growthDelays.lowerBound, Self.growthDelays.upperBound)
        if now - nextGrowthAt > longest { growthDelay = .zero }
        if hasGrown { growthDelay = min(max(growthDelay * 2, shortest), longest) }
        nextGrowthAt = max(nextGrowthAt, now + (hasGrown ? growthDelay : shortest))
        slowSince = nil
        resize(to: size / 2)
    }

    private mutating func resize(to wanted: Int) {
        size = min(max(wanted, sizes.lowerBound), sizes.upperBound)
        sample = Sample(number: sample.number + 1)
    }
}
