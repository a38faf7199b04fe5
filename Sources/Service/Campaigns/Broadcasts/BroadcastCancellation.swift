internal import EventLoop
internal import Node
internal import NodeServices
internal import Primitives
internal import QueueControl

/// Cancels broadcasts. The run of an unfinished one cancels its messages when it sees the mark in the store.
extension CampaignService {
    /// Long enough for a takeover, and shorter than a client's timeout.
    private static let ownerTimeout = Duration.seconds(20)

    /// Returns once no late report can resend the broadcast's mail. That is all that remains to cancel of a finished one.
    func cancelBroadcast(_ id: String) async throws(ServiceError) -> BroadcastAnswer {
        await services.catchUpStore()
        let broadcast = try await find(id, broadcastStore)
        let isTooLate = broadcast.isFinished && !broadcast.isCancelled
        var answer = isTooLate ? try await describe(broadcast, broadcastStore) : try await markCancelled(id)
        let result = try await cancelSentMail(of: broadcast)
        answer.notResent = result.notResent
        guard isTooLate else { return answer }
        guard result.notResent != nil || result.matched > 0 else { throw Self.alreadyEndedError(broadcast) }
        await audit(.init(broadcast.auditSubject))
        return answer
    }

    func markCancelled(_ id: String) async throws(ServiceError) -> BroadcastAnswer {
        try await changeBroadcast(id) { broadcast, store throws(ServiceError) in try await store.cancel(broadcast.id) }
    }

    private func cancelSentMail(of broadcast: Broadcast) async throws(ServiceError) -> QueueActionAnswer {
        var (action, filter) = (QueueActionRequest(verb: Command.Verb.cancel.rawValue), MailFilter())
        filter.sender = SenderScope(user: broadcast.definition.list.key, broadcast: broadcast.id.description)
        // Leave queued mail to the run. If it found the queue empty before it saw the mark, it would report the mail as sent.
        if !broadcast.isFinished { filter.state = MessageStatus.State.unconfirmed.rawValue }
        (action.filter, action.now) = (filter, true)
        // A caller without an address leaves no second entry in the audit log.
        let issuer = Caller(name: caller.name, reason: "", clientAddress: nil, auditAction: nil)
        action.reason = BroadcastRun.cancellationReason
        let (queue, deadline) = (QueueService(services), Clock.instant() + Self.ownerTimeout)
        var all = QueueActionAnswer(action, matched: 0)
        repeat {
            let result = try await queue.performAction(action, for: issuer)
            all.add(result)
            if await queue.hasReachedAllMail(result) { return all }
            do { try await Task.sleep(for: .milliseconds(200)) } catch { break }
        } while Clock.instant() < deadline
        throw ServiceError(
            "the broadcast \(broadcast.id) is \(broadcast.isFinished ? "over" : "cancelled"), but a node that may keep its "
                + "sent mail for resending has not confirmed; repeat the cancellation", .unavailable)
    }
}
