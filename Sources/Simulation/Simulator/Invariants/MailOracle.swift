import Journal
import Primitives
import SMTP

struct AttemptKey: Hashable {
    var journal: JournalID
    var message: MessageID
    var number: UInt32
}

/// The true state of one message, gathered from its client, its committed frames and the upstreams.
struct TrackedMessage {
    enum SubmissionResult: Equatable {
        /// The client has had no reply, so the message may or may not have been accepted.
        case unknown
        case queued
        /// The client got a rejection. The message may still be delivered if its journal changed owner meanwhile.
        case refused
        /// A bounce or other delivery report, created by an outcome frame.
        case notice(of: MessageID)
    }

    enum FinalState: String { case delivered, failed, expired, cancelled }

    struct Delivery {
        var attempt: AttemptKey
        var upstream: String
        var at: Instant
        /// Whether the upstream supports DSN, and so sends any further reports to the sender itself.
        var upstreamSupportsDSN = false
    }

    struct Recipient {
        var address: [UInt8]
        /// Each time that an upstream accepted the message for this recipient.
        var deliveries: [Delivery] = []
        /// Whether an upstream rejected this recipient, or the whole message, with a 5xx reply.
        var isRefused = false
        /// The recipient's final state according to committed frames; nil while it is unfinished.
        var finalState: FinalState?
        /// When the outcome of its delivery was committed, which can be long after the upstream accepted it.
        var deliveryCommittedAt: Instant?
        var isHeld = false
        /// Whether a committed `uncertain` frame names it.
        var isMarkedUncertain = false
        var cancelAsked = false
        var bounceAsked = false
        var tries: UInt32 = 0
        /// The last deferral by an upstream or a domain.
        var deferral: (upstream: String, reply: Reply, isGreylisting: Bool, isFailover: Bool)?
        /// The upstream whose last 5xx reply may be a filter's verdict, which no other upstream may evade.
        var filteringUpstream: String?
        /// The actual delivery result at each upstream that sends feedback, by upstream name.
        var resultsByUpstream: [String: UpstreamFeedbackReport.DeliveryResult] = [:]
        var keptForResend: (attempt: AttemptKey, upstream: String, since: WallTime)?
        var resentFromUpstreams: Set<String> = []
        /// The attempts that were reported as blocked, and that a node treated as bounced instead of resending.
        var bouncedAttempts: [AttemptKey] = []

        /// Whether the recipient is finished for certain. A kept recipient that was blocked may have an uncommitted `resend` frame.
        var isSettled: Bool {
            finalState != nil && keptForResend.map { resultsByUpstream[$0.upstream] != .blocked } ?? true
        }
    }

    let id: MessageID
    let reversePath: [UInt8]?
    /// The exact bytes that an upstream must receive: the added header fields, then the content.
    let content: [UInt8]
    let isEightBit: Bool
    let isInternationalized: Bool
    let options: EnvelopeOptions
    var submittedAt: Instant
    var answer = SubmissionResult.unknown
    var recipients: [Recipient]
    /// The journals with a committed accept of the message, and the time and epoch of the first accept.
    var journals: [JournalID] = []
    var acceptedAt: WallTime?
    var acceptEpoch: UInt64 = 0
    /// The newest frame about the message, and whether that frame is committed.
    var newestFrame: FrameKey?
    var isNewestFrameCommitted = true
    var attempts: [AttemptKey] = []
    /// Whether any try has ended, even one that failed because the domain was unreachable.
    var wasTried = false
    var wasListedAsUncertain = false
    /// Whether bits in one of the message's frames were flipped, so that it may be lost or delivered twice.
    var isDamaged = false
    /// Whether the operator released the message, which permits resending it to uncertain recipients.
    var wasReleased = false
    /// Whether the operator asked for a retry, even if the command had no effect.
    var retryAsked = false
    private let recipientIndexByAddress: [[UInt8]: Int]

    init(
        id: MessageID, reversePath: [UInt8]?, recipients: [[UInt8]], content: [UInt8], isEightBit: Bool = false,
        isInternationalized: Bool = false, options: EnvelopeOptions = EnvelopeOptions(), submittedAt: Instant
    ) {
        self.id = id
        self.reversePath = reversePath
        self.content = content
        self.isEightBit = isEightBit
        self.isInternationalized = isInternationalized
        self.options = options
        self.submittedAt = submittedAt
        self.recipients = recipients.map { Recipient(address: $0) }
        recipientIndexByAddress = Dictionary(zip(recipients, recipients.indices)) { first, _ in first }
    }

    var isDeliveryReport: Bool { if case .notice = answer { true } else { false } }
    /// Whether Baton is responsible for the message: its client got a 250, or it is a report in a committed frame.
    var isDeliveryOwed: Bool { answer == .queued || (isDeliveryReport && !journals.isEmpty) }
    var isFinished: Bool { recipients.allSatisfy { $0.finalState != nil } }
    var isPending: Bool { recipients.contains { $0.finalState == nil && !$0.isHeld } }
    var isHeld: Bool { recipients.contains { $0.finalState == nil && $0.isHeld } }

    func index(of address: [UInt8]) -> Int? { recipientIndexByAddress[address] }
}

/// Identifies a frame. An epoch has one owner, which writes each offset of the journal once.
struct FrameKey: Hashable {
    var journal: JournalID
    var epoch: UInt64
    var offset: UInt64
}

/// The test oracle for mail: what clients, upstreams and committed frames show, recorded independently of the nodes.
struct MailOracle {
    struct Attempt {
        var recipients: [[UInt8]]
        /// The recipients for which this attempt has no committed outcome.
        var pendingRecipients: [[UInt8]]
        var epoch: UInt64
    }

    private(set) var messageIDsInOrder: [MessageID] = []
    var messages: [MessageID: TrackedMessage] = [:]
    /// The byte range and messages of each committed frame. It shows which messages a bit flip in a journal's only copy affects.
    var committedFrameRanges: [JournalID: [(offset: UInt64, end: UInt64, messages: [MessageID])]] = [:]
    var attempts: [AttemptKey: Attempt] = [:]
    /// The attempts without a committed outcome.
    var openAttempts: Set<AttemptKey> = []
    var unansweredAttempts: Set<AttemptKey> = []
    /// The attempts that were open when their journal changed owner.
    var attemptsOpenAtTakeover: Set<AttemptKey> = []
    /// Operator commands, identified by their unique reasons. `committedCommands` holds those committed, and `refused`
    /// those refused.
    var committedCommands: Set<String> = []
    var refusedCommands: Set<String> = []
    /// The recipient list of each accept, by journal. It resolves the recipient indices of later frames.
    var recipientsByJournal: [JournalID: [MessageID: [[UInt8]]]] = [:]
    /// The unfinished messages that Baton is responsible for (`isDeliveryOwed`).
    var unfinished: [MessageID] {
        messageIDsInOrder.filter { messages[$0].map { $0.isDeliveryOwed && !$0.isFinished } ?? false }
    }

    mutating func add(_ message: TrackedMessage) {
        guard messages[message.id] == nil else { return }
        messages[message.id] = message
        messageIDsInOrder.append(message.id)
    }

    func recipients(of message: MessageID, in journal: JournalID) -> [[UInt8]] {
        recipientsByJournal[journal]?[message] ?? messages[message]?.recipients.map(\.address) ?? []
    }

    /// Translates a frame's recipient numbers to positions in the tracked message.
    func recipientIndices(_ numbers: [UInt32], of message: MessageID, in journal: JournalID) -> [Int] {
        let all = recipients(of: message, in: journal)
        return numbers.compactMap { Int($0) < all.count ? messages[message]?.index(of: all[Int($0)]) : nil }
    }

    /// Whether an upstream may have accepted this attempt without any node knowing it.
    func isUncertain(_ attempt: AttemptKey) -> Bool {
        attemptsOpenAtTakeover.contains(attempt) || unansweredAttempts.contains(attempt)
    }

    /// Marks the messages of the frame at this offset as damaged, and returns them.
    mutating func markDamaged(_ journal: JournalID, at offset: Int) -> [MessageID] {
        let hit =
            committedFrameRanges[journal]?.filter { Int($0.offset) <= offset && offset < Int($0.end) }.flatMap(
                \.messages) ?? []
        for id in hit { messages[id]?.isDamaged = true }
        return hit
    }

    /// Records that a frame about these messages was written, but is not yet committed.
    mutating func recordUncommittedFrame(_ key: FrameKey, about ids: [MessageID]) {
        for id in ids {
            messages[id]?.newestFrame = key
            messages[id]?.isNewestFrameCommitted = false
        }
    }
}

// Applies committed frames, in journal order.
extension MailOracle {
    mutating func apply(_ record: Record, _ frame: FrameKey, end: UInt64, at time: Instant) {
        let journal = frame.journal
        for id in record.messages where messages[id]?.newestFrame == frame {
            messages[id]?.isNewestFrameCommitted = true
        }
        committedFrameRanges[journal, default: []].append((frame.offset, end, record.messages))
        if let reason = record.commandReason { committedCommands.insert(reason) }
        switch record {
        case .accept(let accept): applyAccept(accept, frame)
        case .attempt(let attempt):
            let key = AttemptKey(journal: journal, message: attempt.message, number: attempt.number)
            let all = recipients(of: attempt.message, in: journal)
            let named = attempt.recipientIndices.compactMap { Int($0) < all.count ? all[Int($0)] : nil }
            attempts[key] = Attempt(recipients: named, pendingRecipients: named, epoch: frame.epoch)
            messages[attempt.message]?.attempts.append(key)
            openAttempts.insert(key)
        case .outcome(let outcome): applyOutcome(outcome, frame, at: time)
        case .uncertain(let command):
            let all = Array(messages[command.message]?.recipients.indices ?? 0..<0)
            let named = recipientIndices(command.recipientIndices, of: command.message, in: journal)
            for index in named.isEmpty ? all : named {
                messages[command.message]?.recipients[index].isMarkedUncertain = true
            }
        case .takeover: attemptsOpenAtTakeover.formUnion(openAttempts.filter { $0.journal == journal })
        case .cancel(let command):
            updateRecipients(command, in: journal) { if $0.finalState == nil { $0.finalState = .cancelled } }
        case .hold(let command): updateRecipients(command, in: journal) { $0.isHeld = true }
        case .release(let command): updateRecipients(command, in: journal) { $0.isHeld = false }
        case .discard(let command):
            for index in recipientIndices(command.recipientIndices, of: command.message, in: journal) {
                messages[command.message]?.recipients[index].keptForResend = nil
            }
        case .resend(let command, let upstream):
            for index in recipientIndices(command.recipientIndices, of: command.message, in: journal) {
                guard var recipient = messages[command.message]?.recipients[index] else { continue }
                (recipient.keptForResend, recipient.finalState) = (nil, nil)
                recipient.resentFromUpstreams.insert(upstream)
                recipient.deliveries.removeAll { $0.upstream == upstream }
                messages[command.message]?.recipients[index] = recipient
            }
        default: break
        }
    }

    private mutating func applyAccept(_ accept: AcceptRecord, _ frame: FrameKey) {
        let journal = frame.journal
        recipientsByJournal[journal, default: [:]][accept.id] = accept.recipients
        if case .pieces(_, let pieces) = accept.content {
            for piece in pieces {
                // Include the frame's header and the stream number, which precede the piece.
                let start = piece.offset - min(piece.offset, UInt64(FrameHeader.size) + 10)
                committedFrameRanges[journal, default: []].append(
                    (start, piece.offset + UInt64(piece.byteCount), [accept.id]))
            }
        }
        if messages[accept.id]?.journals.contains(journal) == false { messages[accept.id]?.journals.append(journal) }
        if messages[accept.id]?.acceptedAt == nil {
            messages[accept.id]?.acceptedAt = accept.time
            messages[accept.id]?.acceptEpoch = frame.epoch
        }
    }

    private mutating func applyOutcome(_ outcome: OutcomeRecord, _ frame: FrameKey, at time: Instant) {
        let journal = frame.journal
        let key = AttemptKey(journal: journal, message: outcome.message, number: outcome.attempt)
        messages[outcome.message]?.wasTried = true
        let all = recipients(of: outcome.message, in: journal)
        // A late outcome may cover only one of the attempt's recipients.
        let named = Set(
            outcome.results.compactMap { Int($0.recipientIndex) < all.count ? all[Int($0.recipientIndex)] : nil })
        attempts[key]?.pendingRecipients.removeAll { named.contains($0) }
        if attempts[key]?.pendingRecipients.isEmpty ?? true { openAttempts.remove(key) }
        for result in outcome.results where Int(result.recipientIndex) < all.count {
            guard let index = messages[outcome.message]?.index(of: all[Int(result.recipientIndex)]) else { continue }
            var final: TrackedMessage.FinalState?
            switch result.status {
            case .delivered: final = .delivered
            case .failed: final = .failed
            case .expired: final = .expired
            case .unanswered: unansweredAttempts.insert(key)
            case .deferred, .notSent: break
            }
            messages[outcome.message]?.recipients[index].isHeld = result.isHeld
            messages[outcome.message]?.recipients[index].tries = result.attemptCount
            if result.code >= 400, final == nil {
                let enhanced = EnhancedCode(leading: Array(result.enhanced.utf8))
                let reply = Reply(Int(result.code), enhanced, text: result.reply)
                messages[outcome.message]?.recipients[index].deferral =
                    (outcome.upstream, reply, result.greylistedSource != nil, result.status == .notSent)
            }
            if result.code >= 500 {
                let isVerdict = result.pendingRejection?.onlyUpstream == outcome.upstream
                messages[outcome.message]?.recipients[index].filteringUpstream = isVerdict ? outcome.upstream : nil
            }
            if result.isKeptForResend {
                messages[outcome.message]?.recipients[index].keptForResend = (key, outcome.upstream, outcome.time)
            }
            if final == .delivered { messages[outcome.message]?.recipients[index].deliveryCommittedAt = time }
            if let final { messages[outcome.message]?.recipients[index].finalState = final }
        }
        if let notice = outcome.notice { applyAccept(notice, frame) }
    }

    private mutating func updateRecipients(
        _ command: CommandRecord, in journal: JournalID, _ change: (inout TrackedMessage.Recipient) -> Void
    ) {
        guard var message = messages[command.message] else { return }
        let all = recipients(of: command.message, in: journal)
        let named = command.recipientIndices.compactMap { Int($0) < all.count ? all[Int($0)] : nil }
        for index in message.recipients.indices
        where message.recipients[index].finalState == nil
            && (command.recipientIndices.isEmpty || named.contains(message.recipients[index].address))
        {
            change(&message.recipients[index])
        }
        messages[command.message] = message
    }
}

extension Record {
    /// The reason of the operator's command that wrote this record, if any.
    fileprivate var commandReason: String? {
        switch self {
        case .hold(let command), .release(let command), .cancel(let command), .redirect(let command, _): command.reason
        case .outcome(let outcome) where outcome.attempt == 0:
            outcome.results.first.map { String(decoding: $0.reply, as: UTF8.self) }
        default: nil
        }
    }

    var summary: String {
        switch self {
        case .open: "open"
        case .takeover: "takeover"
        case .replicas: "replicas"
        case .seal: "seal"
        case .retire: "retire"
        case .checkpoint(let retained): "checkpoint, retaining \(retained.map(\.abbreviation))"
        case .answered(let offset, let isFinal): "answered up to \(offset)\(isFinal ? ", final" : "")"
        case .uncertain(let command): "uncertain \(command.message.abbreviation) \(command.recipientIndices)"
        case .note(let note): "note \(note.id.abbreviation) on \(note.topic)"
        case .gap: "gap"
        case .position: "position"
        case .cursor(let cursor): "cursor \(cursor.value)" + (cursor.isPaused ? ", paused" : "")
        case .body(let stream, _): "body of stream \(stream.number)"
        case .abort(let stream): "abort stream \(stream.number)"
        case .accept(let accept):
            "accept \(accept.id.abbreviation), \(accept.recipients.count) recipients"
                + (accept.mayHaveBeenDelivered ? ", uncertain" : "")
        case .attempt(let attempt):
            "attempt \(attempt.number) of \(attempt.message.abbreviation) by \(attempt.upstream), recipients \(attempt.recipientIndices)"
        case .outcome(let outcome): outcome.summary
        case .hold(let command):
            "hold \(command.message.abbreviation) \(command.recipientIndices) by \(command.issuedBy)"
                + (command.holdChange?.added.map { " for \($0.rawValue)" } ?? "")
        case .release(let command):
            "release \(command.message.abbreviation) \(command.recipientIndices) by \(command.issuedBy)"
        case .cancel(let command):
            "cancel \(command.message.abbreviation) \(command.recipientIndices) by \(command.issuedBy)"
        case .redirect(let command, let upstream): "redirect \(command.message.abbreviation) to \(upstream)"
        case .discard(let command):
            "discard \(command.message.abbreviation) \(command.recipientIndices): \(command.reason)"
        case .deferral(let command): "deferral of \(command.message.abbreviation) \(command.recipientIndices)"
        case .resend(let command, let upstream):
            "resend \(command.message.abbreviation) \(command.recipientIndices) from \(upstream)"
        case .unknown(let kind): "kind \(kind)"
        }
    }
}

extension OutcomeRecord {
    fileprivate var summary: String {
        let words = results.map { result in
            "\(result.recipientIndex) \(result.status)\(result.code > 0 ? " \(result.code)" : "")"
                + (result.retryAt.map { " due \($0.timeOfDayText)" } ?? "") + (result.isHeld ? " held" : "")
        }
        return "outcome \(attempt) of \(message.abbreviation): \(words.joined(separator: ", "))"
            + (notice.map { "; notice \($0.id.abbreviation)" } ?? "")
    }
}

extension MessageID {
    /// The id's last five characters, which are enough to tell messages apart within a run.
    var abbreviation: String { String(ulid.description.suffix(5)) }
}
