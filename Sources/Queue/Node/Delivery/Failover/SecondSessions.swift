internal import Primitives
internal import Routing
internal import SMTP

/// Repeats a transaction in another session with the same host, if the first session or its address may be why it failed.
///
/// A relay that opens a session for each message, and tries a host's addresses in turn, would deliver such mail at once.
extension Node {
    /// After this time without an answer, the next address gets no further mail.
    private static let secondSessionPatience = Duration.seconds(3)

    /// Prepares the job for a new session if this one allows no more messages, and returns true. A job gets only one such
    /// session for each address, so that a server that always defers cannot cause a loop.
    ///
    /// - Parameter id: The transaction's connection, which may be closed by now.
    mutating func replaceUsedUpSession(
        _ id: ConnectionID, after results: [SMTP.RecipientResult], of key: JobKey, _ source: LaneConnection.ResultOrigin
    ) -> Bool {
        guard !results.contains(where: \.isDelivered), let first = results.first else { return false }
        let isUsedUp = isSessionUsedUp(first, key, source)
        if isUsedUp || isUnsuitableMXSession(id, after: first) { retireConnection(id) }
        guard isUsedUp, results.allSatisfy({ $0.reply == first.reply }), !jobs.job(key).hadStaleConnection else {
            return false
        }
        jobs.record(.staleConnection, for: key)
        return true
    }

    /// Prepares the job for a session with the host's next address. Returns the recipients that get it.
    mutating func tryNextAddress(
        after results: [SMTP.RecipientResult], _ assignment: LaneConnection.AssignedTransaction, on id: ConnectionID,
        _ source: LaneConnection.ResultOrigin
    ) -> [UInt32] {
        let key = assignment.job
        if let first = jobs.read(key, { $0.deferringAddress }) {
            compareAddresses(first, with: id, source, results)
            return []
        }
        guard source.hasOtherAddress, !results.allSatisfy(\.isDelivered), !isSecondSessionHanging(at: source.lane)
        else { return [] }
        let job = jobs.job(key)
        var faults: [(recipient: UInt32, reply: Reply)] = []
        for (recipient, result) in zip(assignment.recipients, results) {
            if let reply = addressFault(in: result, for: recipient, of: job) { faults.append((recipient, reply)) }
        }
        guard let reply = faults.first?.reply else { return [] }
        let deferring = DeferringAddress(upstream: source.lane, address: source.remote, reply: reply)
        guard !results.contains(where: \.isUnanswered) else {
            // The mail may have arrived, so only its retry takes the next address.
            outbound[source.lane].failingAddresses.add(source.remote, deferring.failure, at: now.instant)
            return []
        }
        jobs.record(.deferred(deferring), for: key)
        return faults.map(\.recipient)
    }

    // MARK: The session

    /// Servers word their limit on messages per session in many ways. So any deferral of `MAIL` in a used session may be one, unless
    /// new sessions defer the sender too.
    private mutating func isSessionUsedUp(
        _ result: SMTP.RecipientResult, _ key: JobKey, _ source: LaneConnection.ResultOrigin
    ) -> Bool {
        guard let reply = result.reply, reply.isTransient, result.stage == .mail || reply.mentionsSessionMessageLimit
        else {
            return false
        }
        let sender = queue[jobs.message(of: key)].senderKey
        let place = RecentRefusals.RefusalSource.newSession(
            address: caseInsensitiveHash(Array(source.remote.utf8)), isAtMail: result.stage == .mail)
        guard source.hasAcceptedSender else {
            router.monitor.recordRefusal(of: sender, at: place, now.instant)
            return false
        }
        return !router.monitor.refusedSenders.contains(sender, at: place, now.instant)
    }

    /// Whether the MX host has deferred `MAIL`, or is a backup that took nothing.
    private func isUnsuitableMXSession(_ id: ConnectionID, after result: SMTP.RecipientResult) -> Bool {
        guard let session = outbound.connection(id)?.direct, let reply = result.reply else { return false }
        return !session.hosts.prefers(session.host) || reply.isTransient && result.stage == .mail
    }

    // MARK: The address

    /// Replaces the second address's permanent rejections by the first one's deferral, because an address that is seldom used may be
    /// misconfigured. A verdict on the content stands, and so does an authoritative upstream's or a filter's.
    func overrulingSecondAddress(
        _ results: [SMTP.RecipientResult], of key: JobKey, _ source: LaneConnection.ResultOrigin
    )
        -> [SMTP.RecipientResult]
    {
        guard let first = jobs.read(key, { $0.deferringAddress }), first.isOther(than: source),
            !router.monitor.authoritativeUpstreams.has(upstream: source.lane)
        else { return results }
        let job = jobs.job(key)
        return zip(job.recipients, results).map { recipient, result in
            guard case .failed(let reply) = result.outcome else { return result }
            let meaning = router.classify(
                reply, at: result.stage, job.provider, job.message, recipient, queue, configuration)
            let mayBeFiltered =
                mayBeFilterVerdict(reply, at: result.stage, meaning, for: job, by: source.lane)
                && router.monitor.acceptsOtherMail(source.lane, from: queue[job.message].senderKey, at: now.instant)
            return meaning.attribution == .forbidden || meaning.attribution == .message || mayBeFiltered
                ? result : SMTP.RecipientResult(.deferred(first.reply), at: result.stage)
        }
    }

    /// Other mail follows to the second address only if that has accepted what the first deferred.
    private mutating func compareAddresses(
        _ first: DeferringAddress, with id: ConnectionID, _ second: LaneConnection.ResultOrigin,
        _ results: [SMTP.RecipientResult]
    ) {
        guard first.isOther(than: second) else { return }
        if results.contains(where: \.isDelivered) {
            outbound[second.lane].failingAddresses.remove(second.remote)
            outbound[second.lane].failingAddresses.add(first.address, first.failure, at: now.instant)
        } else if results.contains(where: { $0.isTimeout || $0.isUnanswered }) {
            outbound[second.lane].failingAddresses.add(
                second.remote, AddressFailure(.silence, "no reply"), at: now.instant)
        } else if !second.hasAcceptedSender {
            retireConnection(id)
        }
    }

    /// Whether a next address keeps its first message waiting. More mail would hang there, on connections that other mail needs.
    private func isSecondSessionHanging(at lane: UpstreamID) -> Bool {
        outbound.connectionIDs(to: lane).contains { id in
            guard let connection = outbound.connection(id), connection.avoidedAddress != nil,
                !connection.resultOrigin.hasAcceptedSender
            else { return false }
            return now.instant - connection.lastProgress >= Self.secondSessionPatience
                && (!connection.isReady || connection.currentAssignment != nil)
        }
    }

    /// The reply for a temporary failure that another address might not have. A host's addresses share their limits and
    /// their recipients.
    private func addressFault(in result: SMTP.RecipientResult, for recipient: UInt32, of job: Job) -> Reply? {
        switch result.outcome {
        case .delivered, .failed, .notSent(.tooManyRecipients, _), .notSent(.notPermitted, _): return nil
        case .unanswered(let reason): return Reply(451, 4, 4, 2, reason)
        case .notSent(let reason, nil): return Reply(451, 4, 4, 2, reason.description)
        case .deferred(let reply), .notSent(_, let reply?):
            let meaning = router.classify(
                reply, at: result.stage, job.provider, job.message, recipient, queue, configuration)
            let action = FailoverPolicy.judge(reply, at: result.stage, meaning, FailoverPolicy.Context()).action
            guard case .failOver = action, !meaning.attribution.isThrottling || meaning.isGuessed else { return nil }
            return reply
        }
    }
}

/// The address that has deferred a job in its current try.
struct DeferringAddress: Sendable {
    let upstream: UpstreamID
    let address: String
    let reply: Reply

    func isOther(than source: LaneConnection.ResultOrigin) -> Bool {
        upstream == source.lane && address != source.remote
    }

    var failure: AddressFailure { AddressFailure(.deferral, reply.description) }
}

extension SMTP.RecipientResult {
    fileprivate var isTimeout: Bool { if case .notSent(.timedOut, _) = outcome { true } else { false } }
    fileprivate var isUnanswered: Bool { if case .unanswered = outcome { true } else { false } }
}
