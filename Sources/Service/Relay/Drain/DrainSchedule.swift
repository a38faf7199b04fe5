internal import EventLoop
internal import Primitives
internal import SMTPServer

/// The timetable of one drain (`protocol.md`, 'Drain and stop'). With the default timeout of 25 s, busy clients are undisturbed for
/// the first 10 s and must finish by 20 s. The last 5 s are for handing over the journals.
struct DrainSchedule {
    /// How long a node without clients waits for a slow balancer.
    private static let balancerWaitWhenIdle = Duration.seconds(3)

    let startedAt: Instant
    var deadline: Instant
    /// When the load balancers noticed the drain. The drain waits only for connections that were open by then.
    private(set) var balancerNoticedAt: Instant?

    init(at now: Instant, timeout: Duration) {
        startedAt = now
        deadline = now + timeout
    }

    /// When the handover begins at the latest.
    var clientDeadline: Instant { startedAt + (deadline - startedAt - min((deadline - startedAt) / 5, .seconds(30))) }

    /// Returns a new schedule that ends `timeout` from now, unless this one ends sooner.
    func shortened(to timeout: Duration, at now: Instant) -> DrainSchedule {
        guard now + timeout < deadline else { return self }
        var schedule = DrainSchedule(at: now, timeout: timeout)
        schedule.balancerNoticedAt = balancerNoticedAt
        return schedule
    }

    /// - Parameters:
    ///   - isInRotation: Whether a balancer may still send clients here.
    ///   - lastUse: When a client last sent a message or a request.
    mutating func advanceStage(at now: Instant, isInRotation: Bool, lastUse: Instant?) -> DrainStage {
        guard now < clientDeadline else { return .closed }
        if balancerNoticedAt == nil {
            let isIdle = lastUse.map { now - $0 >= ClientIdleDetector.maximumIdleThreshold } ?? true
            if isInRotation, !isIdle || now - startedAt < DrainSchedule.balancerWaitWhenIdle {
                return .reportingNotReady
            }
            balancerNoticedAt = now
        }
        let (time, left) = (clientDeadline - startedAt, clientDeadline - now)
        if left <= min(time / 10, .seconds(2)) { return .endingAfterMessages }
        return left <= time / 2 ? .endingAtNoopOrReset : .noticedByBalancers
    }
}
