internal import Primitives
internal import Routing

/// Who was refused where of late.
///
/// A refusal may speak of one sender alone. What Baton learns from it (to go slower, to ask a domain less, to wait for a
/// provider's block to end) therefore holds up only those senders who were refused there themselves.
struct RecentRefusals: Sendable {
    enum Place: Hashable, Sendable {
        /// By this upstream, whoever the recipients are.
        case upstream(Int)
        /// At a mailbox provider.
        case provider(ProviderID)
        /// At a recipient domain of the long tail, by its `destinationKey`.
        case domain(UInt64)

        var number: UInt64 {
            switch self {
            case .upstream(let lane): UInt64(lane) | 1 << 62
            case .provider(let provider): UInt64(provider.number) | 1 << 63
            case .domain(let key): key
            }
        }
    }

    /// Longer than the longest wait for a probe of a domain (`Destinations`), so that who is tried alone is remembered.
    private static let memory = Duration.minutes(20)
    /// Beyond it the oldest are forgotten, and are tried once more: some 6 MB.
    private static let limit = 100_000
    /// One that is refused all the time is noted again so often.
    private static let renewal = Duration.minutes(1)

    private var refused: [UInt64: Instant] = [:]
    private var order = Deque<(key: UInt64, at: Instant)>()

    var isEmpty: Bool { refused.isEmpty }

    mutating func add(_ subject: UInt64, at place: Place, _ now: Instant) {
        let key = RecentRefusals.key(subject, place)
        if let last = refused[key], now - last < RecentRefusals.renewal { return }
        refused[key] = now
        order.append((key, now))
        while let first = order.first, order.count > RecentRefusals.limit || now - first.at > RecentRefusals.memory {
            _ = order.popFirst()
            if refused[first.key] == first.at { refused[first.key] = nil }
        }
    }

    func contains(_ subject: UInt64, at place: Place, _ now: Instant) -> Bool {
        refused[RecentRefusals.key(subject, place)].map { now - $0 <= RecentRefusals.memory } ?? false
    }

    private static func key(_ subject: UInt64, _ place: Place) -> UInt64 {
        (subject ^ place.number &* 0x9e37_79b9_7f4a_7c15) &* 1_099_511_628_211
    }
}
