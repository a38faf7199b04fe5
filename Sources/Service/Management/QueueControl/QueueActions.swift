internal import Node
package import NodeServices
internal import Primitives

/// Commands on messages. Each command goes to the node that owns the message's journal. If the journal has no owner,
/// the outcome is `tryAgain` (`queue.md`, 'Commands').
extension QueueService {
    /// - Parameter requiresEachID: Whether an id that names no message makes the whole request fail.
    package func performAction(_ asked: QueueActionRequest, for caller: Caller, requiresEachID: Bool = true)
        async throws(ServiceError) -> QueueActionAnswer
    {
        var asked = asked
        asked.by = caller.name
        guard let verb = Command.Verb(rawValue: asked.verb) else {
            let names = Command.Verb.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError("verb: expected one of \(names), got \(asked.verb)")
        }
        // An empty selection must never mean everything.
        let ids = asked.ids ?? []
        guard !ids.isEmpty || !(asked.filter ?? .init()).isEmpty || asked.all == true else {
            throw ServiceError("expected ids, a filter, or \"all\": true")
        }
        guard ids.count <= RequestLimits.messagesPerAction else {
            throw ServiceError("ids: expected at most \(RequestLimits.messagesPerAction) in one request", .tooLarge)
        }
        if let empty = asked.filter?.query.items.first(where: {
            $0.value.isEmpty && ["to", "from", "messageId"].contains($0.name)
        }) {
            throw ServiceError("\(empty.name): an empty filter matches every message; give a value, or select all")
        }
        if verb == .restore {
            asked.filter = asked.filter ?? .init()
            asked.filter?.state = MessageStatus.State.cancelled.rawValue
        }
        if verb == .resend { asked.filter = try await resendFilter(asked.filter ?? .init(), isByID: !ids.isEmpty) }
        if verb != .redirect {
            asked.upstream = nil
        } else {
            let names = await services.state.status().upstreams.map(\.name)
            guard let upstream = asked.upstream, names.contains(upstream) else {
                throw ServiceError(
                    "upstream: expected one of \(names.joined(separator: ", ")), got \(asked.upstream ?? "nothing")")
            }
        }
        if reach == .cluster, let selection = asked.filter { try await services.requireSupport(of: selection) }
        let answer: QueueActionAnswer
        if reach == .local {
            answer = try await performLocally(asked, verb)
        } else if ids.isEmpty || !requiresEachID {
            answer = try await performOnAllNodes(asked, verb)
        } else {
            answer = try await performOnMessages(ids, asked, verb)
        }
        await audit(asked, answer, by: caller)
        return answer
    }

    /// Builds the filter for `resend`. Without ids it must name an upstream, or mail at healthy upstreams would be duplicated.
    private func resendFilter(_ given: MailFilter, isByID: Bool) async throws(ServiceError)
        -> MailFilter
    {
        var filter = given
        filter.state = MessageStatus.State.unconfirmed.rawValue
        guard given.state == nil || given.state == filter.state else {
            throw ServiceError("state: only unconfirmed mail can be resent; for queued mail use retry or redirect")
        }
        let status = await services.state.status()
        guard isByID || status.upstreams.contains(where: { $0.name == filter.upstream }) else {
            let names = status.upstreams.map(\.name).joined(separator: ", ")
            throw ServiceError("upstream: expected the upstream that has not confirmed the mail, one of \(names)")
        }
        return filter
    }

    private func performOnAllNodes(_ asked: QueueActionRequest, _ verb: Command.Verb) async throws(ServiceError)
        -> QueueActionAnswer
    {
        // An invalid filter must fail before any node acts.
        _ = try await QueueWalk(asked.filter ?? .init(), services)
        _ = try asked.reachedMessages()
        // Run on all nodes in parallel, so that a bulk action takes only as long as the slowest node.
        async let peers = performOnPeers(asked)
        var answer = try await performLocally(asked, verb)
        for (node, other) in await peers {
            if let other { answer.add(other) } else { answer.silent.append(node) }
        }
        answer.next?.merge(asked.after ?? [:], uniquingKeysWith: max)
        return answer
    }

    private func performOnPeers(_ asked: QueueActionRequest) async -> [(String, QueueActionAnswer?)] {
        let nodes = await services.otherNodes().map(\.name)
        return await withTaskGroup(of: (String, QueueActionAnswer?).self) { group in
            for node in nodes { group.addTask { (node, await performAction(asked, at: node)) } }
            var answers: [(String, QueueActionAnswer?)] = []
            for await answer in group { answers.append(answer) }
            return answers.sorted { $0.0 < $1.0 }
        }
    }

    /// Asks one node to act on the messages that it owns; nil if the node does not respond.
    func performAction(_ asked: QueueActionRequest, at node: String) async -> QueueActionAnswer? {
        if await node == services.state.processFacts().name, let verb = Command.Verb(rawValue: asked.verb) {
            // Ignore errors: only an invalid filter or id throws, and both were validated when the messages were looked up.
            return try? await performLocally(asked, verb)
        }
        return await services.callPeer(Endpoints.queueAction, asked, on: node, timeout: PeerTimeout.command)
    }
}
