internal import Journal
internal import Primitives
internal import SMTP

struct Recipient: Sendable {
    enum State: Hashable, Sendable {
        /// The recipient's next try begins at this time.
        case waiting(until: Instant)
        /// The recipient is part of a job.
        case busy(JobKey)
        /// Due, and no upstream of its route can be used (`StalledMessages`).
        case stalled
        /// Held until an operator has ended all its `holds`.
        case held
        case finished(FinalStatus)

        var isFinished: Bool { if case .finished = self { true } else { false } }

        var isWaiting: Bool { if case .waiting = self { true } else { false } }
    }

    enum FinalStatus: String, Hashable, Sendable { case delivered, failed, expired, cancelled }

    enum DelayCause: Sendable {
        case unexpected
        /// The reply was read from the journal, and not classified yet.
        case unjudged
        /// The cause is the recipient's address or mailbox, or the reply says that it is greylisting.
        case recipient, greylisting
        /// The reply only has the codes of greylisting.
        case possibleGreylisting
        /// The mail waits for a configured rate or, as low-priority mail, for any limit.
        case rateLimit, lowPriority
    }

    // Ordered to avoid padding: a queue can have a million of these.
    let address: Address
    var tries: UInt32 = 0
    var state: State
    /// The attempt that is in flight or never got an outcome; 0 for none.
    var openAttemptNumber: UInt32 = 0
    var upstream = ""
    @BoxedOptional private var rareState: RareState? = nil

    init(_ address: Address, until due: Instant) {
        self.address = address
        state = .waiting(until: due)
    }

    /// `tries` includes the current try of a busy recipient.
    var hasEarlierTry: Bool { if case .busy = state { tries > 1 } else { tries > 0 } }
    var isFinished: Bool { state.isFinished }
}

extension Recipient {
    /// State that only deferred, redirected or kept recipients need.
    fileprivate struct RareState: Sendable {
        var lastReply = ""
        var accessRefusedSince: Instant?
        var greylisting: GreylistedSource?
        @BoxedOptional var pendingRejection: PendingRejection? = nil
        var redirectUpstream = ""
        var holds = RecipientHolds()
        var keptSince: WallTime?
        var lastDeferral: KeptMail.DeferralReason?
        var delayCause = DelayCause.unexpected
        var becameDueAgainAt = WallTime(milliseconds: 0)
        var firstDeferredAt = Instant(nanoseconds: 0)
        var failedUpstreams: [String] = []
    }

    /// For a delivered recipient that is kept, when its upstream accepted it.
    var keptSince: WallTime? {
        get { rareState?.keptSince }
        set { if newValue != keptSince { updateRareState { $0.keptSince = newValue } } }
    }

    /// For a kept recipient, the latest deferral that its upstream has reported.
    var lastDeferral: KeptMail.DeferralReason? {
        get { rareState?.lastDeferral }
        set { if newValue != lastDeferral { updateRareState { $0.lastDeferral = newValue } } }
    }

    /// Whether the recipient is kept, and its upstream has reported nothing about it.
    var isUnconfirmed: Bool { keptSince != nil && lastDeferral == nil }

    /// The upstreams that accepted the recipient and did not deliver it. They do not get it again.
    var failedUpstreams: [String] {
        get { rareState?.failedUpstreams ?? [] }
        set { updateRareState { $0.failedUpstreams = newValue } }
    }

    /// The last rejection, or the reason why the recipient was postponed.
    var lastReply: String {
        get { rareState?.lastReply ?? "" }
        set { if newValue != lastReply { updateRareState { ($0.lastReply, $0.delayCause) = (newValue, .unexpected) } } }
    }

    /// What `lastReply` says about Baton's health.
    var delayCause: DelayCause {
        get { rareState?.delayCause ?? .unexpected }
        set { if newValue != delayCause { updateRareState { $0.delayCause = newValue } } }
    }

    /// When the wait to leave began, for a message with this start.
    func dueSince(start: WallTime) -> WallTime {
        rareState.map { max(start, $0.becameDueAgainAt) } ?? start
    }

    /// Begins the wait to leave anew, at the opening of a delivery window, a release or a resend.
    mutating func becomeDue(at time: WallTime) { updateRareState { $0.becameDueAgainAt = time } }

    /// When its first try was deferred; 0 if this process has not seen that.
    var firstDeferredAt: Instant { rareState?.firstDeferredAt ?? Instant(nanoseconds: 0) }

    mutating func recordFirstDeferral(at time: Instant) {
        if firstDeferredAt.nanoseconds == 0 { updateRareState { $0.firstDeferredAt = time } }
    }

    /// When an upstream first denied relaying to this recipient, blocked it, or rejected this report to it.
    var accessRefusedSince: Instant? {
        get { rareState?.accessRefusedSince }
        set { if newValue != accessRefusedSince { updateRareState { $0.accessRefusedSince = newValue } } }
    }

    /// Set if the last rejection was greylisting.
    var greylisting: GreylistedSource? {
        get { rareState?.greylisting }
        set { if newValue != greylisting { updateRareState { $0.greylisting = newValue } } }
    }

    var pendingRejection: PendingRejection? {
        get { rareState?.pendingRejection }
        set { if newValue != pendingRejection { updateRareState { $0.pendingRejection = newValue } } }
    }

    /// Whether the recipient is still queued after a permanent rejection.
    var hasUnbelievedRejection: Bool { accessRefusedSince != nil || pendingRejection != nil }

    /// Whether the recipient waits for a retry after a permanent rejection.
    var isDeferredAfterRejection: Bool {
        switch state {
        case .waiting, .stalled: pendingRejection != nil || lastReply.hasPrefix(bytes: "5")
        case .busy, .held, .finished: false
        }
    }

    /// A pending rejection counts, because later tries may have reached another upstream, or none.
    func wasLastAtOrRejected(by name: String) -> Bool {
        upstream == name
            || !isFinished && !name.isEmpty
                && pendingRejection.map { $0.stormUpstream == name || $0.onlyUpstream == name } == true
    }

    /// The upstream that an operator chose instead of the route, until the next outcome; empty if there is none.
    var redirectUpstream: String {
        get { rareState?.redirectUpstream ?? "" }
        set { if newValue != redirectUpstream { updateRareState { $0.redirectUpstream = newValue } } }
    }

    /// An unfinished recipient that has a hold is in the state `held`.
    var holds: RecipientHolds {
        get { rareState?.holds ?? RecipientHolds() }
        set { if newValue != holds { updateRareState { $0.holds = newValue } } }
    }

    /// Holds in the form in which many recipients can share their memory.
    struct ShareableHolds: Sendable {
        fileprivate let box: BoxedOptional<RareState>

        init(_ holds: RecipientHolds) {
            var state = RareState()
            state.holds = holds
            box = BoxedOptional(wrappedValue: state)
        }
    }

    mutating func setHolds(_ shared: ShareableHolds) {
        if rareState == nil { _rareState = shared.box } else { holds = shared.box.wrappedValue?.holds ?? holds }
    }

    private mutating func updateRareState(_ body: (inout RareState) -> Void) {
        var changed = rareState ?? RareState()
        body(&changed)
        rareState = changed
    }
}
