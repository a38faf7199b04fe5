internal import Node
internal import Primitives

/// How mail fares, judged by what happened to it (`ops/docs/reference/health.md`). The keys are stable.
package struct MailFlowHealthAnswer: Codable, Hashable, Sendable {
    package enum Level: String, Codable, Sendable { case normal, impaired, stopped }

    /// The lowest healthy share of all mail, and of one sender's mail.
    static let minimumHealthyShare = 0.9
    static let minimumHealthySenderShare = 0.5

    package var acceptance = Level.normal
    package var delivery = Level.normal
    /// From 0 to 1; 1 if there was no mail.
    package var acceptedShare: Double
    package var inTimeShare: Double
    /// The senders whose submissions are deferred, and those whose mail does not leave in time.
    package var deferredSenders: [String]
    package var delayedSenders: [String]

    init(_ status: StatusAnswer) {
        let flow = status.flow ?? MailFlow()
        acceptedShare = flow.all.acceptedShare
        inTimeShare = flow.all.inTimeShare
        deferredSenders = flow.senders.filter { $1.isDeferred(below: Self.minimumHealthySenderShare) }.keys.sorted()
        delayedSenders = flow.senders.filter { $1.isDelayed(below: Self.minimumHealthySenderShare) }.keys.sorted()
        if flow.all.isDeferred(below: Self.minimumHealthyShare) || !deferredSenders.isEmpty { acceptance = .impaired }
        if !status.ready { acceptance = .stopped }
        // Nodes of 0.3.0 report no flow, but they do report their rate.
        let isIdle = flow.all.departedCount == 0 && status.nodes.allSatisfy { $0.sentPerSecond ?? 0 == 0 }
        // Mail that has left late shows a present fault only while the next is on its way, and none has been in time.
        let isSlow = flow.all.late >= FlowCounts.minimumSampleSize && flow.all.inTime == 0 && status.queue.sending > 0
        if flow.all.isDelayed(below: Self.minimumHealthyShare) || !delayedSenders.isEmpty || isSlow
            || isIdle && flow.all.stuck > 0
        {
            delivery = .impaired
        }
        let isStuck =
            flow.all.overdueOrRejectedCount > 0 && flow.all.stuck + flow.rejectedInRow >= FlowCounts.minimumSampleSize
        let usable = status.upstreams.filter { $0.state != .down && $0.state != .disabled }
        let isAllHeld = status.queue.held > 0 && usable.allSatisfy { $0.bounceStorm != nil }
        if status.copies.liveNodes < status.copies.quorum || usable.isEmpty || isIdle && (isStuck || isAllHeld) {
            delivery = .stopped
        }
    }

    /// For the headline, such as `accepting, not delivering`.
    var summary: String {
        let accepting =
            switch acceptance {
            case .normal: "accepting"
            case .impaired: "deferring some clients"
            case .stopped: "not accepting"
            }
        return switch (acceptance, delivery) {
        case (.normal, .normal): "accepting and delivering"
        case (.stopped, .stopped): "neither accepting nor delivering"
        case (_, .normal): "\(accepting), delivering"
        case (_, .impaired): "\(accepting), mail is late or fails"
        case (_, .stopped): "\(accepting), not delivering"
        }
    }
}

extension FlowCounts {
    func isDeferred(below share: Double) -> Bool { deferred >= FlowCounts.minimumSampleSize && acceptedShare < share }

    func isDelayed(below share: Double) -> Bool {
        overdueOrRejectedCount >= FlowCounts.minimumSampleSize && inTimeShare < share
    }
}
