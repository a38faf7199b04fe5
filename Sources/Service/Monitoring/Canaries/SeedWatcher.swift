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
        } finish: { [self] pass in
            await conclude(awaited, after: pass)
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

    private func conclude(_ awaited: [CanaryResult], after pass: MailboxPass) async {
        let findings = awaited.compactMap { CanaryFinding(ofAbsent: $0, after: pass) }
        guard !findings.isEmpty, let ledger = await store.currentLedger() else { return }
        let open = Set(ledger.results.filter { $0.mailbox == nil }.map(\.sent.id))
        await store.save(findings.filter { open.contains($0.id) })
    }
}

extension CanaryFinding {
    /// A canary is missing only if a whole pass that began after its deadline has not found it. After an outage it is unknown
    /// instead: a receiver that was down gets each upstream's retry at another time. Nil while later passes must decide.
    fileprivate init?(ofAbsent canary: CanaryResult, after pass: MailboxPass) {
        switch pass {
        case .failed(let failure):
            self.init(.unknown, of: canary.sent, by: .mailbox)
            reason = "the mailbox cannot be read: \(failure.forCanaryRecord)"
        case .doubtful(let doubt) where canary.timeOverdue >= .zero:
            self.init(.unknown, of: canary.sent, by: .mailbox)
            reason = doubt.forCanaryRecord
        // A message that could not be fetched may be the canary, unless it was there before.
        case .complete(let unfetchedSince)
        where canary.timeOverdue >= .zero && unfetchedSince ?? .epoch <= canary.sent.time:
            self.init(.missing, of: canary.sent, by: .mailbox)
        default: return nil
        }
    }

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
