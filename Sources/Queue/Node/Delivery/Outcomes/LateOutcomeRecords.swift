internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// A transaction that was in flight when this node lost its journal (`protocol.md`, 'Delivering').
struct OrphanedTransaction: Sendable {
    let journal: JournalID
    let epoch: UInt64
    let message: MessageID
    let attempt: UInt32
    let recipients: [UInt32]
    let loggedMessage: LoggedMessage
    let addresses: [UInt32: Address]
    let isReport: Bool

    /// The transaction's final results.
    func outcome(
        of results: [SMTP.RecipientResult], at upstream: String, _ source: LaneConnection.ResultOrigin,
        _ classifier: ReplyClassifier, softBounce: Bool, _ now: Now
    ) -> OutcomeRecord {
        var record = OutcomeRecord(
            message: message, attempt: attempt, time: now.wall,
            upstream: upstream, remoteEndpoint: source.remote, results: [])
        for (recipient, result) in zip(recipients, results) {
            switch result.outcome {
            case .delivered(let reply):
                record.results.append(
                    .finalResult(.delivered, recipient, reply, isReportedOn: source.upstreamSupportsDSN))
            case .failed(let reply) where !softBounce && !isRetried(reply, at: result.stage, source, classifier):
                record.results.append(.finalResult(.failed, recipient, reply))
            default: break
            }
        }
        return record
    }

    /// Whether a permanent reply leaves the message queued: it denies this node access, blocks it, or refuses a report.
    private func isRetried(
        _ reply: Reply, at stage: Stage, _ source: LaneConnection.ResultOrigin, _ classifier: ReplyClassifier
    ) -> Bool {
        let meaning = classifier.classify(reply, at: stage, provider: nil)
        return reply.concernsUpstream(at: stage) || reply.deniesClientHost
            || meaning.attribution.deniesAccess || meaning.attribution == .upstream
            || isReport && !meaning.callsRecipientBad(reply, at: stage, isDirect: source.isDirect)
    }
}

extension Settlement {
    /// The final results that an upstream has given.
    func lateOutcome(of id: MessageID, _ now: Now) -> OutcomeRecord {
        var record = OutcomeRecord(
            message: id, attempt: attempt, time: now.wall,
            upstream: upstream,
            remoteEndpoint: remote, results: [])
        for (recipient, verdict) in verdicts {
            switch verdict {
            case .delivered(let reply):
                record.results.append(.finalResult(.delivered, recipient, reply, isReportedOn: upstreamSupportsDSN))
            case .failed(let reply): record.results.append(.finalResult(.failed, recipient, reply))
            default: break
            }
        }
        return record
    }
}

extension LateOutcome {
    /// Nil if the outcome is malformed or not final.
    func decoded() -> (OutcomeRecord, Verdict)? {
        // A valid outcome has one reply, an upstream name and a host name. Limit its size, because these are copied into a frame.
        guard outcome.count <= 4 * Settlement.maximumStoredReplyBytes,
            case .outcome(let record)? = try? Frame.decodeRecord(
                kind: FrameKind.outcome.rawValue, body: outcome, at: 0, content: .located),
            let result = record.results.first, result.recipientIndex == recipient
        else { return nil }
        let reply = Reply(Int(result.code), EnhancedCode(leading: Array(result.enhanced.utf8)), text: result.reply)
        switch result.status {
        case .delivered: return (record, .delivered(reply))
        case .failed: return (record, .failed(reply))
        default: return nil
        }
    }
}

extension Journal.RecipientResult {
    fileprivate static func finalResult(
        _ status: Journal.RecipientResult.Status, _ recipient: UInt32, _ reply: Reply, isReportedOn: Bool = false
    ) -> Journal.RecipientResult {
        var result = Journal.RecipientResult(
            recipientIndex: recipient, status: status, code: UInt16(clamping: reply.code),
            enhanced: reply.enhanced?.description ?? "",
            reply: Array(reply.text.prefix(Settlement.maximumStoredReplyBytes)))
        result.isDSNDelegated = isReportedOn
        return result
    }
}
