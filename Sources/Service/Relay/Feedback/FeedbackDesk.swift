internal import Configuration
internal import Crashes
internal import EventLoop
package import Feedback
internal import Journal
internal import Logging
internal import MailHistory
internal import Node
internal import Platform
package import Primitives
internal import Routing
internal import SMTP
internal import Synchronization

/// The result of recording a batch of feedback events.
package struct Taken: Hashable, Sendable, Codable {
    /// The number of reported delivery results that were not known before and are now on disk.
    package var new = 0
    package var known = 0
    /// The number of events about unknown messages, such as those of another sender at the same upstream.
    package var unmatched = 0
    /// Why the batch must be resubmitted: a node that may know the message is not responding, or a write failed.
    package var tryAgain: String?

    package init() {}

    mutating func add(_ other: Taken) {
        new += other.new
        known += other.known
        unmatched += other.unmatched
        tryAgain = tryAgain ?? other.tryAgain
    }
}

/// Processes feedback: the deliveries, bounces and complaints that are reported after an upstream's 250. Thread-safe.
///
/// An event is matched against the sent messages of this node and its peers. The node that sent the message records it, which
/// deduplicates events that reach several nodes. The event is acknowledged only once it is on that node's disk. The node then
/// learns from it, and notifies the sender of a failure if the envelope sender was replaced by a tagged address.
package final class FeedbackDesk: Sendable {
    /// Sends requests to peers. Without it, only this node's messages are matched.
    package struct PeerLine: Sendable {
        package var askAll: @Sendable ([UInt8]) async -> (answers: [(node: String, body: [UInt8])], silent: [String])
        package var ask: @Sendable (_ node: String, [UInt8]) async -> [UInt8]?

        package init(
            askAll: @escaping @Sendable ([UInt8]) async -> (answers: [(node: String, body: [UInt8])], silent: [String]),
            ask: @escaping @Sendable (_ node: String, [UInt8]) async -> [UInt8]?
        ) {
            self.askAll = askAll
            self.ask = ask
        }
    }

    struct Outlets: Sendable {
        var learn: @Sendable (FeedbackEvent) -> Void
        /// Submits a bounce; returns false if it was not queued.
        var tellSender: @Sendable (SenderNotice) async -> Bool
        var log: @Sendable (FeedbackRecord) -> Void
        /// Stores events for webhooks. Returns the reason for a failure, or nil on success.
        var publish: @Sendable ([(record: FeedbackRecord, user: String)]) async -> String?
        var complained: @Sendable (MessageID, _ recipient: String) -> Void
    }

    struct State: Sendable {
        var index = SentIndex()
        var heard = HeardEvents()
        /// Deliveries made while the index is being loaded; nil once it is loaded.
        var early: [Sending]? = []
        var counts: [CountKey: UInt64] = [:]
        var peers: PeerLine?
        var outlets: Outlets?
        var isStopped = false
    }

    struct Sending: Sendable {
        var sent: SentIndex.Sent
        var recipient: [UInt8]
        var names: [SentIndex.Name]
    }

    package struct CountKey: Hashable, Sendable {
        package var upstream: String
        /// A `FeedbackKind`, `unmatched` or `forged`.
        package var event: String
    }

    let me: String
    let history: SentHistory
    let store: FeedbackStore
    let erasures: Erasures
    /// Threads for blocking work: one writes the feedback store, the other reads the history.
    let writing: WorkThread
    let reading: WorkThread
    let state = Mutex(State())
    let settings: Mutex<FeedbackSettings>

    init(
        _ settings: FeedbackSettings, directory: DataDirectory, erasures: Erasures, quarantine: QuarantinedItems,
        log: LogWriter
    ) {
        self.erasures = erasures
        me = directory.replica.node
        writing = WorkThread("feedback")
        reading = WorkThread("feedback-history")
        store = FeedbackStore(directory: directory.historyPath, thread: writing, erasures: erasures, log: log)
        history = SentHistory(directory: directory, quarantine: quarantine, log: log)
        self.settings = Mutex(settings)
    }

    /// Starts loading earlier deliveries and feedback in the background.
    func start(_ outlets: Outlets) {
        state.withLock { $0.outlets = outlets }
        // Load erasures on the writing thread, so that no record is written before they are known.
        writing.begin { [erasures, log = history.log] in log.catchingHistoryFailure { try erasures.load() } }
        reading.begin { [self] in recall() }
    }

    /// Finishes pending writes and stops the threads. Call it after the last session has ended.
    func stop() {
        state.withLock { $0.isStopped = true }
        reading.stop()
        writing.stop()
    }

    var isNeeded: Bool { settings.withLock { $0.isNeeded } }

    func reload(_ new: FeedbackSettings) { settings.withLock { $0 = new } }

    package func connect(to peers: PeerLine) { state.withLock { $0.peers = peers } }

    package func counts() -> [CountKey: UInt64] { state.withLock { $0.counts } }

    package func count(_ event: String, at upstream: String, _ number: Int = 1) {
        guard number > 0 else { return }
        state.withLock { $0.counts[CountKey(upstream: upstream, event: event), default: 0] += UInt64(number) }
    }

    package func outcomes(of id: MessageID) async -> [FeedbackRecord] {
        let (store, erasures) = (store, erasures)
        return await reading.run {
            var found: [FeedbackRecord] = []
            store.forEach { if $0.message == id { found.append($0.redacted(erasures)) } }
            return found
        }
    }

    // MARK: Sent messages

    /// Indexes a recipient that an upstream accepted. Called on the loop.
    func sent(_ result: Note.Result) {
        guard result.status == .sent, let journal = result.journal else { return }
        let sent = SentIndex.Sent(
            message: result.id, journal: journal, recipient: Int(result.recipient), at: Clock.wall(), isOwn: true,
            user: result.user)
        let names = names(
            sent, upstream: result.upstream, reply: result.reply, messageID: result.messageIDField)
        guard !names.isEmpty else { return }
        state.withLock { state in
            if state.early == nil {
                state.index.add(sent, to: result.to, names: names)
            } else {
                state.early?.append(Sending(sent: sent, recipient: result.to, names: names))
            }
        }
    }

    /// The identifiers by which the upstream's feedback may refer to a delivery; empty if the upstream sends no feedback.
    private func names(
        _ sent: SentIndex.Sent, upstream: String, reply: [UInt8], messageID: [UInt8]
    ) -> [SentIndex.Name] {
        let (form, isTagged) = settings.withLock { ($0.forms[upstream], $0.tagged.contains(upstream)) }
        var names: [SentIndex.Name] = []
        if isTagged { names = [.index(sent.message, sent.recipient), .message(sent.message)] }
        guard let form else { return names }
        if !isTagged, form.namesMessages { names.append(.message(sent.message)) }
        let remoteID = SpokenReply.remoteID(ofAccepting: reply[...])
        if form != .mailgun, let remoteID {
            names.append(.remoteID(String(decoding: remoteID, as: UTF8.self), upstream: upstream))
        }
        if !messageID.isEmpty {
            names.append(.messageID(String(decoding: messageID, as: UTF8.self), upstream: upstream))
        }
        return names
    }

    /// Loads the stored events and the deliveries of the last seven days. It blocks, and runs once.
    private func recall() {
        let since = Clock.wall() + (Duration.zero - SentIndex.lifetime)
        let (upstreams, isStopped) = (
            settings.withLock { $0.upstreams }, { [self] in state.withLock { $0.isStopped } }
        )
        var heard = HeardEvents()
        store.forEach { heard.add($0) }
        var index = SentIndex()
        history.deliveries(at: upstreams, since: since, isOver: isStopped) {
            sent, recipient, outcome, result, messageID in
            let names = names(sent, upstream: outcome.upstream, reply: result.reply, messageID: messageID)
            if !names.isEmpty { index.add(sent, to: recipient, names: names) }
        }
        state.withLock { state in
            for sending in state.early ?? [] { index.add(sending.sent, to: sending.recipient, names: sending.names) }
            state.early = nil
            state.index = index
            state.heard.merge(heard)
        }
    }

    // MARK: Senders

    /// The tagged envelope sender for a transaction at this upstream; nil to keep the message's own sender.
    func sender(for transaction: Transaction, at upstream: String) -> Address? {
        guard transaction.request.reversePath != nil else { return nil }
        let recipient = transaction.recipients.count == 1 ? transaction.recipients.first.map { Int($0) } : nil
        return settings.withLock { $0.tags?.sender(of: transaction.message, recipient: recipient, at: upstream) }
    }

    package var tags: EnvelopeTags? { settings.withLock { $0.tags } }
}

struct FeedbackSettings: Sendable {
    var forms: [String: UpstreamFeedback.Form]
    /// The upstreams for which the envelope sender is replaced by a tagged address.
    var tagged: Set<String>
    var tags: EnvelopeTags?
    /// The lowercase domain that receives delivery reports.
    var domain: String?
    var bounces: BounceSettings
    var hostname: String

    var upstreams: Set<String> { tagged.union(forms.keys) }
    var isNeeded: Bool { !upstreams.isEmpty || domain != nil }

    init(_ configuration: Configuration) throws(SecretFile.Refusal) {
        forms = [:]
        var senders: [(upstream: String, sender: String)] = []
        for upstream in configuration.upstreams {
            if let form = upstream.feedback?.form { forms[upstream.name] = form }
            if let sender = upstream.envelopeSender { senders.append((upstream.name, sender)) }
        }
        tagged = Set(senders.map(\.upstream))
        domain = configuration.feedback.domain
        bounces = configuration.delivery.bounces
        hostname = configuration.smtp.hostname
        guard !senders.isEmpty else { return }
        let secrets: [[UInt8]] =
            if let file = configuration.feedback.secretFile {
                [try SecretFile.read(file)]
            } else {
                try configuration.cluster.readSecrets()
            }
        tags = EnvelopeTags(secrets: secrets, senders: senders)
    }
}
