package import Node
package import NodeServices
internal import Primitives

extension CampaignService {
    /// Cancels the started broadcasts that a sender's holds cover. Otherwise they would queue the rest of their lists.
    package func cancelBroadcasts(in scopes: [SenderScope]) async throws(ServiceError) {
        guard let key = scopes.first?.user else { return }
        var ids: [String] = []
        try await broadcastStore().forEach(before: "~", of: key, at: services.state.time()) { broadcast in
            let id = broadcast.id.description
            let isHeld = scopes.contains {
                $0.broadcast == id || $0 == $0.sender && broadcast.progress.cursor.queued > 0
            }
            if isHeld, !broadcast.isFinished, !broadcast.isCancelled { ids.append(id) }
            return true
        }
        for id in ids { _ = try await cancelBroadcast(id) }
    }
}
