internal import Glibc
internal import Primitives

/// The pace of some mail at one upstream. Its only variable is the gap between attempts: a deferral widens it, and a delivery narrows
/// it (`ops/docs/reference/delivery.md`, 'Pacing').
struct Gate: Sendable {
    private static let firstGap = Duration.milliseconds(50)
    private static let longestGap = Duration.minutes(1)
    /// Below this, the gate is open.
    private static let shortestGap = Duration.milliseconds(1)
    /// With these two factors, a server at its limit refuses about one attempt in twenty.
    private static let growth = 1.5
    private static let shrinkage = 0.98
    /// Before any delivery, a coarse search finds the pace as soon, and spares a server that accepts nothing.
    private static let searchGrowth = 3.0
    /// While mail is delivered, the gap also halves in this time, or a slow pace would take hours to recover.
    private static let halfLife = Duration.seconds(8)
    /// The longest wait after an attempt that the server has not refused for its pace.
    private static let longestGapAfterAnswer = Duration.seconds(2)
    /// How long a delivery permits early retries.
    private static let earlyRetryPeriod = Duration.minutes(2)
    /// A server that delivers nothing for this long has stopped, and not merely slowed down.
    private static let longestPause = Duration.seconds(10)
    static let retention = Duration.minutes(20)
    private static let greylistingSignsToBelieve = 4

    /// Zero once the gate is open.
    private(set) var gap = Gate.firstGap
    private(set) var wording: GateWording
    private var usedAt: Instant
    private var refusedAt: Instant
    private var answeredAt: Instant
    private var deliveredAt: Instant?
    let closedAt: Instant
    /// The first tries that were refused right after a delivery, since one was last delivered.
    private var greylistingSigns = 0

    init(_ wording: GateWording, deliveredAt: Instant?, at now: Instant) {
        self.wording = wording
        self.deliveredAt = deliveredAt
        usedAt = now
        refusedAt = now
        answeredAt = now
        closedAt = now
    }

    var isOpen: Bool { gap == .zero }
    var nextTurn: Instant { usedAt + gap }
    var expiry: Instant { refusedAt + Self.retention }

    /// Whether due mail must wait for a turn. Greylisted mail must not, because its clock starts only with a first try.
    var holdsMail: Bool { !isOpen && wording.asksToWait && greylistingSigns < Self.greylistingSignsToBelieve }

    func hasStopped(at now: Instant) -> Bool { now - max(closedAt, deliveredAt ?? closedAt) >= Self.longestPause }

    /// Whether spare turns go to deferred mail. A burst may be refused whole, so a server that has named a limit is tested briefly.
    func retriesEarly(at now: Instant) -> Bool {
        deliveredAt.map { now - $0 <= Self.earlyRetryPeriod } == true || wording.namesRate && !hasStopped(at: now)
    }

    mutating func recordAttempt(at now: Instant) { usedAt = now }

    mutating func recordRefusal(_ refusal: GateRefusal, at now: Instant) {
        wording.add(refusal.kind)
        // An attempt that did not keep the gap says nothing about it.
        guard refusal.began >= refusedAt + gap else { return }
        if refusal.isFirstTry, deliveredAt.map({ $0 > refusedAt }) == true { greylistingSigns += 1 }
        let isSearching = deliveredAt == nil && (retriesEarly(at: now) || wording.namesOutage)
        gap = min(gap * (isSearching ? Self.searchGrowth : Self.growth), Self.longestGap)
        outlast(refusal, at: now)
        usedAt = now
        refusedAt = now
    }

    /// An unreachable destination may take long to fail. A shorter gap would let its attempts occupy all connections.
    mutating func outlast(_ refusal: GateRefusal, at now: Instant) {
        guard wording.namesOutage, deliveredAt.map({ $0 < refusal.began }) ?? true else { return }
        gap = min(max(gap, now - refusal.began), Self.longestGap)
    }

    mutating func recordDelivery(isFirstTry: Bool, at now: Instant) {
        if isFirstTry { greylistingSigns = 0 }
        deliveredAt = now
        recordAnswer(at: now)
    }

    /// Records an attempt that the server has not refused for its pace, whatever it said about the recipient or the content.
    mutating func recordAnswer(at now: Instant) {
        let quiet = min(now - max(answeredAt, refusedAt), Self.halfLife)
        gap = min(gap * Self.shrinkage * exp2(-(quiet / Self.halfLife)), Self.longestGapAfterAnswer)
        answeredAt = now
        if gap < Self.shortestGap { open() }
    }

    /// Makes the next turn come now, and keeps the gap.
    mutating func skipWait(at now: Instant) { usedAt = min(usedAt, now + (.zero - gap)) }

    mutating func open() { gap = .zero }
}

/// What the latest refusals have said. A few stray replies do not change it.
struct GateWording: Sendable {
    private static let memory = 3

    /// Positive while the replies that give a reason outnumber the others.
    private var balance = 0
    private var lastReason = GateRefusal.Kind.unexplained

    var asksToWait: Bool { balance > 0 }
    var namesRate: Bool { asksToWait && lastReason == .throttling }
    var namesOutage: Bool { asksToWait && lastReason == .unavailable }

    mutating func add(_ kind: GateRefusal.Kind) {
        balance = kind == .unexplained ? max(balance - 1, -Self.memory) : min(balance + 1, Self.memory)
        if kind != .unexplained { lastReason = kind }
    }
}
