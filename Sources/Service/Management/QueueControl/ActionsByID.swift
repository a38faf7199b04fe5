internal import Node
internal import NodeServices
internal import Primitives

/// Actions on messages that a request names. They are looked up in the cluster first, and then go to their owners.
extension QueueService {
    func performOnMessages(
        _ ids: [String], _ asked: QueueActionRequest, _ verb: Command.Verb
    ) async throws(ServiceError) -> QueueActionAnswer {
        let found = try await resolveMessageIDs(ids, asked)
        var answer = QueueActionAnswer(asked, matched: found.messages.count)
        (answer.samples, answer.silent) = (
            found.messages.prefix(3).map((asked.filter ?? .init()).withMatchedRecipients), found.silent
        )
        answer.unchecked = found.unchecked
        // A dry run goes to the owners too, which know the stops and the groups.
        var byOwner: [String: [String]] = [:]
        for message in found.messages {
            guard let owner = message.owner else {
                if !answer.dryRun { answer.recordOutcome(.tryAgain, message.id) }
                continue
            }
            byOwner[owner, default: []].append(message.id)
        }
        for (owner, ids) in byOwner.sorted(by: { $0.key < $1.key }) {
            for part in PeerMessage.idBatches(ids) { await forward(owner, part, asked, into: &answer) }
        }
        return answer
    }

    /// Sends an action to the owner of these messages. Messages that the owner no longer has count as `tryAgain`.
    package func forward(
        _ owner: String, _ ids: [String], _ asked: QueueActionRequest, into answer: inout QueueActionAnswer
    )
        async
    {
        var theirs = asked
        theirs.ids = ids
        guard let response = await performAction(theirs, at: owner) else {
            for id in ids where !answer.dryRun { answer.recordOutcome("noAnswer", id) }
            if !answer.silent.contains(owner) { answer.silent.append(owner) }
            return
        }
        answer.addOutcomes(of: response)
        let lost = ids.count - response.outcomes.values.reduce(0, +)
        if lost > 0, !answer.dryRun { answer.outcomes[CommandAnswer.tryAgain.rawValue, default: 0] += lost }
    }

    /// Throws unless each id or prefix names exactly one message of the cluster.
    private func resolveMessageIDs(_ ids: [String], _ asked: QueueActionRequest) async throws(ServiceError)
        -> QueueListAnswer
    {
        let filter = asked.filter ?? .init()
        var all = QueueListAnswer(matched: 0, messages: [], silent: [])
        var seen: Set<String> = []
        var scope = MailFilter()
        if filter.state == MessageStatus.State.unconfirmed.rawValue { scope.state = filter.state }
        for part in PeerMessage.idBatches(Set(ids).sorted()) {
            var found = try await listTargets(of: asked, scope, ids: part)
            try await requireUniqueMatches(part, in: found, kind: scope.state ?? "queued")
            // A filter narrows the selection further.
            if !filter.isEmpty { found = try await listTargets(of: asked, filter, ids: found.messages.map(\.id)) }
            all.messages += found.messages.filter { seen.insert($0.id).inserted }
            all.unchecked.addCount(found.unchecked)
            all.silent = Set(all.silent + found.silent).sorted()
        }
        all.matched = all.messages.count
        return all
    }

    private func requireUniqueMatches(_ ids: [String], in found: QueueListAnswer, kind: String)
        async throws(ServiceError)
    {
        let known = found.messages.compactMap { ULID(text: $0.id) }
        let whole = Set(known)
        var unknown: String?
        for id in ids {
            let range = try Parse.idRange(id)
            // Look up complete ids in a set, because requests often have thousands of them.
            let isWhole = range.lowerBound == range.upperBound
            let named = isWhole ? whole.contains(range.lowerBound) ? 1 : 0 : known.count(where: range.contains)
            if named > 1 { throw ServiceError("\(id) matches \(named) message ids; give more characters", .conflict) }
            if named == 0 { unknown = unknown ?? id }
        }
        // Report unknown ids last: an ambiguous prefix ends the listing early, which makes later ids look unknown.
        guard let unknown else { return }
        throw await absence("no \(kind) message has the id \(unknown)", silent: found.silent)
    }
}

extension MailFilter {
    fileprivate func withMatchedRecipients(_ message: MessageAnswer) -> MessageAnswer {
        var sample = message
        // Only the owner can evaluate `provider`.
        if provider == nil { sample.matchedRecipients = message.recipients.filter(selects).map(\.address) }
        return sample
    }

    private func selects(_ recipient: MessageAnswer.Recipient) -> Bool {
        // A cancelled recipient may still be restorable.
        if ["delivered", "failed", "expired"].contains(recipient.state) { return false }
        if let to, !SearchPattern(address: to).matches(recipient.address) { return false }
        if let upstream, recipient.upstream != upstream { return false }
        // "waiting" is short for "waiting for upstream".
        return state.map { recipient.state.hasPrefix($0) } ?? true
    }
}
