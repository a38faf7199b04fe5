internal import EventLoop
internal import Logging
package import Node
internal import Platform
internal import Primitives
internal import Synchronization

/// Monitors what the `Node` cannot see: event loop delay, file descriptor exhaustion and a blocked log reader. A timer on the loop
/// takes the samples, and any thread can read them without waiting for the loop.
package final class ProcessHealth: ProblemSource, Sendable {
    private static let sampleInterval = Duration.milliseconds(500)
    /// How long descriptor exhaustion stays reported once seen, because at the limit descriptors are constantly freed and reused.
    private static let exhaustionReportPeriod = Duration.seconds(5)
    private static let logBlockedThreshold = Duration.seconds(5)

    private let log: LogWriter
    private let lastSampledAt = Mutex(Clock.instant())
    private let descriptorsExhaustedAt = Mutex<Instant?>(nil)

    init(log: LogWriter) { self.log = log }

    /// How far the event loop is behind schedule for its next sample.
    package var loopDelay: Duration {
        max(.zero, Clock.instant() - lastSampledAt.withLock { $0 } - ProcessHealth.sampleInterval)
    }

    /// Takes a sample and schedules the next one. Call it once, on the loop.
    func sample(on loop: Loop) {
        let now = Clock.instant()
        lastSampledAt.withLock { $0 = now }
        if FileDescriptors.areExhausted {
            if !lacksDescriptors {
                log.log("descriptors-exhausted", .error, [.init("limit", String(FileDescriptors.limit))])
            }
            descriptorsExhaustedAt.withLock { $0 = now }
        }
        loop.scheduleTimer(at: now + ProcessHealth.sampleInterval) { [weak self] (loop: isolated Loop) in
            self?.sample(on: loop)
        }
    }

    private var lacksDescriptors: Bool {
        descriptorsExhaustedAt.withLock { $0 }.map { Clock.instant() - $0 < ProcessHealth.exhaustionReportPeriod }
            ?? false
    }

    package func reportStatus(in status: inout NodeStatus) {
        if lacksDescriptors {
            status.problems.append(
                Problem(
                    .descriptorsExhausted, severity: .degraded,
                    summary: "no file descriptors are left (the limit is \(FileDescriptors.limit))",
                    effect: "the node cannot accept or open connections, or create files",
                    automaticAction: "keeps using its open connections, and resumes when descriptors are free",
                    remedy: ["raise the limit (LimitNOFILE, or sysctl fs.file-max), or lower smtp.maximumConnections"]))
        }
        let blocked = log.writeStallDuration
        if blocked >= ProcessHealth.logBlockedThreshold {
            status.problems.append(
                Problem(
                    .logBlocked, severity: .warning,
                    summary: "the log has not been read for \(blocked.shortDescription)",
                    effect: "log lines are delayed, and dropped once the buffer is full; mail is not affected",
                    automaticAction: "logs the number of dropped lines when the reader resumes",
                    remedy: [
                        .step("check the program that reads Baton's output", run: "systemctl status systemd-journald")
                    ]))
        }
    }
}
