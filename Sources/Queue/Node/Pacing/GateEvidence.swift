internal import Primitives
internal import Routing
internal import SMTP

/// Tells the `Gates` what servers have replied.
extension Node {
    /// A message that is refused again and again is itself the cause, all the more if the server names none.
    private static let maximumEarlyTries: UInt32 = 8
    static let maximumEarlyTriesWithoutReason: UInt32 = 3

    /// - Parameter repeated: The recipients that get another session with this upstream, and so have no result yet.
    mutating func recordAtGates(
        _ results: [SMTP.RecipientResult], of assignment: LaneConnection.AssignedTransaction, at lane: UpstreamID,
        repeated: Set<UInt32>
    ) {
        let job = jobs.job(assignment.job)
        var (delivered, answered): ([GatePath], [GatePath]) = ([], [])
        var refused: [UInt32] = []
        var firstRefusal: GateRefusal?
        for (recipient, result) in zip(assignment.recipients, results) where !repeated.contains(recipient) {
            if result.isDelivered {
                delivered.append(gatePath(of: recipient, in: job, at: lane))
            } else if let refusal = refusal(in: result, of: recipient, job, at: lane, began: assignment.began) {
                firstRefusal = firstRefusal ?? refusal
                refused.append(recipient)
            } else if result.reply != nil {
                answered.append(gatePath(of: recipient, in: job, at: lane))
            }
        }
        if let firstRefusal { record(firstRefusal, of: refused, job, at: lane) }
        if firstRefusal == nil { waits.gates.recordOtherReply(on: answered, at: now.instant) }
        waits.gates.recordDelivery(on: delivered, isFirstTry: isFirstTry(job), at: now.instant)
    }

    /// Records that a direct job got no session with its site.
    mutating func recordAtGates(noSession reply: Reply, for job: Job, at lane: UpstreamID) {
        let meaning = router.classify(
            reply, at: .greeting, job.provider, job.message, job.recipients[0], queue, configuration)
        guard reply.isTransient, !meaning.isCertainGreylisting else { return }
        let refusal = GateRefusal(
            kind: meaning.attribution.isThrottling ? .throttling : .unavailable, levels: .domain ... .domain,
            reply: reply, began: now.instant, isFirstTry: isFirstTry(job))
        record(refusal, of: job.recipients, job, at: lane)
    }

    private mutating func record(_ refusal: GateRefusal, of recipients: [UInt32], _ job: Job, at lane: UpstreamID) {
        let most = refusal.kind == .unexplained ? Self.maximumEarlyTriesWithoutReason : Self.maximumEarlyTries
        let mayRetryEarly = queue[job.message].recipients[Int(recipients[0])].tries <= most
        waits.gates.record(
            refusal, of: mayRetryEarly ? deferredEntry(of: recipients, job.message) : nil,
            on: recipients.map { gatePath(of: $0, in: job, at: lane) }, at: now.instant)
    }

    private func isFirstTry(_ job: Job) -> Bool { queue[job.message].recipients[Int(job.recipients[0])].tries <= 1 }

    /// Nil if the result says nothing about the pace.
    private func refusal(
        in result: SMTP.RecipientResult, of recipient: UInt32, _ job: Job, at lane: UpstreamID, began: Instant
    ) -> GateRefusal? {
        guard let reply = result.reply, !result.isLeftForNextTransaction else { return nil }
        let last = refusal(reply, at: result.stage, of: recipient, job, at: lane, began: began)
        // A broken second address must not hide the reason that the first one gave.
        guard last?.kind == .unexplained, let first = job.deferringAddress, first.upstream == lane else { return last }
        let earlier = refusal(first.reply, at: result.stage, of: recipient, job, at: lane, began: began)
        return earlier?.kind == .unavailable ? earlier : last
    }

    private func refusal(
        _ reply: Reply, at stage: Stage, of recipient: UInt32, _ job: Job, at lane: UpstreamID, began: Instant
    ) -> GateRefusal? {
        let meaning = router.classify(reply, at: stage, job.provider, job.message, recipient, queue, configuration)
        let isDirect = outbound[lane].isDirect
        guard meaning.attribution == .pace || reply.isTransient && !meaning.isCertainGreylisting else { return nil }
        // At MAIL a relay host knows no recipient, and an MX host only its own domains.
        let narrowest: GateScope.Level = stage != .mail ? .mailbox : isDirect ? .domain : .account
        func refusal(_ kind: GateRefusal.Kind, upTo widest: GateScope.Level = .account) -> GateRefusal {
            GateRefusal(kind: kind, levels: narrowest...widest, reply: reply, began: began, isFirstTry: isFirstTry(job))
        }
        switch meaning.attribution {
        case .pace: return refusal(.throttling)
        case .concurrency: return isDirect ? refusal(.throttling) : nil
        // `ReputationBlocks` covers a known provider's block.
        case .upstream: return refusal(isDirect && job.provider == .other ? .unavailable : .unexplained)
        case .destination, .domain:
            // A relay host has a fault of its own if it says so for every domain.
            let isUnreachable =
                reply.saysDestinationIsUnreachable && narrowest != .account
                && !router.monitor.results[lane].defersEverything
            return isUnreachable ? refusal(.unavailable, upTo: .domain) : refusal(.unexplained)
        case .nothing, .connection: return refusal(.unexplained)
        case .recipient, .message, .forbidden, .sender, .access, .account: return nil
        }
    }
}
