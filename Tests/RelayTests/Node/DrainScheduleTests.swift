import EventLoop
import Primitives
import SMTPServer
import TestSupport
import Testing

@testable import HTTP
@testable import Relay

private func time(_ seconds: Double) -> Instant { Instant(nanoseconds: 1_000_000_000_000) + .seconds(seconds) }

@Suite("The timetable of a drain", .timeLimited)
struct DrainScheduleTests {
    @Test(
        "busy clients are left alone first, and a fifth of the timeout remains for the handover",
        arguments: [
            (0.0, DrainStage.noticedByBalancers), (9.9, .noticedByBalancers), (10, .endingAtNoopOrReset),
            (17.9, .endingAtNoopOrReset),
            (18, .endingAfterMessages), (20, .closed),
        ])
    func stages(_ seconds: Double, _ expected: DrainStage) {
        var schedule = DrainSchedule(at: time(0), timeout: .seconds(25))
        #expect(schedule.advanceStage(at: time(seconds), isInRotation: false, lastUse: time(seconds)) == expected)
    }

    @Test("a slow balancer is awaited while clients come, and for 3 s if none does")
    func slowBalancer() {
        var (busy, idle) = (
            DrainSchedule(at: time(0), timeout: .seconds(25)), DrainSchedule(at: time(0), timeout: .seconds(25))
        )
        #expect(busy.advanceStage(at: time(19), isInRotation: true, lastUse: time(15)) == .reportingNotReady)
        #expect(busy.advanceStage(at: time(20), isInRotation: true, lastUse: time(20)) == .closed)
        #expect(idle.advanceStage(at: time(2), isInRotation: true, lastUse: nil) == .reportingNotReady)
        #expect(idle.advanceStage(at: time(3), isInRotation: true, lastUse: time(-60)) == .noticedByBalancers)
    }

    @Test("SIGTERM shortens a long drain, and does not extend a short one")
    func shortened() {
        let long = DrainSchedule(at: time(0), timeout: .hours(1))
        #expect(long.clientDeadline == time(3570))
        #expect(long.shortened(to: .seconds(25), at: time(100)).clientDeadline == time(120))
        #expect(long.shortened(to: .seconds(25), at: time(3590)).deadline == time(3600))
    }

    @Test(
        "a client is idle after twice its longest pause, within 3 to 10 s",
        arguments: [(0.0, 3.0), (4, 8), (9, 10), (60, 3)])
    func pauses(_ pause: Double, _ limit: Double) {
        var pauses = ClientIdleDetector()
        pauses.recordPause(.seconds(pause))
        #expect(!pauses.isIdle(since: time(0), at: time(limit - 0.1)))
        #expect(pauses.isIdle(since: time(0), at: time(limit)))
    }

    @Test("a balancer has noticed after its third failed check, and each balancer counts")
    func balancers() {
        var watch = LoadBalancerTracker()
        #expect(!watch.isInRotation(at: time(0)))
        for seconds in [0, 0.5, 1] { watch.recordHealthCheck(by: "192.0.2.1", isReady: true, at: time(seconds)) }
        for seconds in [1.5, 2, 2.5] { watch.recordHealthCheck(by: "192.0.2.1", isReady: false, at: time(seconds)) }
        #expect(watch.isInRotation(at: time(2.6)) && !watch.isInRotation(at: time(2.8)))
        for seconds in [0.0, 2] { watch.recordHealthCheck(by: "192.0.2.2", isReady: true, at: time(seconds)) }
        #expect(watch.isInRotation(at: time(6)))
        #expect(!watch.isInRotation(at: time(7)), "a balancer that stops checking is gone")
    }

    @Test("checks for several backends do not make a balancer seem faster than it is")
    func severalChecks() {
        var watch = LoadBalancerTracker()
        for seconds in [0, 0.01, 2, 2.01] { watch.recordHealthCheck(by: "192.0.2.1", isReady: true, at: time(seconds)) }
        #expect(watch.isInRotation(at: time(4)))
    }

    @Test("a checker that never saw the node ready is not awaited")
    func neverReady() {
        var watch = LoadBalancerTracker()
        watch.recordHealthCheck(by: "192.0.2.1", isReady: false, at: time(0))
        #expect(!watch.isInRotation(at: time(0)))
    }
}
