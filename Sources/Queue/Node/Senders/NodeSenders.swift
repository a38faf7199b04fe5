internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Feeds the `SenderWatch`, and turns its findings into warnings and rules.
extension Node {
    var watchesSenders: Bool { configuration.senderReputation.policy != .off }

    // MARK: Loops

    mutating func findRepetition(in submission: Submission) -> Repetition? {
        var sketch: ContentSketch?
        if case .streamed(let stream) = submission.content { sketch = inbound.arrivals.streams[stream]?.sketch }
        let repetition = shared.senders.findRepetition(in: submission, streamed: sketch) { address in
            configuration.recipients.isArchive(address) || address == configuration.recipients.redirect
                || configuration.senderReputation.exempts(address)
        }
        // Imported and restored mail has its user, but no client.
        guard repetition != nil, submission.user.isEmpty || IPAddress(client: submission.clientAddress) != nil else {
            return nil
        }
        return repetition
    }

    mutating func count(_ repetition: Repetition, of key: MessageKey) {
        let (user, client) = (queue[key].userName, queue[key].clientAddress)
        shared.senders.count(
            repetition, origin: queue[key].originKey,
            sender: { configuration.senderReputation.scope(user: user, client: client) },
            nodes: cluster.otherNodes.count + 1, at: now)
        holdSenders()
    }

    /// Adds a piece to the stream's `ContentSketch`, before the recipients are known. Call this before appending the piece.
    mutating func sketch(_ piece: [UInt8], of stream: StreamID) {
        var sketch = inbound.arrivals.streams[stream]?.sketch
        if inbound.arrivals.streams[stream]?.pieces.isEmpty == true {
            sketch = shared.senders.beginSketch(piece)
        }
        sketch?.add(piece)
        inbound.arrivals.keep(sketch, of: stream)
    }

    // MARK: Bounces and complaints

    /// Counts a transaction's recipients as tried, whatever their replies. Otherwise an outage that defers the valid recipients
    /// would raise the bounce rate.
    mutating func countTried(_ handed: LaneConnection.Handed, of key: MessageKey) {
        var tried = handed.recipients.count
        if !configuration.recipients.archive.isEmpty {
            tried -= handed.recipients.count {
                configuration.recipients.isArchive(queue[key].recipients[Int($0)].address)
            }
        }
        // Retries and mail over an hour old do not count towards the sender's hourly volume.
        let isNew = !handed.isRetry && now.wall.milliseconds - queue[key].start.milliseconds < 3_600_000
        let (first, time) = (isNew ? tried : 0, now.wall.unixSeconds)
        let hash = (queue[key].originKey ^ queue[key].journal.ulid.low) &* 0x1_0000_0001 &+ UInt64(clamping: time)
        if shared.senders.count(tried: tried, first: first, key: hash) { return }
        shared.senders.count(
            .init(scope: watched(key), time: time, counts: .init(tried: tried, first: first)), key: hash, at: now)
    }

    mutating func countBounce(to address: Address, of job: JobKey, isDomainDead: Bool = false) {
        let key = queue.jobs[job].message
        guard blamesSender(address, queue.jobs[job].provider) else { return }
        shared.senders.report(
            .init(
                scope: watched(key), time: now.wall.unixSeconds, counts: .init(bounced: 1),
                categories: queue[key].categories, deadDomain: isDomainDead ? address.destinationKey : nil),
            accepted: queue[key].accepted,
            at: now)
        holdSenders()
    }

    /// Counts a complaint, or a late hard bounce.
    mutating func countReport(_ event: FeedbackEvent, _ provider: ProviderID, isDomainDead: Bool = false) {
        guard let sentAt = event.sentAt,
            let sender = configuration.senderReputation.scope(user: event.user, client: event.client),
            blamesSender(event.recipient, provider)
        else { return }
        let entry = SenderWatch.Entry(
            scope: shared.senders.scope(of: sender, journal: event.journal, sentAt: sentAt), time: sentAt.unixSeconds,
            counts: event.kind == .complained ? .init(complained: 1) : .init(bounced: 1), categories: event.categories,
            deadDomain: isDomainDead ? event.recipient.destinationKey : nil)
        shared.senders.report(entry, accepted: event.message?.ulid.time ?? sentAt, at: now)
        holdSenders()
    }

    private func blamesSender(_ address: Address, _ provider: ProviderID) -> Bool {
        watchesSenders && !configuration.recipients.isArchive(address)
            && outage(at: provider == .other ? address.domainKey : router.providers.name(provider)) == nil
    }

    private func watched(_ key: MessageKey) -> SenderScope? {
        let journal = queue[key].journal
        return configuration.senderReputation.scope(user: queue[key].userName, client: queue[key].clientName)?
            .part(broadcast: journals[journal]?.producer.isUsed == true ? journal : nil)
    }

    // MARK: Sharing, and volume

    /// Once per heartbeat: publishes this node's counts and applies holds. Every ten seconds it also checks for unusual volume.
    mutating func reviewSenders() {
        let nodes = cluster.otherNodes.count + 1
        if let value = shared.senders.publish(incarnation: configuration.incarnation, nodes: nodes, at: now) {
            cluster.describe(SenderGossip.record, value)
        }
        holdSenders()
        guard shared.senders.beginReview(at: now.instant) else { return }
        for (sender, count) in shared.senders.volumes where count >= UsualVolume.leastUnusual {
            guard let usual = usualVolume(of: sender), usual.isExceeded(by: count, at: now.wall) else { continue }
            let reason = "\(count) recipients in this hour, against at most \(usual.peak) before"
            shared.senders.find(sender, reason, isSevere: false, at: now)
        }
        let volumes = shared.senders.expire(at: now)
        if !volumes.isEmpty, clock.isAgreed { store(volumes) }
    }

    private func usualVolume(of sender: SenderScope) -> UsualVolume? {
        shared.records.value(UsualVolume.key(sender), at: now.wall).flatMap { UsualVolume($0) }
    }

    private mutating func store(_ volumes: [SenderScope: Int]) {
        var room = SenderWatch.maximumSenders - shared.records.count(ofKind: UsualVolume.kind, at: now.wall)
        var writes: [RecordWrite] = []
        for (sender, count) in volumes.sorted(by: { $0.value > $1.value }) {
            let (key, old) = (UsualVolume.key(sender), usualVolume(of: sender))
            var new = old ?? UsualVolume(count, at: now.wall)
            new.add(hour: count, at: now.wall)
            if old == nil { room -= 1 }
            guard new != old, old != nil || room >= 0 else { continue }
            writes.append(RecordWrite(key: key, value: new.value, expiry: now.wall + UsualVolume.memory * 2))
        }
        // If the records are full, status reports `records-full`.
        if !writes.isEmpty, (try? shared.records.set(writes, at: now.wall)) != nil { recordsChanged() }
    }

    // MARK: Holds and warnings

    private mutating func holdSenders() {
        if mayWrite(4) { shared.senders.allowNarrowScopes() }
        while let (scope, reason) = shared.senders.takeHold(at: now) {
            // The finding stays a warning if older nodes would ignore a hold rule, or if there are too many rules already.
            guard configuration.senderReputation.policy == .hold, mayWrite(3),
                shared.rules.all.count < MailRule.maximumCount / 2
            else { continue }
            // A broadcast that has finished has no mail to hold.
            if let id = scope.broadcast.flatMap({ ULID(text: $0) }), journals[JournalID(id)] == nil { continue }
            let rule = MailRule(.sender(scope), .hold, by: Node.ownName, reason: reason, at: now.wall)
            if (try? shared.records.set([rule.write], at: now.wall)) != nil { recordsChanged() }
        }
    }

    /// The rule that holds this recipient because of its sender, unless the operator has released it since.
    func senderHold(on recipient: Recipient, of key: MessageKey) -> MailRule? {
        shared.rules.senders.rule(for: recipient, of: queue[key])
    }

    func senderProblems(at now: Now) -> [Problem] {
        shared.senders.findings.sorted { $0.key.key < $1.key.key }.compactMap { scope, finding in
            guard finding.until > now.instant, !shared.rules.senders.contains(scope),
                configuration.senderReputation.scope(user: scope.user ?? "", client: scope.client ?? "") != nil
            else { return nil }
            let isTooOld = configuration.senderReputation.policy == .hold && !mayWrite(3)
            return Problem(
                .senderReputation, severity: .warning, subject: scope.key,
                summary: "mail \(scope.words): \(finding.reason)",
                effect: "providers may suspend the accounts through which all senders' mail goes",
                baton: "keeps delivering" + (isTooOld ? "; holds need: \(VersionGate.finalizeCommand)" : ""),
                you:
                    "stop it: baton reputation hold \(scope.options)  ·  if it is expected, exempt it in senderReputation"
            )
        }
    }
}

extension SenderReputationSettings {
    fileprivate func exempts(_ recipient: Address) -> Bool {
        exemptRecipients.contains { $0.matches(recipient.lookupKey.utf8) }
    }

    /// The scope under which this sender's mail is counted; nil if the sender is exempt or senders are not watched.
    fileprivate func scope(user: String, client: String) -> SenderScope? {
        if user.isEmpty, !exemptClients.isEmpty, let address = IPAddress(client: client),
            exemptClients.contains(where: { $0.contains(address) })
        {
            return nil
        }
        return policy != .off && !exemptUsers.contains(user) ? SenderScope(user: user, client: client) : nil
    }
}
