internal import Node
internal import NodeServices
internal import Primitives

extension AdminAPI {
    /// `baton cluster accept-loss`. It changes only this node, whose copy the other nodes then fetch.
    func acceptLossOfStops(_ request: RoutedRequest) async throws(ServiceError) -> DoneAnswer {
        let node = await services.state.processFacts().name
        let lost = await services.storage.unreadableStopSources().map(\.name).joinedAsList("and")
        await audit(.init("\(lost.isEmpty ? "nothing" : lost) of \(node)"), request)
        guard !lost.isEmpty else { return DoneAnswer(text: "\(node) has its opt-outs and rules; nothing was changed") }
        try await services.storage.endWaitForStopSources().unwrapStoreResult()
        guard await services.storage.unreadableStopSources().isEmpty else {
            throw ServiceError("\(node) is still fetching them from a node that has them; see baton status", .conflict)
        }
        return DoneAnswer(text: "the waiting mail is being sent, with the \(lost) that are left")
    }
}
