package import Primitives

/// Compares the mail that arrives for an upstream with the mail that leaves, while jobs wait for its connections or limits.
package struct BacklogWatch: Sendable {
    private static let period = Duration.seconds(10)

    /// The transactions that have ended in the current period.
    var finishedTransactionCount = 0
    private var start: (at: Instant, waiting: Int)?
    /// Arrivals divided by departures, in the last two periods.
    private var loads = (0.0, 0.0)
    /// When jobs began to wait for a connection. Reset whenever none is waiting.
    private var awaitingConnectionSince: Instant?

    /// The lower load of the last two periods, so that a single burst does not count as a growing backlog.
    package var load: Double { min(loads.0, loads.1) }

    package func lacksConnections(at now: Instant) -> Bool {
        awaitingConnectionSince.map { now - $0 >= BacklogWatch.period } ?? false
    }

    mutating func sample(waiting: Int, hasReady: Bool, at now: Instant) {
        guard waiting > 0 else { return self = BacklogWatch() }
        awaitingConnectionSince = hasReady ? awaitingConnectionSince ?? now : nil
        if let start {
            guard now - start.at >= BacklogWatch.period else { return }
            loads = (
                loads.1,
                finishedTransactionCount > 0
                    ? Double(finishedTransactionCount + waiting - start.waiting) / Double(finishedTransactionCount) : 0
            )
        }
        (start, finishedTransactionCount) = ((now, waiting), 0)
    }
}
