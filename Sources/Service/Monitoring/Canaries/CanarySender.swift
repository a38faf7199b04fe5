internal import Configuration
internal import EventLoop
internal import Feedback
internal import Platform
internal import Primitives
internal import Relay
internal import Routing
internal import SMTP

/// Sends canaries. A majority has each one's record before it leaves, so that no other node sends it again, and any can
/// recognise it.
struct CanarySender: Sendable {
    private struct Planned {
        let id: MessageID
        let seed: Address
        var record: SentCanary
    }

    let relay: RelayHandle
    let store: CanaryStore
    let from: Address
    let timeout: Duration
    let occasion: SentCanary.Occasion
    var settingsDigest = ""

    /// Records the canaries, and sends them in the background. Returns their ids, or nil without a majority.
    ///
    /// Call it inside `CanaryStore.withClaim`.
    func send(_ targets: [(upstream: Upstream, seeds: [Configuration.Seed])], _ ledger: CanaryLedger) async -> [String]?
    {
        let plans = targets.map { target in target.seeds.map { plan(by: target.upstream, to: $0, ledger) } }
        guard await store.save(plans.joined().map(\.record)) else { return nil }
        for (target, canaries) in zip(targets, plans) {
            Task(executorPreference: TaskPool.shared) { await send(canaries, by: target.upstream) }
        }
        return plans.joined().map(\.record.id)
    }

    private func plan(by upstream: Upstream, to seed: Configuration.Seed, _ ledger: CanaryLedger) -> Planned {
        let id = MessageID(canaryAt: ledger.now, random: randomBits())
        let record = SentCanary(
            recordName: ledger.freeSlot(of: upstream.name, at: seed, for: occasion), id: id.description,
            upstream: upstream.name, seed: seed.digest, provider: seed.providerOrDomain,
            sender: from.description.lowercased().shortDigest, occasion: occasion,
            evidence: seed.imap != nil ? .mailbox : upstream.feedback?.isFailuresOnly == false ? .webhook : .reply,
            node: relay.startupConfiguration.node.name, settingsDigest: settingsDigest,
            createdAt: ledger.now.milliseconds,
            deadline: (ledger.now + timeout).milliseconds)
        return Planned(id: id, seed: seed.address, record: record)
    }

    /// Uses one connection at a time.
    private func send(_ canaries: [Planned], by upstream: Upstream) async {
        // An event can overtake the record of the `250`. Give every node the time to expect that.
        if upstream.feedback != nil { await Sleeper("canary").sleep(seconds: 2 * CanaryHost.tickSeconds) }
        var loginRefusal: CanaryAttempt?
        for var canary in canaries {
            let attempt = if let loginRefusal { loginRefusal } else { await attempt(canary) }
            if attempt.state == .loginRefused { loginRefusal = attempt }
            canary.record.attempt = attempt
            canary.record.attemptedAt = Clock.wall().milliseconds
            canary.record.deadline = (Clock.wall() + timeout).milliseconds
            // A reset may have removed the canary meanwhile.
            if await store.ledger().results.contains(where: { $0.sent.id == canary.record.id }) {
                await store.save([canary.record])
            }
        }
    }

    private func attempt(_ canary: Planned) async -> CanaryAttempt {
        var attempt = await relay.send(
            canary: canary.id, content(of: canary), from: from, to: canary.seed, by: canary.record.upstream,
            isScheduled: canary.record.isScheduled, timeLimit: timeout)
        attempt.text = attempt.text.forCanaryRecord
        attempt.remoteID = attempt.remoteID?.truncated(toBytes: 200)
        return attempt
    }

    /// The subject has the id, because some providers replace `Message-ID` and drop unknown fields. The text is the same for all
    /// upstreams, so that a filter's verdicts can be compared.
    private func content(of canary: Planned) -> [UInt8] {
        let lines = [
            "From: <\(from)>", "To: <\(canary.seed)>", "Subject: \(canary.record.subject)",
            "Date: \(Clock.wall().rfc5322)",
            "Message-ID: <canary.\(canary.id)@\(from.domainKey)>", "Auto-Submitted: auto-generated",
            "MIME-Version: 1.0",
            "Content-Type: text/plain; charset=us-ascii", "",
            "Your mail relay sent this message to check that its mail arrives.",
            "Please leave it where it is: moving or opening it trains the spam filter.", "",
        ]
        return Array(lines.joined(separator: "\r\n").utf8)
    }
}
