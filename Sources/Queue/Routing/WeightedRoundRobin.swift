internal import Primitives

/// Smooth weighted round robin among a route's upstreams, with separate state for each mailbox provider.
///
/// Each choice credits every candidate with its share, and debits one message from the candidate with the most credit.
/// As a result, shares hold over any run of choices, an upstream's turns are evenly spaced, and an upstream that was
/// unavailable for a while gets no catch-up burst. Credits are measured in messages and sum to zero.
struct WeightedRoundRobin: Sendable {
    struct Candidate {
        let upstream: UpstreamID
        /// The candidate's share of the mail, 0 to 1. The shares of all candidates sum to 1.
        var share: Double
    }

    private struct Key: Hashable, Comparable {
        let route: Int
        let provider: ProviderID

        static func < (a: Key, b: Key) -> Bool { (a.route, a.provider) < (b.route, b.provider) }
    }

    private struct CreditState: Sendable {
        var credits: [Double]
        var lastUsedAt: Instant
    }

    /// The limit on (route, provider) pairs with state. Beyond it the least recently used are evicted, which only
    /// affects the order of their next few turns.
    static let maximumCreditStates = 4096
    /// To reuse an idle connection, an upstream may get this many messages ahead of its share, and another as far behind.
    private static let idleConnectionCreditSlack = 2.0
    /// Credits that differ by less than this are equal, apart from rounding. The route's earlier upstream wins a tie.
    private static let tieTolerance = 1e-9

    private let upstreamCount: Int
    private var creditStates: [Key: CreditState] = [:]

    init(upstreamCount: Int) { self.upstreamCount = upstreamCount }

    var creditStateCount: Int { creditStates.count }

    /// Chooses one of the candidates, which must not be empty.
    ///
    /// - Parameter idle: The upstreams that have an idle connection, and so need no handshake.
    mutating func next(
        route: Int, provider: ProviderID, among candidates: [Candidate], idle: Router.UpstreamMask,
        random: inout SeededRandom, at now: Instant
    ) -> UpstreamID {
        if candidates.count == 1 { return candidates[0].upstream }
        let key = Key(route: route, provider: provider)
        let place = creditStates.index(forKey: key) ?? insert(key, candidates, &random, at: now)
        creditStates.values[place].lastUsedAt = now
        return WeightedRoundRobin.choose(candidates, idle: idle, &creditStates.values[place].credits)
    }

    private static func choose(_ candidates: [Candidate], idle: Router.UpstreamMask, _ credits: inout [Double])
        -> UpstreamID
    {
        var best = -1
        var bestIdle = -1
        for candidate in candidates {
            let index = candidate.upstream.number
            credits[index] += candidate.share
            if best < 0 || credits[index] > credits[best] + tieTolerance { best = index }
            if idle.has(upstream: candidate.upstream),
                bestIdle < 0 || credits[index] > credits[bestIdle] + tieTolerance
            {
                bestIdle = index
            }
        }
        if bestIdle >= 0, credits[bestIdle] > -idleConnectionCreditSlack, credits[best] < idleConnectionCreditSlack {
            best = bestIdle
        }
        credits[best] -= 1
        return UpstreamID(number: best)
    }

    /// Creates a pair's state, advanced by a random number of turns. Most providers get little mail, and the first message for each
    /// would otherwise always go to the upstream with the highest weight. The provider `other` gets much mail, so its state is not
    /// advanced.
    private mutating func insert(
        _ key: Key, _ candidates: [Candidate], _ random: inout SeededRandom, at now: Instant
    ) -> Dictionary<Key, CreditState>.Index {
        if creditStates.count >= WeightedRoundRobin.maximumCreditStates { evictOldestHalf() }
        var credits = Array(repeating: 0.0, count: upstreamCount)
        if key.provider != .other {
            for _ in 0..<Int(random.next() % UInt64(min(16 * candidates.count, 256))) {
                _ = WeightedRoundRobin.choose(candidates, idle: 0, &credits)
            }
        }
        creditStates[key] = CreditState(credits: credits, lastUsedAt: now)
        guard let place = creditStates.index(forKey: key) else { preconditionFailure("what was put in is there") }
        return place
    }

    private mutating func evictOldestHalf() {
        let oldest = creditStates.sorted { ($0.value.lastUsedAt, $0.key) < ($1.value.lastUsedAt, $1.key) }.prefix(
            creditStates.count / 2)
        for (key, _) in oldest { creditStates[key] = nil }
    }
}
