package import Primitives

/// Compares the mail that arrives for an upstream with the mail that leaves, while jobs wait for its connections or limits.
package struct BacklogWatch: Sendable {
    private static let period = Duration.seconds(10)

    /// The transactions that have ended in the current period.
    var finishedTransactionCount = 0
    private var periodStart: (at: Instant, waiting: Int)?
    /// Arrivals divided by departures, in the last two periods.
    private var arrivalToDepartureRatios = (0.0, 0.0)
    /// When jobs began to wait for a connection. Reset whenever none is waiting.
    private var awaitingConnectionSince: Instant?

    /// The lower load of the last two periods, so that a single burst does not count as a growing backlog.
    package var arrivalToDepartureRatio: Double { min(arrivalToDepartureRatios.0, arrivalToDepartureRatios.1) }

    package func lacksConnections(at now: Instant) -> Bool {
        awaitingConnectionSince.map { now - $0 >= BacklogWatch.period } ?? false
    }

    mutating func sample(waiting: Int, hasReady: Bool, at now: Instant) {
        guard waiting > 0 else { return self = BacklogWatch() }
        awaitingConnectionSince = hasReady ? awaitingConnectionSince ?? now : nil
        if let periodStart {
            guard now - periodStart.at >= BacklogWatch.period else { return }
            arrivalToDepartureRatios = (
                arrivalToDepartureRatios.1,
                finishedTransactionCount > 0
                    ? Double(finishedTransactionCount + waiting - periodStart.waiting)
                        / Double(finishedTransactionCount) : 0
            )
        }
        (periodStart, finishedTransactionCount) = ((now, waiting), 0)
    }
}
