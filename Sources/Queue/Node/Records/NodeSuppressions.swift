package import Cluster
package import Primitives
package import SMTP

/// Looks up addresses in the suppression list, and adds them after bounces and complaints.
extension Node {
    /// The entry of this address or of its whole domain. An operator's entry takes precedence over an automatic one.
    package mutating func suppression(
        of address: Address, stored: StoredSuppressions = StoredSuppressions(), at now: Now
    ) -> Suppression? {
        guard maySuppress(stored) else { return nil }
        let entry = stored.entry(named: address.description, orIn: shared.records, at: now)
        if entry?.isAutomatic == false { return entry }
        return stored.entry(named: "@" + address.domainKey, orIn: shared.records, at: now) ?? entry
    }

    /// The entry that stops a try. Someone who wants no mail still learns of their own bounces, if their address exists.
    mutating func suppression(of address: Address, for key: MessageKey, _ stored: StoredSuppressions, at now: Now)
        -> Suppression?
    {
        guard queue[key].isOwnReport, configuration.suppressions.check != .routing else {
            return suppression(of: address, stored: stored, at: now)
        }
        return stored.entry(named: address.description, orIn: shared.records, at: now).flatMap {
            $0.cause == .bounce ? $0 : nil
        }
    }

    mutating func maySuppress(_ stored: StoredSuppressions) -> Bool {
        !stored.isEmpty || shared.records.has(kind: Suppression.kind)
    }

    /// Suppresses an address after a permanent rejection of the class `bad-recipient`.
    ///
    /// - Parameter isConfirmed: The upstream has reported a hard bounce, so a single one suffices.
    mutating func hardBounced(
        _ address: Address, _ reply: Reply, upstream: String, user: String = "", isConfirmed: Bool = false,
        expiry: Duration? = nil
    ) {
        guard configuration.suppressions.hardBounces, reply.code >= 500 else { return }
        guard isConfirmed || shared.suppressions.recordBounce(of: address, reply) else { return }
        suppress(address, cause: .bounce, reason: reply.description, upstream: upstream, user: user, expiry: expiry)
    }

    /// Adds an address to the suppression list, unless it is already suppressed for longer. If the records are full,
    /// the address is not added, and `status` reports that.
    ///
    /// - Parameter expiry: How long the address is suppressed; nil for `suppressions.expiry`.
    mutating func suppress(
        _ address: Address, cause: Suppression.Cause = .bounce, reason: String, upstream: String = "", user: String,
        expiry: Duration? = nil
    ) {
        guard configuration.suppressions.check != .off,
            canonicalAddress(address.bytes).utf8.count <= Suppression.maximumAddress,
            !address.domain.isEmpty
        else { return }
        let until = now.wall + (expiry ?? configuration.suppressions.expiry)
        var entry = Suppression(
            address: address.description, cause: cause, reason: reason, by: Node.ownName, upstream: upstream,
            at: now.wall, until: until)
        entry.user = user
        if shared.suppressions.index.isInUse {
            // Update the filter now, so that the next message to this address does a lookup, which runs after the
            // write.
            shared.suppressions.index.insert(KeyFilter.Hash(Suppression.key(entry.address)))
        }
        apply(.add(entry))
    }

    /// Removes the entries that bounces caused for these addresses.
    mutating func withdrawSuppressions(of addresses: [Address]) {
        guard !addresses.isEmpty else { return }
        let keys = addresses.map { Suppression.key($0.description) }.sorted()
        shared.suppressions.forgetBounces(ofKeys: keys)
        apply(.withdraw(keys))
    }

    private mutating func apply(_ change: SuppressionChange) {
        guard !shared.suppressions.index.isInUse else { return turn.emit(.suppressions(.change(change))) }
        guard
            let (writes, note) = change.effect(on: {
                StoredSuppressions().entry(key: $0, orIn: shared.records, at: now)
            })
        else {
            return
        }
        // If there is no room, status reports `records-full`.
        guard (try? shared.records.set(writes, at: now.wall)) != nil else { return }
        turn.log(note)
        recordsChanged()
    }

    /// The records in force whose keys have this prefix. They are unsorted, so that a long list can be sorted off the
    /// event loop.
    package func records(prefix: String, at now: Now) -> [ClusterRecord] {
        shared.records.unsorted(prefix: prefix, at: now.wall)
    }

    /// A counter that increases whenever a record of this kind changes.
    package func recordChanges(ofKind kind: String) -> UInt64 { shared.records.changes(ofKind: kind) }

    /// The reply to RCPT; nil if the recipient may be accepted.
    package mutating func blockedRecipientReply(
        for address: Address, stored: StoredSuppressions = StoredSuppressions(), at now: Now
    ) -> Reply? {
        if let refusal = suspensionReply(to: address, at: now) { return refusal }
        guard let entry = suppression(atSubmissionTo: address, stored: stored, at: now),
            configuration.suppressions.check == .rcpt || !entry.isAutomatic
        else { return nil }
        statistics.counters.suppressed += 1
        return entry.refusal
    }

    package mutating func suspensionReply(to address: Address, at now: Now) -> Reply? {
        shared.rules.suspensionReply(to: address, at: now.wall)
    }

    /// The entry that suppresses this address at submission; nil if there is none, or `suppressions.check` skips that check.
    package mutating func suppression(
        atSubmissionTo address: Address, stored: StoredSuppressions, at now: Now
    ) -> Suppression? {
        checksAtSubmission ? suppression(of: address, stored: stored, at: now) : nil
    }

    var checksAtSubmission: Bool {
        configuration.suppressions.check == .auto || configuration.suppressions.check == .rcpt
    }

    // MARK: Bouncing at acceptance

    /// Whether new messages have to be checked for suppressed recipients.
    mutating func mayBounceSuppressed() -> Bool {
        checksAtSubmission
            && (shared.suppressions.index.mayHaveEntries || shared.records.has(kind: Suppression.kind))
    }

    /// Bounces the suppressed recipients of a message whose accept frame was just appended. Rejecting them would make SMTP
    /// clients such as curl and Symfony Mailer abandon the other recipients, and would fail a whole HTTP request.
    ///
    /// The outcome is committed before the client's 250, so every later owner of the journal obeys it, whatever its version.
    ///
    /// - Parameter content: The message content after the submission's `prefix`; for a streamed message, only the header.
    mutating func bounceSuppressed(of key: MessageKey, _ submission: Submission, content: [UInt8]) {
        let (prefix, stored) = (submission.prefix, submission.suppressions)
        guard submission.suppressedRecipients != nil || configuration.suppressions.check == .auto && maySuppress(stored)
        else { return }
        var settlement = Settlement(message: key, verdicts: [])
        for position in queue[key].recipients.indices {
            let address = queue[key].recipients[position].address
            var reply = submission.suppressedRecipients?[address]
            if submission.suppressedRecipients == nil,
                let entry = stored.entry(named: address.description, orIn: shared.records, at: now), entry.isAutomatic
            {
                reply = entry.refusal
            }
            if let reply { settlement.verdicts.append((UInt32(position), .suppressed(reply))) }
        }
        guard !settlement.verdicts.isEmpty else { return }
        statistics.counters.suppressed += UInt64(settlement.verdicts.count)
        settlement.needsNotice = configuration.bounces.send && settlement.isReportDue(queue[settlement.message])
        let journal = queue[key].journal
        let acceptEnd = journals.end(of: journal)
        write(settlement, original: Array((prefix + content).prefix(settlement.quotedLimit(queue[settlement.message]))))
        journals.commitTogether(from: acceptEnd, in: journal)
    }
}
