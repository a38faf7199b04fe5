internal import Node

/// How mail fares, judged by what happened to it (`ops/docs/reference/health.md`). The keys are stable.
package struct MailFlowHealthAnswer: Codable, Hashable, Sendable {
    package enum Level: String, Codable, Sendable { case normal, impaired, stopped }

    package var acceptance = Level.normal
    package var delivery = Level.normal
    /// From 0 to 1; 1 if there was no mail.
    package var acceptedShare: Double
    package var inTimeShare: Double
    /// The senders whose submissions are deferred, and those whose mail does not leave in time.
    package var deferredSenders: [String]
    package var delayedSenders: [String]

    init(_ found: MailFlowProblems) {
        acceptedShare = found.status.flow.all.acceptedShare
        inTimeShare = found.status.flow.all.inTimeShare
        deferredSenders = found.deferredSenders
        delayedSenders = found.delayedSenders.compactMap(\.sender)
        let kinds = found.problems.map(\.kind)
        acceptance = !found.status.ready ? .stopped : kinds.contains(.submissionsDeferred) ? .impaired : .normal
        let isLate =
            kinds.contains(.deliveryLate)
            || found.status.queue.held > 0 && found.status.rules.contains(where: \.needsOperator)
        delivery = kinds.contains(.deliveryStalled) ? .stopped : isLate ? .impaired : .normal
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
