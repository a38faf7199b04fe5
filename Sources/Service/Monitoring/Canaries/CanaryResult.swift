internal import Configuration
internal import Node
internal import Primitives
internal import Relay
internal import SMTP

/// Everything that is known of one canary at one time.
struct CanaryResult: Sendable {
    /// How long after the deadline the mailbox's reader may take to give its answer.
    private static let readingTime = Duration.minutes(2)
    /// The same for the sending node.
    private static let recordingTime = Duration.seconds(5)

    let sent: SentCanary
    let mailbox, report: CanaryFinding?
    let now: WallTime

    var hasArrived: Bool { mailbox?.outcome == .inbox || mailbox?.outcome == .spam }
    var hasBounced: Bool { report?.outcome == .refused }
    var failsDMARC: Bool { mailbox?.dmarc == "fail" }
    var hasPassed: Bool { [.inbox, .delivered, .accepted].contains(outcome) && !failsDMARC }
    /// Whether the mailbox has shown what became of the canary. Only such results are compared.
    var showsPlacement: Bool { [.inbox, .spam, .missing].contains(outcome) }
    var timeOverdue: Duration { now - WallTime(milliseconds: sent.deadline) }

    var outcome: CanaryOutcome {
        if let mailbox, hasArrived { return mailbox.outcome }
        if hasBounced { return .refused }
        switch (sent.attempt?.state, sent.evidence) {
        case (nil, _): return timeOverdue < Self.recordingTime ? .pending : .unknown
        case (.refused, _), (.loginRefused, _): return .refused
        case (.unsent, _): return .unsent
        case (.accepted, .mailbox): return mailbox?.outcome ?? (timeOverdue < Self.readingTime ? .pending : .unknown)
        case (.accepted, .webhook): return report?.outcome ?? (timeOverdue < .zero ? .pending : .unconfirmed)
        case (.accepted, .reply): return report?.outcome ?? .accepted
        }
    }

    var reason: String? {
        switch outcome {
        case .refused, .unsent: hasBounced ? report?.reason : sent.attempt?.text
        case .unknown where sent.attempt == nil: "node \(sent.node) did not record the upstream's reply"
        case .unknown: mailbox?.reason ?? "no node has read all of the mailbox"
        case .missing where report?.outcome == .delivered: "the upstream has confirmed its delivery"
        case .inbox, .spam: mailbox?.reason
        default: nil
        }
    }

    func status(seeds: [Configuration.Seed]) -> CanaryStatus {
        var status = CanaryStatus(
            id: sent.id, time: sent.time.rfc3339, node: sent.node, provider: sent.provider, result: outcome.rawValue)
        status.seed = seeds.first { $0.digest == sent.seed }?.address.description
        (status.passed, status.reason) = (hasPassed, reason)
        (status.spf, status.dkim, status.dmarc) = (mailbox?.spf, mailbox?.dkim, mailbox?.dmarc)
        (status.signedWith, status.remote, status.tls) = (
            sent.attempt?.signedWith, sent.attempt?.remote, sent.attempt?.tls
        )
        if sent.attempt?.state == .accepted { status.reply = sent.attempt?.text }
        if let arrival = outcome == .delivered ? report?.arrivedAt : mailbox?.arrivedAt {
            let start = WallTime(milliseconds: sent.attemptedAt ?? sent.createdAt)
            status.delaySeconds = max(0, (WallTime(milliseconds: arrival) - start).inSeconds)
        }
        return status
    }
}
