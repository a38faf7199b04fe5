import Primitives
import TestSupport
import Testing

@testable import Node

@Suite("healing gives way to clients", .timeLimited)
struct HealingPaceTests {
    private struct Bench {
        var accepts = Histogram()
        var pace = HealingPace()
        var now = Instant(nanoseconds: 1_000_000_000)

        /// So many accepts, one a millisecond, each with a look before and after it.
        mutating func accept(_ count: Int, in time: Duration, isCopying: Bool) {
            for _ in 0..<count {
                accepts.record(time)
                for _ in 0..<2 {
                    _ = pace.adapt(at: accepts, isCopying: isCopying, now)
                    now = now + .microseconds(500)
                }
            }
        }
    }

    @Test("slower while clients wait longer than usual, faster when they do not, at full speed when nobody is there")
    func pace() {
        var bench = Bench()
        bench.accept(200, in: .milliseconds(3), isCopying: false)
        #expect(bench.pace.rateShare == 0.125, "carefully at first")
        bench.accept(50, in: .milliseconds(4), isCopying: true)
        #expect(bench.pace.rateShare > 0.125)
        bench.accept(200, in: .milliseconds(20), isCopying: true)
        let slowest = bench.pace.rateShare
        #expect(slowest < 0.02)
        bench.accept(49, in: .milliseconds(3), isCopying: true)
        #expect(bench.pace.rateShare == slowest, "too few say nothing")
        bench.accept(1000, in: .milliseconds(3), isCopying: true)
        #expect(bench.pace.rateShare > 0.5)
        bench.accept(100, in: .milliseconds(20), isCopying: true)
        #expect(bench.pace.rateShare < 1)
        bench.now = bench.now + .seconds(1)
        #expect(bench.pace.adapt(at: bench.accepts, isCopying: true, bench.now) && bench.pace.rateShare == 1)
    }

    @Test("a few slow ones among many quick ones are noticed")
    func tail() {
        var bench = Bench()
        bench.accept(200, in: .milliseconds(2), isCopying: false)
        let before = bench.pace.rateShare
        for _ in 0..<5 {
            bench.accept(45, in: .milliseconds(2), isCopying: true)
            bench.accept(5, in: .milliseconds(40), isCopying: true)
        }
        #expect(bench.pace.rateShare < before)
    }
}
