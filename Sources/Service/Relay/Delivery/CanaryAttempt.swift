internal import EventLoop
internal import Node
internal import Primitives
internal import SMTP

/// How a canary's one SMTP transaction ended.
package struct CanaryAttempt: Codable, Hashable, Sendable {
    package enum State: String, Codable, Sendable { case accepted, refused, loginRefused, unsent }

    package var state = State.unsent
    /// The upstream's reply, or why there is none.
    package var text: String
    /// The upstream's id for the message, which its events use.
    package var remoteID: String?
    package var remote, tls: String?
    package var signedWith: [String]?

    package init(unsent reason: String) { text = reason }

    fileprivate mutating func record(_ result: RecipientResult) {
        switch result.outcome {
        case .delivered(let reply):
            (state, text) = (.accepted, reply.description)
            remoteID = QuotedReply.remoteID(ofAccepting: reply.text[...])
        case .failed(let reply): (state, text) = (.refused, "\(result.stage): \(reply)")
        case .deferred(let reply): text = "\(result.stage): \(reply)"
        case .notSent(let reason, let reply): text = "\(result.stage): \(reply?.description ?? reason.description)"
        case .unanswered(let reason): text = "no reply to the final dot: \(reason)"
        }
    }
}

extension UpstreamConnection {
    func send(canary transaction: Transaction, until deadline: Instant) async -> CanaryAttempt {
        var attempt = CanaryAttempt(unsent: "the upstream did not reply within canary.timeout")
        observer = { [self] event in
            switch event {
            case .connected(_, _, let remote, let tls, _):
                (attempt.remote, attempt.tls) = (remote, tls.isEmpty ? nil : tls)
                begin(transaction)
                markAttemptCommitted(transaction.request.id)
            case .transactionEnded(_, let result):
                for recipient in result.recipients { attempt.record(recipient) }
                quit()
            case .connectionFailed(_, let failure):
                attempt.text = failure.description
                if failure.reply?.isPermanent == true {
                    attempt.state = failure.stage == .login ? .loginRefused : .refused
                }
            case .domainFailed(_, let failure):
                attempt.text = failure.reply.description
                if failure.reply.isPermanent { attempt.state = .refused }
            default: break
            }
        }
        let timer = DeadlineTimer(on: deliveries.host.loop) { [self] in
            observer = { _ in }
            abort()
        }
        timer.scheduleToFire(by: deadline)
        await run()
        timer.cancel()
        // Ends the reference cycle.
        observer = { _ in }
        return attempt
    }
}
