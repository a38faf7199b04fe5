internal import EventLoop
package import Logging
internal import Primitives

/// Reports how far a starting node has got. The work itself calls it, and no timer does, so a start that hangs falls silent.
package final class StartProgress {
    private static let observerInterval = Duration.seconds(1)
    private static let logInterval = Duration.seconds(5)

    private let log: LogWriter
    private let observer: (String) -> Void
    private var observerDueAt = Clock.instant()
    private var logDueAt = Clock.instant() + StartProgress.logInterval

    package init(log: LogWriter, observer: @escaping (String) -> Void) { (self.log, self.observer) = (log, observer) }

    package func report(_ step: @autoclosure () -> String) {
        let now = Clock.instant()
        if now >= observerDueAt {
            observer(step())
            observerDueAt = now + StartProgress.observerInterval
        }
        if now >= logDueAt {
            log.log("starting", .info, [.init("progress", step())])
            logDueAt = now + StartProgress.logInterval
        }
    }
}
