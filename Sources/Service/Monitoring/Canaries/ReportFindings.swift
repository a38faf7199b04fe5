internal import Feedback
internal import FeedbackRecording
internal import Primitives
internal import SMTP

extension CanaryLedger {
    /// Takes the deliveries and bounces that upstreams have reported to this node.
    func findings(in reports: CanaryReports) -> [CanaryFinding] {
        var expectations: [String: CanaryReports.Expectation] = [:]
        for result in results {
            if let id = result.sent.attempt?.remoteID, !id.isEmpty {
                expectations[result.sent.upstream, default: .init()].remoteIDs.insert(id)
            } else if result.sent.attempt == nil, result.timeOverdue < .zero {
                expectations[result.sent.upstream, default: .init()].lacksRemoteID = true
            }
        }
        var findings: [String: CanaryFinding] = [:]
        for (event, upstream) in reports.take(expecting: expectations)
        where [.delivered, .bounced].contains(event.kind) {
            // A receiver can bounce what it has accepted, and events come in any order.
            guard let canary = results.first(where: { $0.sent.upstream == upstream && event.isAbout($0.sent) }),
                case let earlier = findings[canary.sent.id] ?? canary.report, earlier == nil || event.kind == .bounced
            else { continue }
            var finding = CanaryFinding(event.kind == .delivered ? .delivered : .refused, of: canary.sent, by: .report)
            let reply = [event.code.map { "\($0)" }, event.enhanced?.description, event.text].compactMap(\.self)
            if event.kind == .bounced { finding.reason = "it bounced: " + reply.joined(separator: " ").forCanaryRecord }
            finding.arrivedAt = min(event.occurredAt ?? now, now).milliseconds
            findings[canary.sent.id] = finding
        }
        return Array(findings.values)
    }
}

extension ReportedEvent {
    fileprivate func isAbout(_ canary: SentCanary) -> Bool {
        canaryID.map { $0.description == canary.id } ?? (remoteID == canary.attempt?.remoteID)
    }
}
