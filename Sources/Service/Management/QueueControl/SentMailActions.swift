internal import Node
package import NodeServices
internal import Primitives

/// The part of a cancellation that covers sent mail, which a provider's late report would otherwise resend (`queue.md`, 'Kept
/// mail').
extension QueueService {
    /// Discards the kept copies of the selected mail that this node owns, and acts on the resends that have begun meanwhile. It
    /// follows the action on the queued mail, which is more urgent.
    func performOnSentMail(
        _ selection: QueueWalk, _ asked: QueueActionRequest, _ verb: Command.Verb, until deadline: Instant,
        into answer: inout QueueActionAnswer
    ) async {
        var walk = selection
        guard !answer.dryRun else {
            (walk.filter.state, walk.filter.includesDeferredKeptMail) = (.unconfirmed, true)
            repeat {
                answer.notResent.addCount(await walk.nextPage().counted.count)
            } while !walk.isDecidedByIndex && walk.continues(before: deadline)
            return answer.notResent.addCount(walk.remaining)
        }
        walk.filter.sentOnly = true
        let answered = Set(answer.affectedIDs + answer.messages.map(\.id))
        repeat {
            let page = await walk.nextPage()
            answer.unchecked.addCount(page.unchecked)
            for (message, outcome) in await performOnOwned(page, verb, asked, .everything) {
                let id = message.id.description
                if message.hasSelectedCopy, [.sent, .done, .unanswered].contains(outcome) {
                    answer.notResent.addCount(1)
                }
                // Sent mail has an outcome only if it was named, was queued again, or may still be resent.
                let isNamed = !walk.filter.ids.isEmpty && !answered.contains(id)
                guard isNamed || ![.sent, .nothingToDo, .notFound].contains(outcome) else { continue }
                answer.matched += 1
                answer.recordOutcome(outcome.rawValue, id)
            }
        } while walk.continues(before: deadline)
        answer.remaining = walk.remaining
        answer.matched += walk.remaining
    }

    /// Lists the messages with these ids that the action applies to: the queued ones, and for a cancellation also the kept ones.
    package func listTargets(of asked: QueueActionRequest, _ filter: MailFilter, ids: [String])
        async throws(ServiceError) -> QueueListAnswer
    {
        var found = try await listAll(filter, ids: ids)
        guard asked.coversSentMail, found.messages.count < ids.count else { return found }
        var keptOnly = filter
        keptOnly.state = MessageStatus.State.unconfirmed.rawValue
        let (kept, queued) = (try await listAll(keptOnly, ids: ids), Set(found.messages.map(\.id)))
        found.messages += kept.messages.filter { !queued.contains($0.id) }
        found.silent = Set(found.silent + kept.silent).sorted()
        found.unchecked.addCount(kept.unchecked)
        return found
    }

    /// Whether a cancellation has a final outcome for all the mail that it selects.
    package func hasReachedAllMail(_ answer: QueueActionAnswer) async -> Bool {
        guard answer.remaining == 0, answer.isSettled else { return false }
        return await !mayMissMessages(silent: answer.silent)
    }
}

extension QueueActionRequest {
    /// A filter for a state selects only the recipients in that state.
    var coversSentMail: Bool {
        (verb == Command.Verb.cancel.rawValue || discardsKeptMail == true) && filter?.state == nil
    }
}

extension QueueActionAnswer {
    /// Whether no outcome of a cancellation calls for repeating it.
    package var isSettled: Bool {
        Set(outcomes.keys).isSubset(of: ["done", "sent", "unanswered", "notFound", "nothingToDo"])
    }
}

extension MessageStatus {
    /// The recipients for a command. Delivered ones count only if a search for kept mail has selected them.
    var selectedRecipients: [Int] { matchingRecipientIndices ?? recipients.indices.filter { !isDelivered($0) } }

    fileprivate var hasSelectedCopy: Bool { selectedRecipients.contains(where: isDelivered) }

    private func isDelivered(_ position: Int) -> Bool { recipients[position].state == "delivered" }
}
