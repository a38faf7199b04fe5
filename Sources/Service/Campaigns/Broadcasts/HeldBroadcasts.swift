package import Node
package import NodeServices
internal import Primitives

extension CampaignService {
    /// Cancels the broadcasts that a sender's holds cover, which would otherwise resume when the holds end. Returns their ids.
    package func cancelBroadcasts(in scopes: [SenderScope], isDryRun: Bool) async throws(ServiceError) -> [String] {
        guard let key = scopes.first?.user else { return [] }
        let ids = try await broadcastStore.unfinished(at: services.state.time())
            .filter { $0.definition.list.key == key && !$0.isFinished && !$0.isCancelled }
            .filter { $0.matchingHold(among: scopes) != nil }.map(\.id.description)
        for id in ids where !isDryRun { _ = try await cancelBroadcast(id) }
        return ids
    }
}
