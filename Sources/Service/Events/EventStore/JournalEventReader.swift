internal import Crashes
internal import DataDirectory
internal import Journal
internal import MailEvents
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// Converts the frames of one journal into events, one batch per call. Reads are blocking.
struct JournalEventReader {
    struct Policy: Sendable {
        var webhooks: [Webhook]
        var reportingUpstreams: Set<String>
        var quarantine: QuarantinedItems
        var abandonedNotes: Set<MessageID>
    }

    /// The events of `note` frames.
    struct NotedEvents: Sendable {
        /// The offset of the first frame.
        let offset: UInt64
        var events: [MailEvent] = []
    }

    struct CollectedBatch: Sendable {
        var events: [MailEvent] = []
        var noted: NotedEvents?
        var end: UInt64
        /// The error of a failed read, which the next step retries.
        var failure: String?
        /// Damaged bytes that were skipped.
        var lostBytes: UInt64 = 0
    }

    private struct StopScanning: Error {}

    private static let eventsPerBatch = 10_000
    /// After this many failed reads at one offset, the rest of the step's frames are skipped.
    private static let maximumReadAttempts = 6

    let epoch: UInt64
    private(set) var position: UInt64 = 0
    /// Noted events that could not be stored. The next batch has them again.
    var unstored: NotedEvents?
    private let journal: JournalID
    /// The journal's previous owner stored the events up to this offset. Earlier frames are read only to fill `acceptFrameRanges`.
    private let alreadyStoredOffset: UInt64
    /// The journal range of the accept frame of each message that may still have outcomes.
    private var acceptFrameRanges: [MessageID: Range<UInt64>] = [:]
    /// A cache of the messages from this step and the previous one, since most outcomes follow soon after acceptance.
    private var currentBatchMessages: [MessageID: AcceptedMessage] = [:]
    private var previousBatchMessages: [MessageID: AcceptedMessage] = [:]
    /// Recipients whose mail was resent after the first `250` had already been published as a delivery event.
    private var recipientsReportedDelivered: [MessageID: Set<UInt32>] = [:]
    private var failureCount = 0

    init(_ journal: JournalID, epoch: UInt64, alreadyStoredOffset: UInt64) {
        (self.journal, self.epoch, self.alreadyStoredOffset) = (journal, epoch, alreadyStoredOffset)
    }

    mutating func read(_ file: OpenJournal, upTo end: UInt64, _ policy: Policy) -> CollectedBatch {
        (previousBatchMessages, currentBatchMessages) = (currentBatchMessages, [:])
        var step = CollectedBatch(noted: unstored.take(), end: end)
        // Skip the compacted range, which had no events left to collect.
        if position < file.layout.compactedEndOffset {
            position = file.layout.storedExtents(position..<file.layout.compactedEndOffset + 1)[0].range.lowerBound
        }
        do {
            let scan = try scanJournal(
                journal, from: min(position, end), length: end, afterDamage: .stop, window: 1 << 20,
                read: { try file.read(at: $0, count: $1) },
                frame: { frame in
                    // Track quarantined messages too, because they produce events again after their release.
                    if case .accept(let accept) = frame.record, accept.originalMessageID == nil {
                        acceptFrameRanges[accept.id] = frame.offset..<frame.end
                    }
                    try policy.quarantine.runUnlessQuarantined(frame.record.message, stage: "events") {
                        injectTrap(at: "events", ifNamedIn: frame.acceptedRecipients)
                        step.events += try events(of: frame, in: file, policy)
                    }
                    if case .note(let note) = frame.record, note.topic == .events, frame.offset >= alreadyStoredOffset {
                        let events = policy.abandonedNotes.contains(note.id) ? [] : try EventBatch.decode(note.payload)
                        if step.noted == nil { step.noted = NotedEvents(offset: frame.offset) }
                        step.noted?.events += events
                    }
                    position = frame.end
                    let count = step.events.count + (step.noted?.events.count ?? 0)
                    if count >= JournalEventReader.eventsPerBatch { throw StopScanning() }
                })
            if scan.intactPrefixEnd < end {
                step.failure = "journal \(journal): \(scan.damage?.description ?? "its frames end early")"
            }
        } catch {
            if !(error is StopScanning) { step.failure = "\(error)" }
        }
        failureCount = step.failure == nil ? 0 : failureCount + 1
        if failureCount >= JournalEventReader.maximumReadAttempts {
            (step.lostBytes, position, failureCount) = (end - min(end, position), end, 0)
        }
        step.end = min(position, end)
        return step
    }

    private mutating func events(of frame: ScannedFrame, in file: OpenJournal, _ policy: Policy) throws -> [MailEvent] {
        switch frame.record {
        case .resend(let command, let upstream) where !policy.reportingUpstreams.contains(upstream):
            recipientsReportedDelivered[command.message, default: []].formUnion(command.recipientIndices)
            return []
        case .accept(let accept) where accept.originalMessageID == nil:
            guard frame.offset >= alreadyStoredOffset, let message = try message(of: frame, in: file, policy) else {
                return []
            }
            currentBatchMessages[accept.id] = message
            return message.acceptedEvents
        case .outcome(var outcome) where frame.offset >= alreadyStoredOffset:
            guard let message = try message(outcome.message, in: file, policy) else { return [] }
            let isFinal = outcome.results.allSatisfy {
                [.delivered, .failed, .expired].contains($0.status) && !$0.isKeptForResend
            }
            let own = outcome.results.count { $0.recipientIndex < message.recipients.count }
            if isFinal, own == message.recipients.count { acceptFrameRanges[outcome.message] = nil }
            if let announced = recipientsReportedDelivered[outcome.message] {
                outcome.results.removeAll { $0.status == .delivered && announced.contains($0.recipientIndex) }
            }
            return message.events(
                of: outcome, isReported: policy.reportingUpstreams.contains(outcome.upstream),
                cause: MailEvent.Cause.init)
        case .checkpoint(let retained):
            let retained = Set(retained)
            acceptFrameRanges = acceptFrameRanges.filter { retained.contains($0.key) }
            recipientsReportedDelivered = recipientsReportedDelivered.filter { retained.contains($0.key) }
            return []
        default: return []
        }
    }

    private mutating func message(_ id: MessageID, in file: OpenJournal, _ policy: Policy) throws -> AcceptedMessage? {
        if let known = currentBatchMessages[id] ?? previousBatchMessages[id] { return known }
        guard let place = acceptFrameRanges[id] else { return nil }
        var found: AcceptedMessage?
        _ = try scanJournal(
            journal, from: place.lowerBound, length: place.upperBound, afterDamage: .stop,
            read: { try file.read(at: $0, count: $1) }, frame: { found = try message(of: $0, in: file, policy) })
        // Cache it. Otherwise a message with many recipients is decoded again for each of its many `outcome` frames.
        currentBatchMessages[id] = found
        return found
    }

    /// Decodes an `accept` frame. Returns nil if no webhook covers the message and the sender did not request events.
    private func message(of frame: ScannedFrame, in file: OpenJournal, _ policy: Policy) throws -> AcceptedMessage? {
        guard case .accept(let accept) = frame.record else { return nil }
        let webhooks = policy.webhooks.lazy.filter { [user = accept.user] in $0.covers(user: user) }
        guard !webhooks.isEmpty || !StoredField.events.values(in: accept.headerFields).isEmpty else { return nil }
        let echoed = webhooks.map(\.format.echoedHeaders).max() ?? EchoedHeaderScope.none
        return AcceptedMessage(accept, start: echoed == .none ? [] : try file.contentPrefix(of: frame), echoing: echoed)
    }
}

extension MailEvent.Cause {
    fileprivate init(_ result: Journal.RecipientResult) {
        let text = String(decoding: result.reply, as: UTF8.self)
        if !result.isSuppressed {
            self.init(bounce: text, code: Int(result.code), enhanced: result.enhanced)
        } else if result.reply == Unsubscription.refusal.text {
            self = .unsubscribe
        } else {
            self =
                text.contains(bytes: "(\(Suppression.Cause.complaint.descriptionPhrase))") ? .complaint : .suppression
        }
    }

    package init(bounce text: String, code: Int?, enhanced: String, isCalledHard: Bool = false) {
        let found = ReplyClassifier.standard.classify(
            code: code, enhanced: enhanced, text: text, provider: nil, stage: nil)
        let isHard =
            found.replyClass == .badRecipient || found.replyClass == .badDomain
            || isCalledHard && found.allowsHardBounce(status: EnhancedCode(leading: enhanced.utf8))
        self = isHard ? .hard : .soft
    }
}
