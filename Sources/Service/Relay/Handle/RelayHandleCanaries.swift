internal import EventLoop
internal import Feedback
internal import Node
package import Primitives
package import SMTP
internal import Submission

extension RelayHandle {
    /// Signs a canary, waits for room within the upstream's limits, and makes one attempt.
    ///
    /// - Parameter isScheduled: If true, an upstream that is known to be down is not tried.
    package func send(
        canary id: MessageID, _ content: [UInt8], from sender: Address, to seed: Address, by upstream: String,
        isScheduled: Bool, timeLimit: Duration
    ) async -> CanaryAttempt {
        let keys = await onLoop { [pipeline] in pipeline.signer.keys }
        let tagged = feedback.envelopeTags?.taggedSender(of: id, recipient: 0, at: upstream)
        let transaction = Transaction(
            canary: id, keys.signatures(of: content, at: Clock.wall()) + content, from: tagged ?? sender, to: seed)
        let deadline = Clock.instant() + timeLimit
        return await onLoopAsync { [self] host in
            repeat {
                switch host.withNode({
                    $0.admitCanary(to: seed, by: upstream, isScheduled: isScheduled, at: Clock.now())
                }) {
                case .busy: continue
                case .denied(let reason): return CanaryAttempt(unsent: reason)
                case .granted:
                    var attempt = await deliveries.send(canary: transaction, by: upstream, until: deadline)
                    attempt.signedWith = keys.keys(for: sender.domainKey).map(\.recordName)
                    host.withNode {
                        $0.finishCanary(to: seed, by: upstream, isAccepted: attempt.state == .accepted, at: Clock.now())
                    }
                    return attempt
                }
            } while await host.sleepWhileRunning(.milliseconds(250)) && Clock.instant() < deadline
            return CanaryAttempt(unsent: "the upstream's rate or connection limit left no room")
        }
    }
}
