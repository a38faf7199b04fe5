internal import Journal

/// The queued messages that bounce storms have left behind. They are counted from the queue, so that a restart hides none.
struct StormMail: Sendable {
    struct Count: Sendable {
        var deferred = 0
        /// Held by a release up to 0.5.0.
        var held = 0
    }

    private(set) var byUpstream: [String: Count] = [:]

    mutating func add(_ message: borrowing Message) {
        var (deferredBy, heldBy) = (Set<String>(), Set<String>())
        for position in message.recipients.indices {
            message.recipients.read(position) { recipient in
                if recipient.state != .held {
                    guard let storm = recipient.pendingRejection?.stormUpstream, !storm.isEmpty, !recipient.isFinished
                    else { return }
                    deferredBy.insert(storm)
                } else if recipient.holds.contains(.rejection), !recipient.holds.contains(.cancelled) {
                    heldBy.insert(recipient.upstream)
                }
            }
        }
        for name in deferredBy { byUpstream[name, default: Count()].deferred += 1 }
        for name in heldBy { byUpstream[name, default: Count()].held += 1 }
    }
}

extension Problem {
    /// - Parameter storm: The upstream's recent results and its last rejection, while the storm lasts.
    static func bounceStorm(at name: String, _ storm: (results: String, reply: String?)?, mail: StormMail.Count?)
        -> Problem
    {
        let held = mail?.held ?? 0
        return Problem(
            .bounceStorm, severity: held > 0 || storm != nil && mail != nil ? .degraded : .warning, subject: name,
            summary: storm.map {
                "\(name) rejects nearly all mail: \($0.results) results are 5xx replies that do not clearly concern a recipient"
            }
                ?? "\(name) rejected many messages in a row, and that mail is still \(held > 0 ? "held" : "deferred")",
            remoteReply: storm?.reply, affectedMessageCount: mail.map { $0.deferred + $0.held },
            effect: held > 0
                ? "not bounced; \(held) of them stay held until you release them"
                : "deferred, not bounced",
            automaticAction: "retries the deferred mail until it is accepted or its lifetime ends",
            remedy: [
                .step("find the cause", run: "baton upstreams show \(name)"),
                .step("once it is fixed", run: "baton upstreams reset \(name)"),
                .step("then", run: "baton queue release --upstream \(name)"),
                .step("if the rejections are correct", run: "baton queue bounce --upstream \(name)"),
            ]
        )
        .concerning(upstream: name)
    }
}
