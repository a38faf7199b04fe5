internal import Primitives
internal import Routing

extension NodeConfiguration {
    /// The retry interval after this many tries on a route, with ±10 % jitter.
    ///
    /// - Parameter age: The message's age. It caps the interval, so that extra tries, as after a reload, do not lengthen the wait.
    func retryWait(tries: UInt32, age: Duration, route: Int?, _ router: Router, _ random: inout SeededRandom)
        -> Duration
    {
        let steps = route.flatMap { router.retrySchedule(route: $0) } ?? retry
        var (step, earliest) = (steps.first ?? .minutes(5), Duration.zero)
        for next in steps.prefix(Int(tries)).dropFirst() {
            earliest += step * 0.9
            if age < earliest { break }
            step = next
        }
        return step * (0.9 + 0.2 * random.fraction())
    }
}
