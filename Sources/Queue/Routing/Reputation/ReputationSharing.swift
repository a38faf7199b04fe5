package import Primitives

/// The exchange of reputation records between nodes.
extension Reputation {
    private static let gossipKeyPrefix = "reputation/"
    /// `urgentPublishInterval` is the shortest interval between an upstream's records after a change. Without a change,
    /// a record is republished every `publishInterval`, because its times are encoded as ages.
    private static let urgentPublishInterval = Duration.seconds(1)
    private static let publishInterval = Duration.seconds(15)
    private static let sweepInterval = Duration.minutes(1)
    /// A pair whose counts are below this is not published.
    private static let minimumPublishedCount = 0.1

    // MARK: Publishing

    /// The gossip records `reputation/UPSTREAM` that are due for an update. Call this at every heartbeat.
    package mutating func publish(names: Providers, at now: Instant) -> [(key: String, value: [UInt8])] {
        publish(at: now) { names.name($0) }
    }

    /// Like `publish(names:at:)`, with a function that supplies the providers' names.
    package mutating func publish(
        at now: Instant, name: (ProviderID) -> String
    ) -> [(key: String, value: [UInt8])] {
        if now >= nextSweep {
            nextSweep = now + Reputation.sweepInterval
            removeDecayedPairs(at: now)
        }
        var records: [(key: String, value: [UInt8])] = []
        for upstream in upstreams.upstreamIDs {
            updateUnconfirmedAcceptWeight(of: upstream, at: now)
            let silence = publications[upstream].at.map { now - $0 } ?? Reputation.publishInterval
            guard
                silence
                    >= (publications[upstream].isUrgent ? Reputation.urgentPublishInterval : Reputation.publishInterval)
            else {
                continue
            }
            let record = record(of: upstream, at: now, name: name)
            let hasContent = !record.entries.isEmpty || record.feedback.lastFeedbackAt != nil
            // Publish one empty record to withdraw the previous one, and then no more.
            guard hasContent || publications[upstream].hadContent else { continue }
            publications[upstream].at = now
            publications[upstream].isUrgent = false
            publications[upstream].hadContent = hasContent
            publications[upstream].sequence &+= 1
            let value = record.encoded(sequence: publications[upstream].sequence, at: now)
            records.append((Reputation.gossipKeyPrefix + upstreams[upstream], value))
        }
        return records
    }

    private mutating func record(
        of upstream: UpstreamID, at now: Instant, name: (ProviderID) -> String
    ) -> ReputationRecord {
        var record = ReputationRecord()
        if let last = feedback[upstream].lastFeedbackAt, now - last < Reputation.feedbackValidity {
            record.feedback = feedback[upstream]
        }
        var found: [(slot: Int, activity: Double)] = []
        for slot in slots(of: upstream) {
            // A returning pair with little mail can advance by time alone (`lowVolumeStepDuration`), so review it even
            // without a new result.
            if pairs[slot].block.phase == .returning { updateBlockPhase(slot, at: now) }
            pairs[slot].decay(halfLivesPerNanosecond, to: now)
            pairs[slot].publishedRefusals = pairs[slot].shortTerm.refused
            refreshFactorCache(slot)
            let pair = pairs[slot]
            let hasState =
                pair.block.phase != .open
                || (pair.block.term > 0
                    && now - pair.block.phaseBeganAt < UpstreamProviderReputation.blockStateRetention)
            guard
                hasState || pair.ownTally.sum > Reputation.minimumPublishedCount
                    || pair.shortTerm.sum > Reputation.minimumPublishedCount
            else {
                continue
            }
            found.append(
                (slot, (hasState ? 1e12 : 0) + pair.shortTerm.sum + pair.shortTerm.refused + pair.ownTally.sum / 100))
        }
        found.sort { ($0.activity, $1.slot) > ($1.activity, $0.slot) }
        for (slot, _) in found {
            let pair = pairs[slot]
            var entry = ReputationRecord.Entry(provider: name(pair.provider))
            entry.block = pair.block
            entry.longTerm = pair.ownTally
            entry.shortTerm = pair.shortTerm
            if pair.block.phase != .open { entry.reply = pair.lastReply }
            record.entries.append(entry)
        }
        return record
    }

    // MARK: Receiving

    /// Applies a peer's record. Call this once per version. A malformed record is ignored.
    ///
    /// The record is treated as current, so the caller should skip records of nodes that it knows to be dead.
    package mutating func applyGossip(
        from node: String, key: String, value: [UInt8], names: inout Providers, at now: Instant
    ) {
        let tail = names.name(.other)
        applyGossip(from: node, key: key, value: value, at: now) { name in
            // Skip a provider that could not get a number here, instead of mixing its counts into `other`.
            let id = names.id(named: name)
            return id == .other && name != tail ? nil : id
        }
    }

    /// Like `applyGossip(from:key:value:names:at:)`, with a function that supplies provider numbers, or nil to skip an
    /// entry.
    package mutating func applyGossip(
        from node: String, key: String, value: [UInt8], at now: Instant, provider: (String) -> ProviderID?
    ) {
        guard node != me, key.hasPrefix(Reputation.gossipKeyPrefix),
            let upstream = upstreams.firstIndex(of: String(key.dropFirst(Reputation.gossipKeyPrefix.count))).map(
                UpstreamID.init),
            let record = ReputationRecord(value, at: now), let number = findOrCreateNodeIndex(node, at: now)
        else { return }
        nodes[number].lastHeardAt = now
        let hash = Reputation.hash(value)
        guard nodes[number].lastRecordHashes[upstream] != hash else { return }
        nodes[number].lastRecordHashes[upstream] = hash
        if let seen = record.feedback.lastFeedbackAt {
            recordFeedback(upstream, isConfirmation: false, at: now, seen: seen)
        }
        if let seen = record.feedback.lastConfirmation {
            recordFeedback(upstream, isConfirmation: true, at: now, seen: seen)
        }
        var present: [UInt16] = []
        for entry in record.entries {
            guard let provider = provider(entry.provider) else { continue }
            let slot = findOrCreateSlot(upstream, provider, at: now)
            guard !present.contains(UInt16(slot)) else { continue }
            present.append(UInt16(slot))
            applyGossip(entry, into: slot, from: number, at: now)
        }
        for slot in nodes[number].publishedSlots[upstream] where !present.contains(slot) {
            pairs[Int(slot)].replace(node: number, with: nil, halfLivesPerNanosecond, at: now)
            refreshFactorCache(Int(slot))
        }
        nodes[number].publishedSlots[upstream] = present
    }

    private mutating func applyGossip(_ entry: ReputationRecord.Entry, into slot: Int, from node: Int, at now: Instant)
    {
        if !entry.reply.isEmpty, pairs[slot].lastReply.isEmpty || pairs[slot].block.phase == .open {
            pairs[slot].lastReply = entry.reply
        }
        let block = entry.block
        pairs[slot].replace(
            node: node,
            with: UpstreamProviderReputation.PeerTally(
                nodeIndex: node, longTerm: entry.longTerm, shortTerm: entry.shortTerm, at: now, term: block.term,
                countsResetTerm: block.countsResetTerm,
                stepCounts: block.stepCounts, summary: block.summary),
            halfLivesPerNanosecond, at: now)
        adopt(block, slot, at: now)
        if entry.shortTerm.refused > 0 || pairs[slot].block.phase != .open { updateBlockPhase(slot, at: now) }
        refreshFactorCache(slot)
    }

    private mutating func findOrCreateNodeIndex(_ node: String, at now: Instant) -> Int? {
        if let number = nodes.firstIndex(where: { $0.name == node }) { return number }
        let new = KnownNode(
            name: node, hash: Reputation.hash(node.utf8), lastHeardAt: now,
            lastRecordHashes: Array(repeating: 0, count: upstreams.count),
            publishedSlots: Array(repeating: [], count: upstreams.count))
        guard nodes.count < Reputation.maximumNodes else { return nil }
        nodes.append(new)
        return nodes.count - 1
    }
}
