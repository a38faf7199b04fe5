package import Node
package import NodeServices
internal import Primitives

/// Stops the broadcasts that a sender's holds cover, which would otherwise resume when the holds end.
extension CampaignService {
    /// Returns the ids of the cancelled broadcasts. The caller cancels their kept mail with the rest of the holds' mail.
    package func cancelBroadcasts(in scopes: [SenderScope], isDryRun: Bool) async throws(ServiceError) -> [String] {
        let ids = try await broadcasts(in: scopes)
        for id in ids where !isDryRun { _ = try await markCancelled(id) }
        return ids
    }

    /// Returns the ids of the paused broadcasts.
    package func pauseBroadcasts(in scopes: [SenderScope]) async throws(ServiceError) -> [String] {
        let ids = try await broadcasts(in: scopes)
        for id in ids { _ = try await pauseBroadcast(id, defaultReason: "left by a hold on its sender") }
        return ids
    }

    private func broadcasts(in scopes: [SenderScope]) async throws(ServiceError) -> [String] {
        guard let key = scopes.first?.user else { return [] }
        return try await broadcastStore.unfinished(at: services.state.time())
            .filter { $0.definition.list.key == key && !$0.isFinished && !$0.isCancelled }
            .filter { $0.matchingHold(among: scopes) != nil }.map(\.id.description)
    }
}
