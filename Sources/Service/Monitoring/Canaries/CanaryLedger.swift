internal import Configuration
internal import Primitives
internal import Relay

/// The cluster's recent canaries, and which are due. Every node derives it from the same records, without I/O.
struct CanaryLedger: Sendable {
    /// How many canaries are kept for each upstream, seed and kind of occasion.
    static let slotCount = 8
    /// The least time between rounds, however often the settings change.
    private static let pauseAfterChange = Duration.seconds(10)
    private static let refusalsBeforePause = 3

    let now: WallTime
    /// Newest first.
    let results: [CanaryResult]
    private let resultsByPair: [[String]: [CanaryResult]]

    init(_ sent: [SentCanary], _ findings: [CanaryFinding], at now: WallTime) {
        let findings = Dictionary(grouping: findings, by: \.recordName)
        func finding(_ canary: SentCanary, _ source: CanaryFinding.Source) -> CanaryFinding? {
            findings[CanaryFinding.recordName(of: canary, by: source)]?.first { $0.id == canary.id }
        }
        self.now = now
        // A canary from a clock that was ahead would stay the newest, and delay the next round.
        results = sent.filter { $0.time <= now || $0.time.agrees(with: now) }
            .sorted { ($0.createdAt, $0.id) > ($1.createdAt, $1.id) }
            .map { CanaryResult(sent: $0, mailbox: finding($0, .mailbox), report: finding($0, .report), now: now) }
        resultsByPair = Dictionary(grouping: results) { [$0.sent.upstream, $0.sent.seed] }
    }

    /// The results with the configured sender, newest first, without those that are pending.
    func history(of upstream: String, at seed: Configuration.Seed) -> [CanaryResult] {
        resultsByPair[[upstream, seed.digest], default: []].filter {
            $0.sent.occasion != .customTest && $0.outcome != .pending
        }
    }

    var lastScheduled: SentCanary? { results.first(where: \.sent.isScheduled)?.sent }

    /// A regular round waits for the results of the last one, whose slots it would otherwise take too early.
    func isRoundDue(every interval: Duration, hasChanged: Bool) -> Bool {
        guard let last = lastScheduled else { return true }
        if hasChanged { return now - last.time >= min(interval, Self.pauseAfterChange) }
        return now - last.time >= interval
            && !results.contains { $0.sent.occasion == last.occasion && $0.outcome == .pending }
    }

    /// Whether a regular round leaves out this pair. Providers suspend an account for many bounces or refused logins.
    func isPaused(_ upstream: String, at seed: Configuration.Seed) -> Bool {
        let refusals = history(of: upstream, at: seed).prefix {
            $0.hasBounced || $0.sent.attempt?.state == .loginRefused
        }
        return refusals.count >= Self.refusalsBeforePause && now - refusals[0].sent.time < .days(1)
    }

    /// The record for a new canary: an unused one, or else that of the oldest.
    func freeSlot(of upstream: String, at seed: Configuration.Seed, for occasion: SentCanary.Occasion) -> String {
        let kind = occasion == .test ? "test" : occasion == .customTest ? "custom" : "round"
        let slots = (0..<Self.slotCount).map { "\(upstream)/\(seed.digest)/\(kind)\($0)" }
        let used = resultsByPair[[upstream, seed.digest], default: []].map(\.sent.recordName).filter(slots.contains)
        return slots.first { !used.contains($0) } ?? used[used.count - 1]
    }
}
