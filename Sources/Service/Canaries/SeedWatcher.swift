internal import Configuration
internal import Feedback
internal import Mailboxes
internal import Primitives
internal import Relay
internal import SMTP

/// Looks for canaries in the seed mailboxes.
struct SeedWatcher: Sendable {
    private let store: CanaryStore
    private let reader: MailboxReader
    /// For each seed that has been polled, the id of its latest test.
    private var lastTests: [String: String?] = [:]

    init(_ store: CanaryStore, _ reader: MailboxReader) { (self.store, self.reader) = (store, reader) }

    mutating func poll(_ seed: Configuration.Seed, _ ledger: CanaryLedger) {
        guard let watch = seed.mailboxWatch else { return }
        let results = ledger.results.filter { [digest = seed.digest] in $0.sent.seed == digest }
        let lastTest = results.first { !$0.sent.isScheduled }?.sent.id
        // Another node may have left a problem behind, and a test shows that the operator is waiting.
        if lastTests.updateValue(lastTest, forKey: seed.digest) != .some(lastTest) { reader.endPause(of: watch) }

        let awaited = results.filter {
            $0.outcome == .pending && $0.sent.attempt != nil && $0.sent.evidence == .mailbox
        }
        // Most canaries arrive within seconds, and providers limit logins.
        let interval = awaited.map { min(max((ledger.now - $0.sent.time) / 3, .seconds(1)), .minutes(1)) }.min()
        reader.poll(watch, every: interval) { [self] message in
            await recordArrival(message, at: seed)
        } finish: { [self] failure in
            await conclude(awaited, failure: failure)
        }
    }

    /// Also corrects the result of a canary that comes late.
    private func recordArrival(_ message: MailboxMessage, at seed: Configuration.Seed) async -> Bool {
        guard !message.header.isResponse, let id = MessageID(canaryIn: message.header.subject)?.description else {
            return true
        }
        guard let ledger = await store.currentLedger() else { return false }
        // The first folder counts, since a person may move the message.
        guard let canary = ledger.results.first(where: { $0.sent.id == id }), canary.sent.seed == seed.digest,
            !canary.hasArrived
        else { return true }
        return await store.save([
            CanaryFinding(of: canary.sent, in: message, receiver: seed.imap?.authservID, at: ledger.now)
        ])
    }

    /// A canary is missing only if a whole pass that began after its deadline has not found it. After a failure it is unknown
    /// instead: a receiver that was down gets each upstream's retry at another time.
    private func conclude(_ awaited: [CanaryResult], failure: String?) async {
        let ended = Set(awaited.filter { failure != nil || $0.timeOverdue >= .zero }.map(\.sent.id))
        guard !ended.isEmpty, let ledger = await store.currentLedger() else { return }
        let findings = ledger.results.filter { ended.contains($0.sent.id) && $0.mailbox == nil }.map { canary in
            var finding = CanaryFinding(failure == nil ? .missing : .unknown, of: canary.sent, by: .mailbox)
            finding.reason = failure.map { "the mailbox cannot be read: \($0.forCanaryRecord)" }
            return finding
        }
        await store.save(findings)
    }
}

extension CanaryFinding {
    fileprivate init(of canary: SentCanary, in message: MailboxMessage, receiver: String?, at now: WallTime) {
        let header = message.header
        // Providers and filters may change any of these, but hardly all.
        guard
            header.subject == canary.subject || header.author?.shortDigest == canary.sender
                || header.messageID?.contains(bytes: canary.id) == true
        else {
            self.init(.unknown, of: canary, by: .mailbox)
            reason = "the mailbox has only another sender's message about it, such as a quarantine notice"
            return
        }
        self.init(message.isSpam ? .spam : .inbox, of: canary, by: .mailbox)
        arrivedAt = min(message.arrivedAt ?? now, now).milliseconds
        spf = header.authenticationResult(of: "spf", by: receiver)
        dkim = header.authenticationResult(of: "dkim", by: receiver)
        dmarc = header.authenticationResult(of: "dmarc", by: receiver)
        if dmarc == nil { reason = "it has no DMARC result from \(receiver?.forCanaryRecord ?? "the receiver")" }
    }
}

extension Configuration.Seed {
    var mailboxWatch: MailboxWatch? { imap.map { MailboxWatch($0, for: .canaries(seed: address)) } }
}
