package import Primitives

// A single node has no other copy to repair a damaged journal from, so it salvages what is readable. Every unfinished
// message is accepted again into a new journal, with its id and its unfinished recipients. A recipient is uncertain if
// one of its attempts or outcomes could lie in a damaged range (`queue.md`, 'Recovery').

/// A message of a damaged journal that must be accepted again.
package struct SalvagedMessage: Hashable, Sendable {
    /// The original accept, whose content refers to offsets in the damaged file. For a bounce it comes from an outcome
    /// frame.
    package var accept: AcceptRecord
    /// The offset of the frame that accepted the message.
    package var offset: UInt64
    /// The unfinished recipients, in order of their indices.
    package var recipients: [SalvagedRecipient]

    package var mayHaveBeenDelivered: Bool { recipients.contains { $0.mayHaveBeenDelivered } }
}

package struct SalvagedRecipient: Hashable, Sendable {
    package var index: UInt32
    /// The retry state from the last outcome.
    package var attemptCount: UInt32 = 0
    package var retryAt: WallTime?
    package var pendingRejection: PendingRejection?
    package var holds = RecipientHolds()
    /// When a cancelled recipient is removed.
    package var restorableUntil: WallTime?
    /// The upstream that the operator chose in place of the configured route.
    package var redirectUpstream: String?
    /// Whether the recipient may already have received the message.
    package var mayHaveBeenDelivered = false
}

/// The messages that can and cannot be recovered from a damaged journal.
package struct SalvageReport: Hashable, Sendable {
    /// The recoverable messages, in the order of their acceptance.
    package var messages: [SalvagedMessage] = []
    /// Unfinished messages whose content lies partly in a damaged range.
    package var messagesWithDamagedContent: [MessageID] = []
    /// Messages whose `accept` frame is lost, but which later frames show as attempted and unfinished. A lost message that no
    /// intact frame mentions cannot be listed.
    package var messagesWithLostAccept: [MessageID] = []
    /// Frame kinds that this version does not know. If there are any, only a newer version may salvage the journal.
    package var unknownFrameKinds: Set<UInt8> = []
}

/// How to interpret bad bytes after the last intact frame. A torn write and a flipped bit in the last frame look the
/// same.
package enum TailInterpretation: Hashable, Sendable {
    /// The bytes are a torn write of uncommitted frames. An uncommitted delivery attempt cannot have sent its final dot.
    case torn
    /// The bad bytes may have been committed frames.
    case damaged
}

/// Replays the intact frames of a damaged journal to find the messages that must be accepted again.
package struct Salvage: Sendable {
    fileprivate struct Message {
        var accept: AcceptRecord
        var offset: UInt64
        /// An element is nil once its recipient is finished.
        var recipients: [SalvagedRecipient?]
        var unfinishedCount: Int
        /// For each recipient, the offset of the last frame that treats it as unfinished.
        var lastSeenOffsets: [UInt64]
        var attempts: [Attempt] = []
        /// Numbers of attempts whose outcome was seen.
        var completedAttemptNumbers: Set<UInt32> = []
        var possiblyDeliveredRecipients: Set<UInt32> = []
        /// The delivered recipients that a `resend` frame may queue again.
        var keptRecipients: Set<UInt32> = []
    }

    fileprivate struct Attempt {
        var number: UInt32
        var offset: UInt64
        var recipients: [UInt32]
    }

    private var messages: [MessageID: Message] = [:]
    private var finished: Set<MessageID> = []
    /// Messages whose accept was not seen, with their recipients that are not known to be finished.
    private var recipientsWithoutAccept: [MessageID: Set<UInt32>] = [:]
    /// Maps the start offset of each intact `body` frame's content to its end.
    private var bodyEndsByOffset: [UInt64: UInt64] = [:]
    private var unknownFrameKinds: Set<UInt8> = []

    package init() {}

    package mutating func add(_ frame: ScannedFrame) {
        switch frame.record {
        case .accept(let accept): begin(accept, at: frame.offset)
        case .attempt(let attempt): begin(attempt, at: frame.offset)
        case .outcome(let outcome):
            endAttempt(outcome, at: frame.offset)
            if let notice = outcome.notice { begin(notice, at: frame.offset) }
        case .hold(let command):
            applyCommand(command, frame.offset) {
                $0?.holds.apply(hold: command)
                $0?.restorableUntil = command.restorableUntil
            }
        case .release(let command):
            applyCommand(command, frame.offset) {
                $0?.holds.apply(release: command)
                $0?.restorableUntil = nil
            }
        case .redirect(let command, let upstream):
            applyCommand(command, frame.offset) { $0?.redirectUpstream = upstream }
        case .cancel(let command): applyCommand(command, frame.offset) { $0 = nil }
        case .discard(let command): applyDiscardOrResend(command, isResent: false, frame.offset)
        case .resend(let command, _): applyDiscardOrResend(command, isResent: true, frame.offset)
        case .body:
            if let content = frame.contentRange { bodyEndsByOffset[content.lowerBound] = content.upperBound }
        case .unknown(let kind): unknownFrameKinds.insert(kind)
        case .checkpoint(let ids):
            // Messages that the checkpoint omits are finished, even if compaction dropped the frames that say so.
            let retained = Set(ids)
            finished.formUnion(Set(messages.keys).union(recipientsWithoutAccept.keys).subtracting(retained))
            messages = messages.filter { retained.contains($0.key) }
            recipientsWithoutAccept = recipientsWithoutAccept.filter { retained.contains($0.key) }
        case .open, .takeover, .replicas, .seal, .retire, .abort, .gap, .position, .cursor, .deferral: break
        case .answered, .uncertain, .note: break
        }
    }

    /// Produces the report from the added frames and the damage that the scan found.
    package consuming func finish(_ scan: ScanResult, tail: TailInterpretation) -> SalvageReport {
        var report = SalvageReport(unknownFrameKinds: unknownFrameKinds)
        report.messagesWithLostAccept = recipientsWithoutAccept.filter { !$0.value.isEmpty }.keys.sorted()
        let gaps = scan.damagedRanges.filter { gap in
            gap.mayContainDeliveryFrame && (tail == .damaged || gap.startOffset < scan.lastIntactFrameEnd)
        }
        for message in messages.values.sorted(by: { ($0.offset, $0.accept.id) < ($1.offset, $1.accept.id) }) {
            if message.unfinishedCount == 0 { continue }
            guard hasContent(message.accept) else {
                report.messagesWithDamagedContent.append(message.accept.id)
                continue
            }
            var recipients = message.recipients.compactMap { $0 }
            let (doubted, certainFrom) = (message.uncertainRecipients, message.firstCertainOffset(gaps))
            for position in recipients.indices {
                let index = recipients[position].index
                recipients[position].mayHaveBeenDelivered =
                    doubted.contains(index) || message.lastSeenOffsets[Int(index)] < certainFrom
            }
            report.messages.append(
                SalvagedMessage(accept: message.accept, offset: message.offset, recipients: recipients))
        }
        report.messagesWithDamagedContent.sort()
        return report
    }

    private mutating func begin(_ accept: AcceptRecord, at offset: UInt64) {
        recipientsWithoutAccept[accept.id] = nil
        guard messages[accept.id] == nil, !finished.contains(accept.id) else { return }
        let indices = accept.recipients.indices.map { UInt32($0) }
        var message = Message(
            accept: accept, offset: offset, recipients: indices.map { SalvagedRecipient(index: $0) },
            unfinishedCount: indices.count, lastSeenOffsets: indices.map { _ in offset })
        if accept.mayHaveBeenDelivered { message.possiblyDeliveredRecipients = Set(indices) }
        messages[accept.id] = message
    }

    private mutating func begin(_ attempt: AttemptRecord, at offset: UInt64) {
        guard messages[attempt.message] != nil else {
            if !finished.contains(attempt.message) {
                recipientsWithoutAccept[attempt.message, default: []].formUnion(attempt.recipientIndices)
            }
            return
        }
        messages[attempt.message]?.attempts.append(
            Attempt(number: attempt.number, offset: offset, recipients: attempt.recipientIndices))
        // An attempt proves a release, even if that frame is lost.
        update(attempt.message, attempt.recipientIndices, offset) {
            $0?.holds.endAll()
            $0?.restorableUntil = nil
        }
    }

    private mutating func endAttempt(_ outcome: OutcomeRecord, at offset: UInt64) {
        guard messages[outcome.message] != nil else {
            if finished.contains(outcome.message) { return }
            for result in outcome.results {
                if result.status.isFinal {
                    recipientsWithoutAccept[outcome.message]?.remove(result.recipientIndex)
                } else {
                    recipientsWithoutAccept[outcome.message, default: []].insert(result.recipientIndex)
                }
            }
            return
        }
        if outcome.attempt > 0 { messages[outcome.message]?.completedAttemptNumbers.insert(outcome.attempt) }
        for result in outcome.results {
            if result.status == .unanswered {
                messages[outcome.message]?.possiblyDeliveredRecipients.insert(result.recipientIndex)
            }
            if result.isKeptForResend { messages[outcome.message]?.keptRecipients.insert(result.recipientIndex) }
            update(outcome.message, [result.recipientIndex], offset) { recipient in
                guard !result.status.isFinal else { return recipient = nil }
                recipient?.attemptCount = result.attemptCount
                recipient?.retryAt = result.retryAt
                recipient?.pendingRejection = result.pendingRejection
                if result.isHeld { recipient?.holds.add(Hold(after: result)) }
                recipient?.redirectUpstream = nil
            }
        }
    }

    private mutating func applyCommand(
        _ command: CommandRecord, _ offset: UInt64, _ change: (inout SalvagedRecipient?) -> Void
    ) {
        // Without the accept, a command does not show which recipients exist or are unfinished, so it is ignored.
        guard let message = messages[command.message] else { return }
        let all = message.accept.recipients.indices.map { UInt32($0) }
        update(command.message, command.recipientIndices.isEmpty ? all : command.recipientIndices, offset, change)
    }

    private mutating func applyDiscardOrResend(_ command: CommandRecord, isResent: Bool, _ offset: UInt64) {
        guard var message = messages.removeValue(forKey: command.message) else { return }
        for recipient in command.recipientIndices where Int(recipient) < message.recipients.count {
            guard message.keptRecipients.remove(recipient) != nil, isResent else { continue }
            message.recipients[Int(recipient)] = SalvagedRecipient(index: recipient)
            message.unfinishedCount += 1
        }
        messages[command.message] = message
        // Even if the `outcome` frame was lost to damage, a `discard` frame proves that the recipient was delivered.
        update(command.message, command.recipientIndices, offset) { if !isResent { $0 = nil } }
    }

    /// Applies `change` to those of the recipients that are unfinished, and drops the message when none is left.
    private mutating func update(
        _ id: MessageID, _ recipients: [UInt32], _ offset: UInt64, _ change: (inout SalvagedRecipient?) -> Void
    ) {
        guard var message = messages.removeValue(forKey: id) else { return }
        for recipient in recipients {
            guard let index = Int(exactly: recipient), message.recipients.indices.contains(index),
                message.recipients[index] != nil
            else { continue }
            change(&message.recipients[index])
            if message.recipients[index] == nil { message.unfinishedCount -= 1 }
            message.lastSeenOffsets[index] = offset
        }
        guard message.unfinishedCount > 0 || !message.keptRecipients.isEmpty else {
            finished.insert(id)
            return
        }
        messages[id] = message
    }

    private func hasContent(_ accept: AcceptRecord) -> Bool {
        guard case .pieces(_, let pieces) = accept.content else { return true }
        return pieces.allSatisfy { piece in
            guard let end = bodyEndsByOffset[piece.offset] else { return false }
            return UInt64(piece.byteCount) <= end - piece.offset
        }
    }
}

extension Salvage.Message {
    /// The recipients whose final dot got no reply, or whose attempt has no outcome.
    fileprivate var uncertainRecipients: Set<UInt32> {
        possiblyDeliveredRecipients.union(
            attempts.filter { !completedAttemptNumbers.contains($0.number) }.flatMap(\.recipients))
    }

    /// A recipient is certain only if a frame at or after this offset shows it as unfinished, which proves that the damaged ranges
    /// hide no attempt or final result for it. `.max` if no frame can prove this.
    fileprivate func firstCertainOffset(_ gaps: [Damage]) -> UInt64 {
        gaps.filter { $0.startOffset > offset }.map { hasAllAttempts(across: $0) ? $0.end : .max }.max() ?? 0
    }

    /// Whether the attempt numbers before and after the damage show that each attempt in between is accounted for.
    private func hasAllAttempts(across gap: Damage) -> Bool {
        guard let next = attempts.filter({ $0.offset >= gap.end }).map(\.number).min() else { return false }
        let seen = Set(attempts.map(\.number)).union(completedAttemptNumbers)
        let last = attempts.filter { $0.offset < gap.startOffset }.map(\.number).max() ?? 0
        return last < next && (last + 1..<next).allSatisfy { seen.contains($0) }
    }
}

extension RecipientResult.Status {
    package var isFinal: Bool {
        switch self {
        case .delivered, .failed, .expired: true
        case .deferred, .notSent, .unanswered: false
        }
    }
}

extension Damage {
    /// A lower bound on the length of an attempt, outcome or cancel frame: header, message id and time. Today's frames
    /// have at least five more bytes, which later versions may omit.
    private static let minimumDeliveryFrameLength: UInt64 = 56

    /// Whether the damaged range could have held an attempt, or a frame that finished a recipient.
    fileprivate var mayContainDeliveryFrame: Bool {
        guard let lostFrameKinds else { return end - startOffset >= Damage.minimumDeliveryFrameLength }
        return lostFrameKinds.contains { kind in
            switch FrameKind(rawValue: kind) {
            case .attempt, .outcome, .cancel, nil: true
            default: false
            }
        }
    }
}
