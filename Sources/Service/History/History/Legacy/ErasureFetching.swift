internal import MailHistory
internal import Node
internal import NodeServices
internal import Relay

extension NodeServices {
    /// Before cluster version 3, a peer may keep its erasures only in `erasures.db`.
    func fetchErasures(from members: [Membership.Member]) async throws(ServiceError) {
        for member in members where member.isReachable {
            var query: Query<HistoryPageParameter> = [.digest: try await withErasures { $0.digest }, .after: ""]
            while let entries: [Erasures.Entry] = try await fetchHistoryPage(
                member, Endpoints.historyErasures.query(query)),
                let last = entries.last?.hash, last > query[.after] ?? ""
            {
                try await storage.historyEvenIfDisabled?.add(entries).unwrapHistoryWrite()
                query[.after] = last
            }
        }
    }
}
