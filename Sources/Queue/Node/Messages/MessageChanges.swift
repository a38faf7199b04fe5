internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// How attempts, outcomes and commands change a message: on the owner as it decides them, and on replicas from their frames.
extension Message {
    /// The cap on counts of attempts and tries read from a file, so that incrementing them cannot overflow.
    static let maximumAttemptCount: UInt32 = 1 << 31

    func validRecipientIndices(_ chosen: [UInt32]) -> [Int] {
        chosen.map { Int($0) }.filter { $0 < recipients.count }
    }

    // MARK: On the owner

    /// Returns the attempt's number.
    mutating func beginAttempt(for chosen: [UInt32], at upstream: String) -> UInt32 {
        attempts += 1
        hasAttemptInThisEpoch = true
        for recipient in chosen {
            recipients[Int(recipient)].openAttemptNumber = attempts
            recipients[Int(recipient)].upstream = upstream
        }
        return attempts
    }

    /// Makes recipients wait without counting their current try.
    mutating func undoTry(of chosen: [UInt32], until due: Instant) {
        for recipient in chosen {
            recipients[Int(recipient)].tries -= 1
            recipients[Int(recipient)].state = .waiting(until: due)
        }
    }

    /// Applies a verdict to the recipient's state, and returns the result for the outcome frame.
    mutating func apply(
        _ verdict: Verdict, to recipient: Int, wait: Duration, isReplyCut: Bool, uncertain: UncertainPolicy, _ now: Now
    ) -> Journal.RecipientResult {
        let limit = isReplyCut ? Settlement.maximumShortReplyBytes : Settlement.maximumStoredReplyBytes
        var text = verdict.text
        if text.count > limit { text = Array(text.characterSafePrefix(limit)) }
        let reply = verdict.reply
        var result = Journal.RecipientResult(
            recipientIndex: UInt32(recipient), status: verdict.status, code: UInt16(clamping: reply?.code ?? 0),
            enhanced: reply?.enhanced?.description ?? "", reply: text,
            attemptCount: recipients.read(recipient) { $0.tries })
        recipients[recipient].openAttemptNumber = 0
        recipients[recipient].redirectUpstream = ""
        switch verdict {
        case .delivered: finish(recipient, .delivered)
        case .failed, .bouncedByOperator: finish(recipient, .failed)
        case .suppressed:
            result.isSuppressed = true
            finish(recipient, .failed)
        case .expired: finish(recipient, .expired)
        case .deferredAfterRejection(_, let rejection):
            recipients[recipient].pendingRejection = rejection
            fallthrough
        case .deferred:
            result.retryAt = now.wall + wait
            recipients[recipient].state = .waiting(until: now.instant + wait)
        case .unanswered:
            isUncertain = true
            pendingCommand?.wasUnanswered = true
            if uncertain == .hold {
                result.isHeld = true
                hold(recipient, after: result)
            } else {
                result.retryAt = now.wall + wait
                recipients[recipient].state = .waiting(until: now.instant + wait)
            }
        case .notSent, .stillWaiting:
            // The try is still in progress. After a crash it restarts at once, and must not be counted twice.
            result.retryAt = now.wall
            result.attemptCount = max(result.attemptCount, 1) - 1
        }
        if !recipients.state(recipient).isFinished {
            let line = reply?.description ?? String(decoding: text, as: UTF8.self)
            recipients[recipient].lastReply = String(line.prefix(256))
            result.pendingRejection = recipients[recipient].pendingRejection
        }
        return result
    }

    /// The selected, unfinished recipients. Cancelled ones can only be restored or removed permanently.
    func targetRecipients(of command: Command) -> [Int] {
        let isPermanent = command.verb == .cancel && command.restorableFor == nil
        return recipients.indices.filter { position in
            if recipients[position].isFinished || command.recipients?.contains(position) == false {
                return false
            }
            let isCancelled = scheduledRemoval(of: position) != nil
            return isPermanent || isCancelled == (command.verb == .restore)
        }
    }

    /// Checks the grace periods against the clock, and returns the cancelled recipients to remove now.
    mutating func recipientsDueForRemoval(_ clock: ClockState, isDiskLow: Bool, _ now: Now) -> [Int] {
        for position in restorableRecipients {
            guard let removal = scheduledRemoval(of: position), removal.at <= now.instant,
                let later = clock.postponement(of: removal.time, now)
            else { continue }
            postponeRemoval(of: position, until: later)
        }
        return restorableRecipients.filter { position in
            isDiskLow || scheduledRemoval(of: position).map { $0.at <= now.instant } == true
        }
    }

    // MARK: Commits

    mutating func awaitCommit(for submission: Ticket) { submissionTicket = submission }
    mutating func takeTicket() -> Ticket? { submissionTicket.take() }
    mutating func markCommitted() { isCommitted = true }
    mutating func countAppendedFrame() { uncommittedFrameCount += 1 }

    mutating func countCommittedFrame() {
        assert(uncommittedFrameCount > 0)
        uncommittedFrameCount -= 1
    }

    /// No try begins until `endCommand`.
    mutating func begin(_ command: PendingCommand) { pendingCommand = command }

    @discardableResult
    mutating func endCommand() -> PendingCommand? { pendingCommand.take() }

    // MARK: Kept recipients

    mutating func recordDelivery(of position: Int, by upstream: String) { recipients[position].upstream = upstream }

    mutating func keepDeliveredRecipient(_ position: Int, since time: WallTime) {
        assert(recipients[position].keptSince == nil)
        recipients[position].keptSince = time
        recipients[position].lastDeferral = nil
        keptRecipientCount += 1
    }

    mutating func recordDeferral(_ deferral: KeptMail.DeferralReason, ofKept position: Int) {
        recipients[position].lastDeferral = deferral
    }

    mutating func stopKeeping(_ position: Int) {
        recipients[position].keptSince = nil
        keptRecipientCount -= 1
    }

    // MARK: From frames

    mutating func fold(_ attempt: AttemptRecord) {
        attempts = max(attempts, min(attempt.number, Self.maximumAttemptCount))
        isScheduled = false
        for recipient in attempt.recipientIndices.lazy.map(Int.init) where recipient < recipients.count {
            recipients[recipient].openAttemptNumber = attempt.number
            recipients[recipient].upstream = attempt.upstream
        }
    }

    /// Applies one recipient's result. Unless it is final, `fold(deferral:)` must follow.
    @inline(__always)
    mutating func fold(_ result: Journal.RecipientResult, from upstream: String) {
        let position = Int(result.recipientIndex)
        recipients[position].openAttemptNumber = 0
        recipients[position].redirectUpstream = ""
        recipients[position].tries = min(result.attemptCount, Self.maximumAttemptCount)
        recipients[position].upstream = upstream
        switch result.status {
        case .delivered: finish(position, .delivered)
        case .failed: finish(position, .failed)
        case .expired: finish(position, .expired)
        case .deferred, .notSent, .unanswered: break
        }
    }

    mutating func fold(
        deferral result: Journal.RecipientResult, from upstream: String, until due: Instant,
        _ outbound: borrowing Outbound
    ) {
        let position = Int(result.recipientIndex)
        recipients[position].lastReply = String(
            decoding: Array("\(result.code) \(result.enhanced) ".utf8) + result.reply.characterSafePrefix(256),
            as: UTF8.self)
        // Classifying every reply would slow recovery, so `status` does that when it needs to.
        if result.code >= 400 { recipients[position].delayCause = .unjudged }
        if result.status == .deferred || result.greylistedSource != nil,
            let lane = outbound.index(of: upstream)
        {
            let greylisting = result.greylistedSource.map {
                GreylistedSource(lane: lane, source: outbound[lane].sourceIndex(of: $0))
            }
            recipients[position].greylisting = greylisting
        }
        recipients[position].pendingRejection = result.pendingRejection
        if result.status == .unanswered { isUncertain = true }
        if result.isHeld {
            hold(position, after: result)
        } else if !recipients[position].isFinished, !recipients[position].holds.isHeld {
            recipients[position].state = .waiting(until: due)
        }
    }

    private mutating func hold(_ position: Int, after result: Journal.RecipientResult) {
        recipients[position].holds.add(Hold(after: result))
        recipients[position].state = .held
    }

    // MARK: Commands, on every replica

    /// Applies a `hold`, `release`, `cancel` or `redirect` frame.
    mutating func apply(_ frame: Record, _ shared: inout SharedHolds, _ now: Now) {
        switch frame {
        case .hold(let command):
            // A wall clock jump must not extend the grace period before a cancelled message is removed.
            let removal = command.restorableUntil.map {
                ScheduledRemoval(at: now.instant + min(max(.zero, $0 - now.wall), $0 - command.time), time: $0)
            }
            for position in unfinishedRecipients(of: command) {
                var holds = recipients[position].holds
                holds.apply(hold: command)
                recipients[position].setHolds(shared.shared(holds))
                recipients[position].state = .held
                // Close the open attempt, so that `delivery.uncertain` is not applied to it after the hold is released.
                recipients[position].openAttemptNumber = 0
                scheduleRemoval(of: position, removal)
            }
        case .release(let command):
            for position in unfinishedRecipients(of: command) {
                recipients[position].holds.apply(release: command)
                release(position, command.time, now)
            }
        case .cancel(let command):
            for position in unfinishedRecipients(of: command) { finish(position, .cancelled) }
        case .redirect(let command, let upstream):
            for position in unfinishedRecipients(of: command) { recipients[position].redirectUpstream = upstream }
        default: assertionFailure("not a command")
        }
    }

    private func unfinishedRecipients(of command: CommandRecord) -> [Int] {
        let named =
            command.recipientIndices.isEmpty
            ? Array(recipients.indices) : validRecipientIndices(command.recipientIndices)
        return named.filter { !recipients.state($0).isFinished }
    }

    /// Queues a delivered recipient again, because `upstream` has not passed the message on.
    mutating func requeue(_ position: Int, _ command: CommandRecord, after upstream: String, _ now: Now) {
        unfinishedRecipientCount += 1
        wasResent = true
        recipients[position].state = .waiting(until: now.instant)
        recipients[position].holds.endAll()
        recipients[position].pendingRejection = nil
        recipients[position].becomeDue(at: command.time)
        recipients[position].failedUpstreams.append(upstream)
        recipients[position].lastReply = command.reason.truncated(toBytes: 256)
    }

    // MARK: Uncertain attempts

    mutating func markUncertain() { isUncertain = true }

    mutating func reopenAttempts() {
        for position in recipients.indices { recipients[position].openAttemptNumber = 1 }
    }

    mutating func closeAttempts(of positions: [Int]) {
        for position in positions { recipients[position].openAttemptNumber = 0 }
    }
}
