internal import MailHistory
package import NodeServices
package import Primitives
internal import SMTP
internal import SQLiteDatabase
internal import Store

extension HistoryService {
    /// Erases an address on this node and, unless `queryScope` is `.local`, on all other nodes.
    ///
    /// - Parameters:
    ///   - time, key: Set by the node that forwards the erasure. All nodes must record the same entry, or each node would treat
    ///     the others' entries as new erasures.
    ///   - progress: Gets the fraction of this node's history that has been searched.
    ///   - eraseContacts: Removes the address from this node's lists.
    package func erase(
        _ asked: EraseRequest, at time: WallTime?, key: String?, for caller: Caller,
        progress: @escaping @Sendable (Double) -> Void,
        eraseContacts: (String) async throws(ServiceError) -> Void
    ) async throws(ServiceError) -> EraseAnswer {
        let address = try Parse.mailbox(asked.address, "address")
        let (now, ownKey) = (await services.state.time(), try await services.withErasures { $0.currentHashKey })
        let (time, key) = (time ?? now, key ?? ownKey)
        let forwarded = Endpoints.erase.appending([ErasureParameter.at: time.rfc3339, .key: key])
        let members = queryScope == .local ? [] : await services.otherNodes()
        // Erase on the peers concurrently, since each node may take seconds to rewrite its files.
        async let responses = services.gatherFromPeers(forwarded, asked, from: members, timeout: PeerTimeout.command)
        var answer = try await eraseLocally(address, at: time, key: key, progress, eraseContacts)
        let peers = await responses
        for (_, other) in peers.responses {
            answer.removed = max(answer.removed, other.removed)
            answer.remains += other.remains
        }
        answer.silent += peers.silent
        // The audit log must not keep the erased address.
        await services.audit(
            .init("an address @\(address.split(atLast: "@")?.after ?? "")", count: answer.removed), by: caller)
        return answer
    }

    /// Erases the address from all data that queries can return. `ErasureSweeper` clears the other files afterwards.
    private func eraseLocally(
        _ address: String, at time: WallTime, key: String, _ progress: @escaping @Sendable (Double) -> Void,
        _ eraseContacts: (String) async throws(ServiceError) -> Void
    ) async throws(ServiceError) -> EraseAnswer {
        var answer = EraseAnswer(removed: 0, remains: [], silent: [])
        let node = await services.state.processFacts().name
        // Remove the contacts first: the sweep begins as soon as the erasure is recorded, and must find them gone.
        do throws(ServiceError) {
            try await eraseContacts(address)
        } catch {
            answer.remains.append("possibly lists on \(node), which cannot be updated: \(error.text)")
        }
        // Use `storage.historyFiles`, so that files left from before the history was disabled are erased too.
        answer.removed =
            try await services.storage.historyEvenIfDisabled?.erase(address, at: time, key: key, progress: progress)
            .unwrapHistoryWrite() ?? 0
        if let entry = services.storage.historyEvenIfDisabled?.erasures.entry(for: address, at: time, key: key) {
            answer.id = entry.id
            // Errors can be ignored: the store logs them, and `ErasureExchange` writes the entry later.
            try? await services.stores.main.merge([entry.storeEntry])
        }
        // Compact now: messages moved from a damaged journal may be in a newer one, which `ErasureSweeper` would skip.
        await services.journalMaintenance.compactOwnedJournals()
        do throws(DatabaseError) {
            try await services.storage.storeNotedResponses()
            for spelling in spellings(of: address) { try await services.idempotencyLog.erase(spelling) }
        } catch {
            answer.remains.append(
                "possibly responses to idempotent requests on \(node), which cannot be updated: \(error)")
        }
        do throws(DatabaseError) {
            let names = try await services.journalMaintenance.damagedFiles()
            answer.remains += names.map { "possibly \($0) on \(node), until you delete it" }
        } catch {
            answer.remains.append("possibly damaged files on \(node), which could not be listed: \(error)")
        }
        return answer
    }

    /// The nodes that have not finished the erasure.
    package func progress(ofErasure id: String, _ replicator: HistoryReplicator, _ sweeper: ErasureSweeper)
        async throws(ServiceError) -> ErasureProgressAnswer
    {
        guard let progress = try await services.withErasures({ $0.progress(of: id) }) else {
            throw ServiceError("\(id) is not the id of an erasure, as POST mail/erase returns it")
        }
        if progress == .unknown { replicator.wake() }
        let history = services.storage.historyEvenIfDisabled
        let reason: String? =
            switch progress {
            case .unknown: "has not received the erasure yet"
            case .pending:
                history?.failure.map { "failed: \($0)" }
                    ?? ErasureSweeper.step(
                        "rewriting the message history", remaining: history?.condition.daysToMaintain)
            case .unswept: sweeper.currentActivity
            case .complete: nil
            }
        let me = await services.state.processFacts().name
        var waiting = reason.map { [ErasureProgressAnswer.Node(node: me, reason: $0)] } ?? []
        if queryScope == .cluster {
            let peers = await services.gatherFromPeers(Endpoints.erasureProgress[id], timeout: PeerTimeout.listing)
            waiting += peers.responses.flatMap(\.answer.waitingFor)
            waiting += peers.silent.map { ErasureProgressAnswer.Node(node: $0, reason: "not responding") }
        }
        return ErasureProgressAnswer(waitingFor: waiting.sorted { $0.node < $1.node })
    }
}
