@testable import Authentication
import Primitives
import TestSupport
import Testing

private let noon = WallTime(milliseconds: 1_800_000_000_000 / 3_600_000 * 3_600_000)

@Suite("What a user may send in an hour", .timeLimited)
struct HourlyUseTests {
    private let ten = HourlyUserQuota.Limits(messages: 10, recipients: 30)

    @Test("the limit is of any sixty minutes, not of an hour of the clock")
    func sliding() {
        var use = HourlyUserQuota()
        for _ in 0..<10 { #expect(use.reserve("ann", recipients: 1, ten, at: noon + .minutes(59)) == .granted) }
        // The previous hour's ten messages fade out linearly, so one more fits after a tenth of this hour.
        #expect(use.reserve("ann", recipients: 1, ten, at: noon + .minutes(60)) == .wait(.minutes(6)))
        #expect(use.reserve("ann", recipients: 1, ten, at: noon + .minutes(66)) == .granted)
        #expect(use.reserve("ann", recipients: 1, ten, at: noon + .minutes(66)) == .wait(.minutes(6)))
        #expect(use.reserve("bob", recipients: 1, ten, at: noon + .minutes(66)) == .granted)
        #expect(use.reserve("ann", recipients: 1, ten, at: noon + .minutes(240)) == .granted)
    }

    @Test("within one hour of the clock the wait reaches into the next")
    func wait() {
        var use = HourlyUserQuota()
        for _ in 0..<10 { _ = use.reserve("ann", recipients: 1, ten, at: noon) }
        #expect(use.checkLimits("ann", recipients: 1, ten, at: noon + .minutes(30)) == .wait(.minutes(36)))
    }

    @Test("recipients count too, and too many for a whole hour never go")
    func recipients() {
        var use = HourlyUserQuota()
        #expect(use.reserve("ann", recipients: 31, ten, at: noon) == .exceedsHourlyLimit)
        #expect(use.reserve("ann", recipients: 30, ten, at: noon) == .granted)
        #expect(use.reserve("ann", recipients: 1, ten, at: noon) != .granted)
        #expect(use.reserve("bob", recipients: 1_000_000, HourlyUserQuota.Limits(), at: noon) == .granted)
    }

    @Test("who counts next knows what was counted, whatever order it is heard in, and however often")
    func gossip() {
        var (first, second, third) = (HourlyUserQuota(), HourlyUserQuota(), HourlyUserQuota())
        for _ in 0..<6 { _ = first.reserve("ann", recipients: 2, ten, at: noon) }
        let early = first.encodeForGossip(at: noon)
        for _ in 0..<3 { _ = first.reserve("ann", recipients: 2, ten, at: noon) }
        for heard in [first.encodeForGossip(at: noon), early, early] {
            second.mergeGossip(heard, at: noon + .minutes(1))
        }
        third.mergeGossip(second.encodeForGossip(at: noon + .minutes(1)), at: noon + .minutes(2))
        #expect(third.reserve("ann", recipients: 1, ten, at: noon + .minutes(2)) == .granted)
        #expect(third.reserve("ann", recipients: 1, ten, at: noon + .minutes(2)) != .granted)
        third.mergeGossip([0xff, 0xff, 0x01], at: noon)
    }

    @Test("all nodes agree on who counts for a user, and share the users")
    func counter() {
        let users = (0..<300).map { "user\($0)" }
        let counters = users.map { HourlyUserQuota.countingNode(of: $0, among: ["c", "a", "b"]) }
        #expect(counters == users.map { HourlyUserQuota.countingNode(of: $0, among: ["a", "b", "c"]) })
        for node in ["a", "b", "c"] { #expect(counters.count { $0 == node } > 50) }
        #expect(HourlyUserQuota.countingNode(of: "ann", among: [String]()) == nil)
    }
}

@Suite("Guessing passwords", .timeLimited)
struct FailedLoginsTests {
    private let start = Instant(nanoseconds: 0)

    @Test("each failure is answered later, up to a bound, and the tenth guess bans")
    func growing() {
        var failures = FailedLoginThrottle()
        let answers = (0..<10).map {
            failures.recordFailure(from: "192.0.2.1", guess: $0, at: start + .seconds(Int64($0)))
        }
        #expect(answers.map(\.delay.milliseconds) == [250, 500, 1000, 2000, 4000, 8000, 8000, 8000, 8000, 8000])
        #expect(answers.map(\.isBanned) == Array(repeating: false, count: 9) + [true])
    }

    @Test("a program with an old password is slowed down and never banned, nor is one who guesses seldom")
    func patient() {
        var failures = FailedLoginThrottle()
        for _ in 0..<100 { #expect(!failures.recordFailure(from: "192.0.2.1", guess: 1, at: start).isBanned) }
        for minute in 0..<100 {
            let now = start + .minutes(Int64(minute) * 2)
            #expect(!failures.recordFailure(from: "192.0.2.2", guess: minute, at: now).isBanned)
        }
    }

    @Test("more addresses than are remembered do not fill the memory")
    func bounded() {
        var failures = FailedLoginThrottle()
        for address in 0..<25_000 {
            _ = failures.recordFailure(from: "\(address)", guess: 1, at: start)
            guard failures.addressCount <= FailedLoginThrottle.maximumAddresses else {
                Issue.record("\(failures.addressCount) are remembered")
                return
            }
        }
    }
}
