package import Primitives

/// A single loop timer for the earliest of many changing deadlines. Confined to its loop.
package final class DeadlineTimer {
    private let loop: Loop
    private let onFire: () -> Void
    private var token: TimerToken?
    private var firesAt = Instant.distantFuture

    /// - Parameter work: Called when the timer fires. Nothing may be due by then, because a later deadline does not move the timer.
    package init(on loop: Loop, _ work: @escaping () -> Void) {
        self.loop = loop
        self.onFire = work
    }

    /// Makes the timer fire no later than `deadline`, but at least 1 ms from now, so that an overdue deadline cannot
    /// spin the loop.
    package func scheduleToFire(by deadline: Instant) {
        let wanted = max(deadline, Clock.instant() + .milliseconds(1))
        // Never postpone a pending timer. If every turn took over 1 ms, as when signing mail, it would be postponed forever.
        guard wanted < firesAt else { return }
        cancel()
        firesAt = wanted
        token = loop.scheduleTimer(at: wanted) { [weak self] in
            guard let self else { return }
            token = nil
            firesAt = .distantFuture
            onFire()
        }
    }

    package func cancel() {
        if let token { loop.cancel(token) }
        token = nil
        firesAt = .distantFuture
    }
}
