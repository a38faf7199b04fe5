package import Configuration
package import Crashes
package import DataDirectory
internal import EventLoop
package import Feedback
package import HistoryRecording
internal import Journal
package import Logging
internal import MailHistory
package import Node
package import Platform
internal import Primitives
internal import Routing
package import SMTP
internal import Synchronization

/// The result of recording a batch of feedback events.
package struct RecordingResult: Hashable, Sendable {
    /// The number of reported delivery results that were not known before and are now on disk.
    package var new = 0
    package var known = 0
    /// The number of events about unknown messages, such as those of another sender at the same upstream.
    package var unmatched = 0
    /// Why the batch must be resubmitted: a node that may know the message is not responding, or a write failed.
    package var tryAgain: String?

    package init() {}

    mutating func add(_ other: RecordingResult) {
        new += other.new
        known += other.known
        unmatched += other.unmatched
        tryAgain = tryAgain ?? other.tryAgain
    }
}

/// Where reports are after an attempt to store them.
enum ReportStorage: Equatable, Sendable {
    case onMajority, onThisNode
    case failed(String)
}

/// Processes feedback: the deliveries, bounces and complaints that are reported after an upstream's 250. Thread-safe.
///
/// Each event is matched against the sent messages of all nodes. The node that sent the message records the event, which
/// deduplicates events that reach several nodes. If that node is down, a node with the message in its history records the event.
/// Events are acknowledged only after a majority has them and their suppressions. The event log takes them to every node's history.
package final class FeedbackRecorder: Sendable {
    struct State: Sendable {
        var deliveryIndex = SentIndex()
        var seenEvents = SeenEvents()
        /// The `seenEvents` that are not on disk yet. Their duplicates are not acknowledged, because the write may still fail.
        var unstoredEvents: Set<EventKey> = []
        /// The events that the node has acted on, but that could not be stored. Their repetitions must not count again.
        var appliedUnstoredEvents = SeenEvents(limit: 100_000)
        /// How often reports were kept without a majority, and how many of those are repaired. An earlier process counts as one.
        var replicationFailures = (all: 1, repaired: 0)
        /// The recipients whose transaction with a reporting upstream has no result yet.
        var inFlightRecipients: [Recipient: (upstream: String, address: [UInt8], since: Instant, isAlone: Bool)] = [:]
        var nextInFlightPurgeAt = Instant(nanoseconds: 0)
        /// Deliveries made while the index is being loaded; nil once it is loaded.
        var deliveriesDuringLoad: [SentRecipient]? = []
        var eventCounts: [EventCountKey: UInt64] = [:]
        var gateway: (any FeedbackGateway)?
        var isStopped = false

        func hasStored(_ record: FeedbackRecord) -> Bool {
            seenEvents.contains(record) && !unstoredEvents.contains(EventKey(record))
        }
    }

    struct EventKey: Hashable, Sendable {
        private let message: MessageID
        private let recipient: [UInt8]
        private let kind: FeedbackKind

        init(_ record: FeedbackRecord) { (message, recipient, kind) = (record.message, record.recipient, record.kind) }
    }

    struct Recipient: Hashable, Sendable {
        var message: MessageID
        var index: UInt32
    }

    struct SentRecipient: Sendable {
        var sent: SentIndex.SentDelivery
        var recipient: [UInt8]
        var lookupKeys: [SentIndex.LookupKey]
    }

    package struct EventCountKey: Hashable, Sendable {
        package var upstream: String
        /// A `FeedbackKind`, `unmatched`, `unknown`, `ignored`, `forged` or `malformed`.
        package var event: String
    }

    package let monitor = FeedbackMonitor()
    package let canaryReports = CanaryReports()
    let localNode: String
    let sentMailReader: SentMailReader
    let historyFollower: HistoryFollower
    let log: LogWriter
    private let startedAt = Clock.wall()
    /// Threads for blocking work: `lookupThread` queries the message history, and `journalScanThread` scans journals.
    let lookupThread: WorkThread
    let journalScanThread: WorkThread
    /// Batches note lookups, so that concurrent reports share one job on the `lookupThread` thread.
    let noteLookups = Batcher<MailNote.RecipientKey, [MailNote.RecipientKey: [MailNote]]?>()
    let state = Mutex(State())
    let settings: Mutex<FeedbackSettings>

    package init(
        _ settings: FeedbackSettings, directory: DataDirectory, historyFollower: HistoryFollower,
        traceIndex: TraceIndex, quarantine: QuarantinedItems, log: LogWriter
    ) {
        self.historyFollower = historyFollower
        self.log = log
        localNode = directory.replica.node
        lookupThread = WorkThread("feedback")
        journalScanThread = WorkThread("feedback-history")
        sentMailReader = SentMailReader(directory: directory, index: traceIndex, quarantine: quarantine, log: log)
        self.settings = Mutex(settings)
    }

    /// Starts loading earlier deliveries in the background.
    package func start(with gateway: any FeedbackGateway) {
        state.withLock { $0.gateway = gateway }
        journalScanThread.enqueue { [self] in loadRecentDeliveries() }
    }

    /// Stops the threads. Call it after the last session has ended.
    package func stop() {
        state.withLock { $0.isStopped = true }
        journalScanThread.stop()
        lookupThread.stop()
    }

    package var isFeedbackConfigured: Bool { settings.withLock { $0.isFeedbackConfigured } }

    package func reload(_ new: FeedbackSettings) { settings.withLock { $0 = new } }

    package func eventCounts() -> [EventCountKey: UInt64] { state.withLock { $0.eventCounts } }

    package func countEvent(_ event: String, at upstream: String, _ number: Int = 1) {
        guard number > 0 else { return }
        state.withLock { $0.eventCounts[EventCountKey(upstream: upstream, event: event), default: 0] += UInt64(number) }
    }

    // MARK: Sent messages

    /// Whether this process made the delivery. If so, `seenEvents` has every report on it, except those that another node recorded.
    func isFromThisProcess(_ sent: SentIndex.SentDelivery?) -> Bool {
        sent.map { $0.isSentByThisNode && $0.at >= startedAt } ?? false
    }

    /// Indexes a recipient that an upstream accepted. Called on the loop.
    package func indexDelivery(_ result: LogEvent.Result) {
        defer {
            state.withLock { state in
                if !state.inFlightRecipients.isEmpty {
                    state.inFlightRecipients[Recipient(message: result.id, index: result.recipientIndex)] = nil
                }
            }
        }
        guard result.status == .sent, let journal = result.journal else { return }
        var sent = SentIndex.SentDelivery(
            message: result.id, journal: journal, recipient: Int(result.recipientIndex), at: Clock.wall(),
            isSentByThisNode: true,
            user: result.user)
        sent.client = result.client
        sent.categories = result.categories
        let names = deliveryIdentifiers(
            sent, upstream: result.upstream, reply: result.reply, messageID: result.messageIDField)
        guard !names.isEmpty else { return }
        monitor.recordDelivery(to: result.to, by: result.upstream, at: Clock.instant())
        state.withLock { state in
            if case .transaction = names.last {
                // A report can arrive before the transaction's next recipient is indexed.
                sent.sharesTransaction =
                    state.inFlightRecipients[Recipient(message: result.id, index: result.recipientIndex)]?.isAlone
                    == false
            }
            if state.deliveriesDuringLoad == nil {
                state.deliveryIndex.add(sent, to: result.to, names: names)
            } else {
                state.deliveriesDuringLoad?.append(SentRecipient(sent: sent, recipient: result.to, lookupKeys: names))
            }
        }
    }

    /// The identifiers by which the upstream's feedback may refer to a delivery; empty if the upstream sends no feedback.
    private func deliveryIdentifiers(
        _ sent: SentIndex.SentDelivery, upstream: String, reply: [UInt8], messageID: [UInt8]
    ) -> [SentIndex.LookupKey] {
        let (form, isTagged, hasMailbox) = settings.withLock {
            (
                $0.formatsByUpstream[upstream], $0.taggedUpstreams.contains(upstream),
                $0.mailboxUpstreams.contains(upstream)
            )
        }
        var names: [SentIndex.LookupKey] = []
        if isTagged { names = [.index(sent.message, sent.recipient), .message(sent.message)] }
        if hasMailbox, !messageID.isEmpty {
            names = [.messageID(String(decoding: messageID, as: UTF8.self), upstream: upstream)]
        }
        guard let form else { return names }
        if !isTagged, form.echoesMessageIDHeader { names.append(.message(sent.message)) }
        let remoteID = QuotedReply.remoteID(ofAccepting: reply[...])
        if form.reportsPerTransaction {
            let id = remoteID ?? String(decoding: messageID, as: UTF8.self)
            return names + (id.isEmpty ? [] : [.transaction(id, upstream: upstream)])
        }
        if form != .mailgun, let remoteID { names.append(.remoteID(remoteID, upstream: upstream)) }
        if !hasMailbox, !messageID.isEmpty {
            names.append(.messageID(String(decoding: messageID, as: UTF8.self), upstream: upstream))
        }
        return names
    }

    /// Loads the erasures and the deliveries of the last seven days. It blocks, and runs once.
    private func loadRecentDeliveries() {
        let since = Clock.wall() + (Duration.zero - SentIndex.lifetime)
        let (upstreams, isStopped) = (
            settings.withLock { $0.upstreams }, { [self] in state.withLock { $0.isStopped } }
        )
        log.catchingHistoryFailure { try historyFollower.erasures.load() }
        var index = SentIndex()
        sentMailReader.forEachDelivery(at: upstreams, since: since, isOver: isStopped) {
            sent, recipient, outcome, result, messageID in
            let names = deliveryIdentifiers(sent, upstream: outcome.upstream, reply: result.reply, messageID: messageID)
            if !names.isEmpty { index.add(sent, to: recipient, names: names) }
        }
        state.withLock { state in
            for sending in state.deliveriesDuringLoad ?? [] {
                index.add(sending.sent, to: sending.recipient, names: sending.lookupKeys)
            }
            state.deliveriesDuringLoad = nil
            state.deliveryIndex = index
        }
    }

    // MARK: Senders

    /// Records a transaction's recipients as in flight, because a report can arrive before the `250`.
    private func markInFlight(_ transaction: Transaction, at upstream: String) {
        let now = Clock.instant()
        state.withLock { state in
            if now >= state.nextInFlightPurgeAt {
                state.inFlightRecipients = state.inFlightRecipients.filter {
                    now - $0.value.since < FeedbackRecorder.maximumTransactionDuration
                }
                state.nextInFlightPurgeAt = now + .minutes(1)
            }
            for (index, address) in zip(transaction.recipientIndices, transaction.request.recipients) {
                state.inFlightRecipients[Recipient(message: transaction.message, index: index)] = (
                    upstream, address.bytes, now, transaction.recipientIndices.count == 1
                )
            }
        }
    }

    /// A delivered recipient stays in flight until `indexDelivery`, so that its report is never taken for an unknown one.
    package func endTransaction(_ transaction: Transaction, _ result: TransactionResult) {
        state.withLock { state in
            guard !state.inFlightRecipients.isEmpty else { return }
            for (index, recipient) in zip(transaction.recipientIndices, result.recipients) {
                if case .delivered = recipient.outcome { continue }
                state.inFlightRecipients[Recipient(message: transaction.message, index: index)] = nil
            }
        }
    }

    /// Records the transaction as in flight, and returns its signed bounce address; nil to keep the message's own sender.
    package func trackAndTagSender(for transaction: Transaction, at upstream: String) -> Address? {
        guard settings.withLock({ $0.upstreams.contains(upstream) })
        else { return nil }
        markInFlight(transaction, at: upstream)
        guard transaction.request.reversePath != nil else { return nil }
        let recipient =
            transaction.recipientIndices.count == 1 ? transaction.recipientIndices.first.map { Int($0) } : nil
        return settings.withLock {
            $0.envelopeTags?.taggedSender(of: transaction.message, recipient: recipient, at: upstream)
        }
    }

    package var envelopeTags: EnvelopeTags? { settings.withLock { $0.envelopeTags } }
}

package struct FeedbackSettings: Sendable {
    var formatsByUpstream: [String: UpstreamFeedback.EventFormat]
    /// The upstreams for which the envelope sender is replaced by a tagged address.
    var taggedUpstreams: Set<String>
    /// The upstreams whose bounces are read from a mailbox.
    let mailboxUpstreams: Set<String>
    /// All upstreams that report in any way.
    let upstreams: Set<String>
    var envelopeTags: EnvelopeTags?
    /// The lowercase domain that receives delivery reports.
    var reportDomain: String?
    var bounces: BounceSettings
    var hostname: String
    var recipientPolicy: RecipientPolicy

    var isFeedbackConfigured: Bool { !upstreams.isEmpty || reportDomain != nil }

    package init(_ configuration: Configuration) throws(SecretFile.Refusal) {
        formatsByUpstream = [:]
        var senders: [(upstream: String, sender: String)] = []
        for upstream in configuration.upstreams {
            if let form = upstream.feedback?.form { formatsByUpstream[upstream.name] = form }
            if let sender = upstream.envelopeSender { senders.append((upstream.name, sender)) }
        }
        taggedUpstreams = Set(senders.map(\.upstream))
        mailboxUpstreams = Set(configuration.bounceMailboxes.map(\.upstream))
        upstreams = Set(configuration.upstreams.filter(\.reportsDeliveryStatus).map(\.name))
        reportDomain = configuration.feedback.domain
        bounces = configuration.delivery.bounces
        hostname = configuration.smtp.hostname
        recipientPolicy = configuration.recipients
        guard !senders.isEmpty else { return }
        let secrets: [[UInt8]] =
            if let file = configuration.feedback.secretFile {
                [try SecretFile.read(file)]
            } else {
                try configuration.cluster.readSecrets()
            }
        envelopeTags = EnvelopeTags(secrets: secrets, senders: senders)
    }
}
