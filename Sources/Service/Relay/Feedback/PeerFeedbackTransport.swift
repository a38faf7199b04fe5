internal import Crashes
internal import EventLoop
internal import Node
internal import Platform
internal import Primitives
internal import Submission
internal import Synchronization

extension FeedbackRecorder {
    /// Sends a request to one peer, or to all.
    func askPeers(_ request: PeerFeedback.Request, only node: String? = nil) async -> PeerFeedback.Responses {
        await state.withLock { $0.nodeCallbacks }?.askPeers(request, node) ?? PeerFeedback.Responses(isComplete: false)
    }
}

/// Carries `PeerFeedback` messages. Call these functions on the loop.
extension NodeHost {
    func askPeers(_ request: PeerFeedback.Request, only node: String?) async -> PeerFeedback.Responses {
        let bytes = request.encoded
        var responses = PeerFeedback.Responses()
        await withTaskGroup(of: (String, [UInt8]?).self) { group in
            for peer in livePeers where peer.node == node ?? peer.node {
                group.addTask {
                    await self.loop.perform {
                        (peer.node, await self.peerRequests.ask(peer, bytes, timeout: request.verb.timeout))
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
        let members = withNode { Membership(peers: $0.peerStatuses(at: Clock.now()), me: $0.replica.node) }
        let knownCount = 1 + members.others.count + members.forgotten.count
        return !sendingKeys.isCatchingUp && knownCount >= withNode({ $0.wantedCopies })
            && members.others.allSatisfy { names.contains($0.name) }
    }

    /// Responds to a peer's feedback request. Returns nil for any other request.
    func answerFeedback(_ bytes: [UInt8]) async -> [UInt8]? {
        guard bytes.first == PeerFeedback.typeByte else { return nil }
        var digest = ItemDigest(clientChecksum: "")
        bytes.withUnsafeBytes { digest.add($0) }
        guard let recorder = feedbackRecorder, !quarantine.contains(digest.id) else { return [] }
        return await ActivityScope(Activity(.request, digest.id, "feedback")).run {
            guard let request = try? PeerFeedback.Request(decoding: bytes) else { return [] }
            // A look at the index costs less than a change of threads.
            if request.verb == .match, !request.searches { return await recorder.answer(request)?.encoded ?? [] }
            return await Task(executorPreference: TaskPool.shared) { await recorder.answer(request)?.encoded ?? [] }
                .value
        }
    }
}
