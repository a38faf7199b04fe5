internal import Synchronization

/// `GET /api/v1/report/progress/TOKEN`.
package struct ReportProgressAnswer: Codable, Sendable {
    /// An estimate from 0 to 1; nil unless such a report is running.
    package var done: Double?
}

/// The progress of the running reports whose clients have asked for it.
package final class RunningReports: Sendable {
    private let fractions = Mutex<[String: Double]>([:])

    package init() {}

    package func progress(of token: String) -> ReportProgressAnswer { .init(done: fractions.withLock { $0[token] }) }
    package func record(_ fraction: Double?, for token: String) { fractions.withLock { $0[token] = fraction } }
}

/// Averages the progress of the scans that make up one report: one for each node and part of the period.
final class ReportProgress: Sendable {
    private let scanCount: Int
    private let publish: @Sendable (Double) -> Void
    private let fractions = Mutex<[String: Double]>([:])

    init(scanCount: Int, publish: @escaping @Sendable (Double) -> Void) {
        (self.scanCount, self.publish) = (scanCount, publish)
    }

    func record(_ fraction: Double, of scan: String) {
        let sum = fractions.withLock { fractions in
            fractions[scan] = min(max(0, fraction), 1)
            return fractions.values.reduce(0, +)
        }
        publish(min(1, sum / Double(max(1, scanCount))))
    }
}
