internal import EventLoop
internal import EventStore
internal import FeedbackRecording
internal import Node
internal import Platform
internal import Primitives
internal import SMTP
internal import Store
internal import Submission
internal import Suppressions

/// Connects the `FeedbackRecorder` to the node.
struct FeedbackHost: FeedbackGateway {
    private let host: NodeHost
    private let pipeline: Pipeline
    private let confirmations = Batcher<Never, Bool>()

    init(_ host: NodeHost, _ pipeline: Pipeline) { (self.host, self.pipeline) = (host, pipeline) }

    func applyFeedback(_ events: [FeedbackEvent]) async -> Bool {
        guard events.contains(where: { $0.kind == .bounced || $0.kind == .complained }) else {
            host.loop.post { _ in host.feed(events.map(NodeEvent.feedback)) }
            return false
        }
        return await host.loop.perform {
            for var event in events {
                // If the provider remembers a complaint about list mail, other mail must stay possible.
                if event.cause?.isProviderSuppression == true, !event.isRecordedAsUnsubscribe {
                    event.isRecordedAsUnsubscribe =
                        await host.consent(of: event.recipient, toList: MailingList.wildcardName, user: event.user)
                        == .complained
                }
                host.feed(.feedback(event))
            }
            guard host.storeHost.suppressions.hasPendingChanges else { return false }
            // `confirmSuppressions` reports a failure.
            _ = await host.storeHost.suppressions.flush()
            return true
        }
    }

    func confirmSuppressions() async -> Bool {
        // Shorter than providers wait for a response.
        let timeout = Duration.seconds(5)
        return await confirmations.run([]) { _ in
            await host.loop.perform {
                guard await host.storeHost.suppressions.flush() else { return false }
                // No sender waits for this response, so a distant node need not slow every report.
                return await host.storeHost.store.waitUntilDurable(within: timeout)
            }
        }
    }

    func applyToKeptMail(_ matches: [RecipientReport]) async -> [KeptVerdict] {
        await host.loop.perform { await host.applyToKeptMail(matches) }
    }

    func submitBounce(_ make: @escaping @Sendable (MessageID, DKIMSigner) -> PendingSubmission) async -> Bool {
        await host.loop.perform {
            let bounce = make(host.allotMessageID(), pipeline.signer)
            guard case .queued = await bounce.submit(to: pipeline, at: Clock.wall()) else { return false }
            return true
        }
    }

    func eventLog() async -> EventLog { await host.loop.perform { host.eventHost.eventLog } }

    func unsubscriptions() async -> Unsubscriptions {
        Unsubscriptions(store: await host.loop.perform { host.storeHost.store })
    }

    func askPeers(_ request: PeerFeedback.Request, only node: String?) async -> PeerFeedback.Responses {
        await host.loop.perform { await askPeersOnLoop(request, only: node) }
    }

    private func askPeersOnLoop(_ request: PeerFeedback.Request, only node: String?) async -> PeerFeedback.Responses {
        let bytes = request.encoded
        var responses = PeerFeedback.Responses()
        await withTaskGroup(of: (String, [UInt8]?).self) { group in
            for peer in host.livePeers where peer.node == node ?? peer.node {
                group.addTask {
                    await host.loop.perform {
                        (peer.node, await host.peerRequests.ask(peer, bytes, timeout: request.verb.timeout))
                    }
                }
            }
            for await case (let name, let body?) in group {
                // A peer that cannot answer sends an empty response.
                responses.byNode[name] = try? PeerFeedback.Response(decoding: body, to: request.verb)
            }
        }
        responses.isComplete = node == nil ? areAllPeers(Set(responses.byNode.keys)) : !responses.byNode.isEmpty
        return responses
    }

    /// False also on a new node, which knows no peers until they connect.
    private func areAllPeers(_ names: Set<String>) -> Bool {
        let members = host.withNode { Membership(peers: $0.peerStatuses(at: Clock.now()), me: $0.replica.node) }
        let knownCount = 1 + members.others.count + members.forgotten.count
        return !host.sendingKeys.isCatchingUp && knownCount >= host.withNode({ $0.wantedCopies })
            && members.others.allSatisfy { names.contains($0.name) }
    }
}
