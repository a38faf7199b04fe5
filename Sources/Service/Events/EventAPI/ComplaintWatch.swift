internal import ClusterHistory
internal import EventLoop
internal import MailHistory
package import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import Synchronization

/// Warns before a sender's complaint rate at a mailbox provider reaches 0.3 %, at which Gmail and Yahoo stop accepting its mail.
package final class ComplaintWatch: ProblemSource, Sendable {
    private static let complaintRateThreshold = 0.002
    /// The minimum for a warning, because a rate based on fewer complaints is unreliable.
    private static let minimumComplaints = 3
    /// The shortest pause between reviews, in seconds. After a slow review, the pause is 100 times the review's duration.
    private static let minimumIntervalSeconds = 10.0

    private let services: NodeServices
    private let currentProblems = Mutex<[Problem]>([])
    private let sleeper = Sleeper("complaint-timer")

    package init(_ services: NodeServices) { self.services = services }

    package func reportStatus(in status: inout NodeStatus) { status.problems += currentProblems.withLock { $0 } }

    /// Reviews the complaint rates periodically until the task is cancelled.
    package func run() async {
        var pause = ComplaintWatch.minimumIntervalSeconds
        while !Task.isCancelled {
            await sleeper.sleep(seconds: pause)
            let start = Clock.instant()
            // A report fails only if the history is off or unreadable, which `status` already shows.
            let problems = (try? await checkComplaintRates()) ?? []
            currentProblems.withLock { $0 = problems }
            pause = min(max(ComplaintWatch.minimumIntervalSeconds, 100 * (Clock.instant() - start).inSeconds), 600)
        }
    }

    private func checkComplaintRates() async throws(ServiceError) -> [Problem] {
        func rows(by grouping: ReportQuery.Grouping, at provider: String? = nil) async throws(ServiceError)
            -> [ReportAnswer.Row]
        {
            var query = ReportQuery(lastDayBefore: await services.state.time(), by: grouping)
            query.provider = provider
            return try await HistoryService(services).totals(query).rows.filter {
                $0.complained >= ComplaintWatch.minimumComplaints
            }
        }
        var problems: [Problem] = []
        for provider in try await rows(by: .provider).map(\.key) {
            for row in try await rows(by: .sender, at: provider) {
                let rate = Double(row.complained) / Double(max(row.delivered, row.complained))
                guard rate >= ComplaintWatch.complaintRateThreshold else { continue }
                problems.append(
                    Problem(
                        .complaintRate, severity: .warning, subject: "\(row.key) at \(provider)",
                        summary:
                            "\((rate * 10_000).rounded() / 100) % of the mail from \(row.key) at \(provider) was reported as spam "
                            + "in 24 hours (\(row.complained) of \(row.delivered))",
                        effect: "from 0.3 %, mailbox providers reject this sender's mail or file it as spam",
                        automaticAction: "keeps delivering",
                        remedy: [.run("baton report --rates --by sender --at \(provider.shellQuoted) --since 24h")]))
            }
        }
        return Array(problems.prefix(20))
    }
}
