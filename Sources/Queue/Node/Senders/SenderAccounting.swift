internal import Cluster
internal import Journal
internal import Primitives
internal import Routing
internal import SMTP

/// Attributes a node's mail to senders, and describes the findings.
extension SenderWatch {
    mutating func findRepetition(
        in submission: Submission, _ arrivals: PendingAccepts, _ configuration: NodeConfiguration
    )
        -> RepeatedContent?
    {
        var sketch: ContentSketch?
        if case .streamed(let stream) = submission.content { sketch = arrivals.streams[stream]?.sketch }
        let repetition = findRepetition(in: submission, streamed: sketch, configuration)
        guard repetition != nil, !submission.user.isEmpty else { return repetition }
        // Imported and restored mail has its user, but a word in place of the client's address.
        let hasClient = submission.clientAddress.utf8.contains { $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: ":") }
        return hasClient ? repetition : nil
    }

    /// Adds a piece to the stream's `ContentSketch`, before the recipients are known. Call this before appending the piece.
    mutating func sketch(_ piece: [UInt8], of stream: StreamID, _ arrivals: inout PendingAccepts) {
        var sketch = arrivals.streams[stream]?.sketch
        if arrivals.streams[stream]?.pieces.isEmpty == true {
            sketch = beginSketch(piece)
        }
        sketch?.add(piece)
        arrivals.keep(sketch, of: stream)
    }

    /// Counts a transaction's recipients as tried, whatever their replies. Otherwise an outage that defers the valid recipients
    /// would raise the bounce rate.
    mutating func countTried(
        _ assignment: LaneConnection.AssignedTransaction, of key: MessageKey, _ queue: borrowing MessageQueue,
        _ journals: JournalTable,
        _ configuration: NodeConfiguration, _ now: Now
    ) {
        var tried = assignment.recipients.count
        if !configuration.recipients.archive.isEmpty {
            tried -= assignment.recipients.count {
                configuration.recipients.isArchive(queue[key].recipients[Int($0)].address)
            }
        }
        // Retries and mail over an hour old do not count towards the sender's hourly volume.
        let isNew = !assignment.isRetry && now.wall.milliseconds - queue[key].earliestSendTime.milliseconds < 3_600_000
        let (first, time) = (isNew ? tried : 0, now.wall.unixSeconds)
        let hash =
            (queue[key].userOrClientHash ^ queue[key].journal.ulid.low) &* 0x1_0000_0001 &+ UInt64(clamping: time)
        if count(tried: tried, first: first, key: hash) { return }
        count(
            .init(
                scope: watchedScope(key, queue, journals, configuration), time: time,
                counts: .init(tried: tried, firstTries: first)), key: hash, at: now)
    }

    func blamesSender(
        _ address: Address, _ provider: ProviderID, _ router: Router, _ records: ClusterRecords,
        _ configuration: NodeConfiguration, _ now: Now
    ) -> Bool {
        configuration.watchesSenders && !configuration.recipients.isArchive(address)
            && records.outage(at: provider == .other ? address.domainKey : router.providers.name(provider), now) == nil
    }

    func watchedScope(
        _ key: MessageKey, _ queue: borrowing MessageQueue, _ journals: JournalTable, _ configuration: NodeConfiguration
    ) -> SenderScope? {
        let journal = queue[key].journal
        return configuration.senderReputation.scope(user: queue[key].userName, client: queue[key].clientIP)?
            .narrowed(broadcast: journals[journal]?.producer.isProducerJournal == true ? journal : nil)
    }

    /// Looks for unusual volumes, and returns the records of the usual ones to write.
    mutating func reviewVolumes(_ records: ClusterRecords, _ clock: ClockState, _ now: Now) -> [RecordWrite] {
        guard beginReview(at: now.instant) else { return [] }
        for (sender, count) in recipientsThisHour where count >= PeakHourlyVolume.minimumUnusualVolume {
            guard let usual = usualVolume(of: sender, records, now), usual.isExceeded(by: count, at: now.wall) else {
                continue
            }
            let reason = "\(count) recipients in this hour, against at most \(usual.peak) before"
            recordFinding(sender, reason, isSevere: false, at: now)
        }
        let volumes = expire(at: now)
        return !volumes.isEmpty && clock.isAgreedByMajority ? volumeRecords(volumes, records, now) : []
    }

    private func usualVolume(of sender: SenderScope, _ records: ClusterRecords, _ now: Now) -> PeakHourlyVolume? {
        records.value(PeakHourlyVolume.key(sender), at: now.wall).flatMap { PeakHourlyVolume($0) }
    }

    private func volumeRecords(_ volumes: [SenderScope: Int], _ records: ClusterRecords, _ now: Now) -> [RecordWrite] {
        var room = SenderWatch.maximumSenders - records.count(ofKind: PeakHourlyVolume.kind, at: now.wall)
        var writes: [RecordWrite] = []
        for (sender, count) in volumes.sorted(by: { $0.value > $1.value }) {
            let (key, old) = (PeakHourlyVolume.key(sender), usualVolume(of: sender, records, now))
            var new = old ?? PeakHourlyVolume(count, at: now.wall)
            new.add(hour: count, at: now.wall)
            if old == nil { room -= 1 }
            guard new != old, old != nil || room >= 0 else { continue }
            writes.append(
                RecordWrite(key: key, value: new.recordValue, expiry: now.wall + PeakHourlyVolume.peakRetention * 2))
        }
        return writes
    }

    func problems(
        at now: Now, _ rules: MailRules, _ configuration: NodeConfiguration
    )
        -> [Problem]
    {
        findings.sorted { $0.key.key < $1.key.key }.compactMap { scope, finding in
            guard finding.until > now.instant, !rules.senders.contains(scope),
                configuration.senderReputation.scope(user: scope.user ?? "", client: scope.client ?? "") != nil
            else { return nil }
            return Problem(
                .senderReputation, severity: .warning, subject: scope.key,
                summary: "mail \(scope.descriptionPhrase): \(finding.reason)",
                effect: "providers may suspend the accounts through which all senders' mail goes",
                automaticAction: "keeps delivering",
                remedy: [
                    .step("stop it", run: "baton reputation hold \(scope.commandLineOptions)"),
                    "if it is expected, exempt it in senderReputation",
                ]
            )
        }
    }
}

extension NodeConfiguration {
    var watchesSenders: Bool { senderReputation.policy != .off }

    /// Whether this recipient may get the same message any number of times.
    func allowsRepeats(to address: Address) -> Bool {
        recipients.isArchive(address) || address == recipients.redirect || senderReputation.exempts(address)
    }
}

extension SenderReputationSettings {
    fileprivate func exempts(_ recipient: Address) -> Bool {
        exemptRecipients.contains { $0.matches(recipient.lookupKey.utf8) }
    }

    /// The scope under which this sender's mail is counted; nil if the sender is exempt or senders are not watched.
    func scope(user: String, client: String) -> SenderScope? {
        if user.isEmpty, !exemptClients.isEmpty, let address = IPAddress(client: client),
            exemptClients.contains(where: { $0.contains(address) })
        {
            return nil
        }
        return policy != .off && !exemptUsers.contains(user) ? SenderScope(user: user, client: client) : nil
    }
}
