internal import Primitives
internal import SMTP

struct Recipient: Sendable {
    enum State: Hashable, Sendable {
        /// The recipient's next try begins at this time.
        case waiting(until: Instant)
        /// The recipient is part of a job.
        case busy(JobKey)
        /// Due, but its destination is backed off (`Destinations`).
        case parked(ParkedKey)
        /// Due, and no upstream of its route can be used (`StalledMessages`).
        case stalled
        /// Held until an operator releases it.
        case held
        case finished(FinalStatus)

        var isFinished: Bool { if case .finished = self { true } else { false } }
    }

    enum FinalStatus: String, Hashable, Sendable { case delivered, failed, expired, cancelled }

    enum DelayCause: Sendable {
        case unexpected
        /// The cause is the recipient's address or mailbox.
        case recipient
        /// The mail waits for a configured rate or, as low-priority mail, for any limit.
        case rate, bulk
    }

    // Ordered to avoid padding: a queue can have a million of these.
    let address: Address
    var tries: UInt32 = 0
    var state: State
    /// The attempt that is in flight or never got an outcome; 0 for none.
    var openAttempt: UInt32 = 0
    var upstream = ""
    @BoxedOptional private var rareState: RareState? = nil

    init(_ address: Address, until due: Instant) {
        self.address = address
        state = .waiting(until: due)
    }

    var isFinished: Bool { state.isFinished }
}

extension Recipient {
    /// State that only deferred, redirected or kept recipients need.
    private struct RareState: Sendable {
        var lastReply = ""
        var accessRefused: Instant?
        var greylisting: Greylisting?
        var redirect = ""
        var released = WallTime(milliseconds: 0)
        var keptSince: WallTime?
        var lastDeferral: KeptMail.Deferral?
        var delay = DelayCause.unexpected
        var dueAgain = WallTime(milliseconds: 0)
        var failedUpstreams: [String] = []
    }

    /// For a delivered recipient that is kept, when its upstream accepted it.
    var keptSince: WallTime? {
        get { rareState?.keptSince }
        set { if newValue != keptSince { change { $0.keptSince = newValue } } }
    }

    /// For a kept recipient, the latest deferral that its upstream has reported.
    var lastDeferral: KeptMail.Deferral? {
        get { rareState?.lastDeferral }
        set { if newValue != lastDeferral { change { $0.lastDeferral = newValue } } }
    }

    /// Whether the recipient is kept, and its upstream has reported nothing about it.
    var isUnconfirmed: Bool { keptSince != nil && lastDeferral == nil }

    /// The upstreams that accepted the recipient and did not deliver it. They do not get it again.
    var failedUpstreams: [String] {
        get { rareState?.failedUpstreams ?? [] }
        set { change { $0.failedUpstreams = newValue } }
    }

    /// The last rejection, or the reason why the recipient was postponed.
    var lastReply: String {
        get { rareState?.lastReply ?? "" }
        set { if newValue != lastReply { change { ($0.lastReply, $0.delay) = (newValue, .unexpected) } } }
    }

    /// What `lastReply` says about Baton's health.
    var delay: DelayCause {
        get { rareState?.delay ?? .unexpected }
        set { if newValue != delay { change { $0.delay = newValue } } }
    }

    /// When the wait to leave began, for a message with this start.
    func dueSince(start: WallTime) -> WallTime { rareState.map { max(start, $0.released, $0.dueAgain) } ?? start }

    /// Begins the wait to leave anew, at the opening of a delivery window or at a resend.
    mutating func becomeDue(at time: WallTime) { change { $0.dueAgain = time } }

    /// When an upstream first denied relaying to this recipient, or blocked it.
    var accessRefused: Instant? {
        get { rareState?.accessRefused }
        set { if newValue != accessRefused { change { $0.accessRefused = newValue } } }
    }

    /// Set if the last rejection was greylisting.
    var greylisting: Greylisting? {
        get { rareState?.greylisting }
        set { if newValue != greylisting { change { $0.greylisting = newValue } } }
    }

    /// The upstream that an operator chose instead of the route, until the next outcome; empty if there is none.
    var redirect: String {
        get { rareState?.redirect ?? "" }
        set { if newValue != redirect { change { $0.redirect = newValue } } }
    }

    /// When an operator last released the recipient. Rules created before that time no longer hold the recipient.
    var released: WallTime {
        get { rareState?.released ?? WallTime(milliseconds: 0) }
        set { if newValue != released { change { $0.released = newValue } } }
    }

    private mutating func change(_ body: (inout RareState) -> Void) {
        var changed = rareState ?? RareState()
        body(&changed)
        rareState = changed
    }
}
