package import Crashes
internal import Platform
internal import Primitives
internal import Synchronization

extension FeedbackRecorder {
    /// Sends a request to one peer, or to all.
    func askPeers(_ request: PeerFeedback.Request, only node: String? = nil) async -> PeerFeedback.Responses {
        await state.withLock { $0.gateway }?.askPeers(request, only: node) ?? PeerFeedback.Responses(isComplete: false)
    }
}

extension PeerFeedback {
    /// Responds to a peer's feedback request. Returns nil for any other request.
    package static func answer(
        _ bytes: [UInt8], with recorder: FeedbackRecorder?, _ quarantine: QuarantinedItems
    ) async -> [UInt8]? {
        guard bytes.first == PeerFeedback.typeByte else { return nil }
        var digest = ItemDigest(clientChecksum: "")
        bytes.withUnsafeBytes { digest.add($0) }
        guard let recorder, !quarantine.contains(digest.id) else { return [] }
        return await ActivityScope(Activity(.request, digest.id, "feedback")).run {
            guard let request = try? PeerFeedback.Request(decoding: bytes) else { return [] }
            // A look at the index costs less than a change of threads.
            if request.verb == .match, !request.searches { return await recorder.answer(request)?.encoded ?? [] }
            return await Task(executorPreference: TaskPool.shared) { await recorder.answer(request)?.encoded ?? [] }
                .value
        }
    }
}
