internal import Node
package import NodeServices
internal import Primitives

/// Applications do not repeat a request after "not found", so a partial view must not conclude it.
extension QueueService {
    /// The error for a message that no responding node has: `notFound` if no other node can have it, otherwise `unavailable`.
    package func absence(_ text: String, silent: [String]) async -> ServiceError {
        let text = text + PeerAnswers.errorSuffix(silent: silent)
        guard await mayMissMessages(silent: silent) else { return ServiceError(text, .notFound) }
        return ServiceError("\(text), but a node that cannot be reached may have it; try again", .unavailable)
    }

    /// Whether a node that has not responded could be the only one to know of a message.
    package func mayMissMessages(silent: [String]) async -> Bool {
        guard reach == .cluster else { return false }
        let (facts, members) = (await services.state.processFacts(), await services.state.membership())
        // A new node knows no peers until they connect.
        guard 1 + members.others.count + members.forgotten.count >= facts.replicaCount else { return true }
        guard !silent.isEmpty else { return false }
        let responding = members.others.filter { !silent.contains($0.name) }
        let partners = members.others.filter { silent.contains($0.name) }.map {
            ($0.name, AbsentNodes.partners(in: $0.gossipText(AbsentNodes.gossipKey)))
        }
        let present = Set(responding.map(\.name) + [facts.name])
        let absent = AbsentNodes(
            partners: Dictionary(uniqueKeysWithValues: partners), present: present, copies: facts.replicaCount)
        guard present.count > silent.count, !silent.contains(where: absent.mayHideMail) else { return true }
        return await isAnyJournalOutOfReach(present: present, silent: silent, asking: responding, facts)
    }

    /// A journal's owner has all its messages, whereas another copy may lack the last ones.
    private func isAnyJournalOutOfReach(
        present: Set<String>, silent: [String], asking responding: [Membership.Member], _ facts: NodeProcessFacts
    ) async -> Bool {
        var journals = await services.state.status().journals.map { journal in
            (
                owner: journal.role == .owner ? facts.name : journal.owner?.node,
                members: journal.copies.map(\.replica.node)
            )
        }
        // Fewer silent nodes cannot be the majority of a journal that this node has no copy of.
        if 2 * silent.count > facts.replicaCount {
            let peers = await services.gatherFromPeers(Endpoints.leases, from: responding, timeout: PeerTimeout.listing)
            guard peers.silent.isEmpty else { return true }
            journals += peers.responses.flatMap(\.answer.leases).map { ($0.owner, $0.members) }
        }
        return journals.contains { $0.members.contains(where: silent.contains) && !present.contains($0.owner ?? "") }
    }
}
