package import Configuration
internal import EventLoop
package import Node
package import Primitives
internal import Routing
internal import Synchronization

/// Finds feedback that does not work: events on this node's mail that are refused or match nothing, and mail that is never
/// confirmed (`ops/docs/reference/health.md`). Thread-safe.
package final class FeedbackMonitor: Sendable {
    private struct UpstreamFeedbackStats {
        /// Hashes of recent recipients, each in the place that its low bits give.
        var recipientHashes = [UInt32](repeating: 0, count: 1 << 16)
        var hasMatchedEvent = false
        /// The recipients without a report since the last confirmed delivery, and since when they are enough to judge.
        var unconfirmedRecipientCount = 0
        var unconfirmedSince: Instant?
        /// The events that were of no use since the last one that matched.
        var unusableEvents: (count: Int, reason: String, at: Instant)?

        var unauthenticatedReports: (count: Int, at: Instant)?

        func hasRecentRecipient(_ address: some Sequence<UInt8>) -> Bool {
            let (place, hash) = UpstreamFeedbackStats.slotAndHash(address)
            return recipientHashes[place] == hash
        }

        static func slotAndHash(_ address: some Sequence<UInt8>) -> (place: Int, hash: UInt32) {
            // FNV-1a, ignoring case.
            let hash = address.reduce(14_695_981_039_346_656_037) { ($0 ^ UInt64($1 | 0x20)) &* 1_099_511_628_211 }
            return (Int(hash & 0xffff), UInt32(hash >> 32) | 1)
        }
    }

    private static let minimumSamples = 3
    private static let maximumSearchedBytes = 16 << 10
    private static let unusableEventRetention = Duration.days(1)

    private let statsByUpstream = Mutex<[String: UpstreamFeedbackStats]>([:])

    func recordDelivery(to recipient: [UInt8], by upstream: String, at now: Instant) {
        let (place, hash) = UpstreamFeedbackStats.slotAndHash(recipient)
        update(upstream) { evidence in
            evidence.recipientHashes[place] = hash
            evidence.unconfirmedRecipientCount += 1
            if evidence.unconfirmedRecipientCount == Self.minimumSamples { evidence.unconfirmedSince = now }
        }
    }

    /// This node has recorded a report, whichever node received it.
    func recordReport(by upstream: String, isDelivery: Bool) {
        update(upstream) { evidence in
            (evidence.hasMatchedEvent, evidence.unusableEvents, evidence.unauthenticatedReports) = (true, nil, nil)
            evidence.unconfirmedRecipientCount = isDelivery ? 0 : max(0, evidence.unconfirmedRecipientCount - 1)
        }
    }

    /// Anyone can send a request, so it counts only if it names a recipient of recent mail.
    package func recordRejectedRequest(_ body: [UInt8], for upstream: String, reason: String, at now: Instant) {
        let delimiters = Array(#""\<> "#.utf8)
        let words = body.prefix(Self.maximumSearchedBytes).split(whereSeparator: delimiters.contains)
        countUnusableEvent(words.filter { $0.contains(UInt8(ascii: "@")) }, upstream, "are refused: \(reason)", now)
    }

    /// Other applications may use the same account and write to the same people, so this counts only until an event has matched.
    func recordUnmatched(_ recipients: [String], at upstream: String, _ now: Instant) {
        guard statsByUpstream.withLock({ $0[upstream]?.hasMatchedEvent }) == false else { return }
        countUnusableEvent(recipients.map(\.utf8), upstream, "match no message", now)
    }

    /// A report in the bounce mailbox that matches a message, but is not shown to come from the upstream. Recipients' own servers send
    /// such reports too, so one from another author counts only until a report has worked.
    func recordUnauthenticatedReport(at upstream: String, hasUsualAuthor: Bool, _ now: Instant) {
        update(upstream) {
            guard hasUsualAuthor || !$0.hasMatchedEvent else { return }
            $0.unauthenticatedReports = (($0.unauthenticatedReports?.count ?? 0) + 1, now)
        }
    }

    private func countUnusableEvent(
        _ addresses: [some Sequence<UInt8>], _ upstream: String, _ reason: String, _ now: Instant
    ) {
        update(upstream) { evidence in
            guard addresses.contains(where: { evidence.hasRecentRecipient($0) }) else { return }
            evidence.unusableEvents = ((evidence.unusableEvents?.count ?? 0) + 1, reason.truncated(toBytes: 200), now)
        }
    }

    private func update(_ upstream: String, _ change: (inout UpstreamFeedbackStats) -> Void) {
        statsByUpstream.withLock { change(&$0[upstream, default: UpstreamFeedbackStats()]) }
    }

    /// Nil stands for all upstreams.
    package func forget(_ upstream: String?) {
        statsByUpstream.withLock { $0 = $0.filter { $0.key != upstream ?? $0.key } }
    }

    fileprivate func reportStatus(_ configuration: Configuration, in status: inout NodeStatus) {
        let now = Clock.instant()
        status.problems += configuration.bounceMailboxes.compactMap { ignoredReportsProblem(of: $0.upstream, now) }
        for (index, upstream) in status.upstreams.enumerated() {
            guard let feedback = configuration.upstreams.first(where: { $0.name == upstream.name })?.feedback else {
                continue
            }
            // Once an upstream has confirmed its mail, `upstream-silent` reports missing confirmations.
            let isProved = upstream.confirmationSeconds != nil
            let reportTimeout =
                isProved || feedback.isFailuresOnly ? nil : configuration.delivery.checkInterval.map { $0 * 2 }
            update(upstream.name) { evidence in
                if !isProved, !evidence.hasMatchedEvent { status.upstreams[index].untested.append("feedback") }
                if let problem = problem(of: upstream.name, evidence, reportTimeout: reportTimeout, now) {
                    status.problems.append(problem)
                }
            }
        }
    }

    private func ignoredReportsProblem(of name: String, _ now: Instant) -> Problem? {
        guard let (count, last) = statsByUpstream.withLock({ $0[name]?.unauthenticatedReports }),
            count >= Self.minimumSamples,
            now - last < Self.unusableEventRetention
        else { return nil }
        return Problem(
            .feedbackFailing, severity: .warning, subject: name,
            summary:
                "the last \(count) bounces in the mailbox of \(name) were ignored, because their origin is not proved",
            effect: "that mail counts as delivered, and is not resent",
            automaticAction: "keeps sending; the problem ends with the first report that works",
            remedy: [
                .step(
                    "compare a bounce's From and Authentication-Results with reportsFrom and authservId, then",
                    run: "baton reload")
            ]
        ).concerning(upstream: name)
    }

    private func problem(of name: String, _ evidence: UpstreamFeedbackStats, reportTimeout: Duration?, _ now: Instant)
        -> Problem?
    {
        let summary: String
        let advice: [Problem.Step]
        if let useless = evidence.unusableEvents, useless.count >= Self.minimumSamples,
            now - useless.at < Self.unusableEventRetention
        {
            summary = "the events of \(name) on recent mail \(useless.reason)"
            advice = [
                .step(
                    "compare the feedback settings of \(name) with the webhook at the provider, then",
                    run: "baton reload")
            ]
        } else if let reportTimeout, let since = evidence.unconfirmedSince,
            evidence.unconfirmedRecipientCount >= Self.minimumSamples,
            now - since >= reportTimeout
        {
            summary =
                "\(name) has confirmed none of the mail that it accepted in the last \((now - since).shortDescription)"
            advice =
                [
                    "check that its webhook reaches /feedback/\(name), and includes deliveries",
                    "if it reports only failures, set failuresOnly: true in its feedback",
                ]
        } else {
            return nil
        }
        return Problem(
            .feedbackFailing, severity: .warning, subject: name, summary: summary,
            effect: "applications get no delivered events, and bounces and complaints may be missed",
            automaticAction: "keeps sending; the problem ends with the first report that works", remedy: advice
        ).concerning(upstream: name)
    }
}

package struct FeedbackProblems: ProblemSource {
    private let monitor: FeedbackMonitor
    private let configuration: Configuration

    package init(monitor: FeedbackMonitor, configuration: Configuration) {
        self.monitor = monitor
        self.configuration = configuration
    }

    package func reportStatus(in status: inout NodeStatus) { monitor.reportStatus(configuration, in: &status) }
}
