package import Cluster
package import Primitives
package import SMTP

/// Looks up addresses in the suppression list, and adds them after bounces and complaints.
extension Node {
    /// Suppresses an address after a permanent rejection of the class `bad-recipient`.
    ///
    /// - Parameter isConfirmed: The upstream has reported a hard bounce, so a single one suffices.
    mutating func recordHardBounce(
        _ address: Address, _ reply: Reply, upstream: String, user: String = "", isConfirmed: Bool = false,
        expiry: Duration? = nil
    ) {
        guard configuration.suppressions.hardBounces, reply.code >= 500 else { return }
        guard isConfirmed || suppressions.recordBounce(of: address, reply) else { return }
        suppress(address, cause: .bounce, reason: reply.description, upstream: upstream, user: user, expiry: expiry)
    }

    /// Adds an address to the suppression list, unless it is already suppressed for longer.
    ///
    /// - Parameter expiry: How long a bounce suppresses the address; nil for `suppressions.expiry`. A complaint never expires.
    mutating func suppress(
        _ address: Address, cause: Suppression.Cause = .bounce, reason: String, upstream: String = "", user: String,
        expiry: Duration? = nil
    ) {
        guard configuration.suppressions.check != .off,
            canonicalAddress(address.bytes).utf8.count <= Suppression.maximumAddressBytes,
            !address.domain.isEmpty
        else { return }
        let until = cause == .complaint ? Suppression.never : now.wall + (expiry ?? configuration.suppressions.expiry)
        var entry = Suppression(
            address: address.description, cause: cause, reason: reason, by: Node.systemActorName, upstream: upstream,
            at: now.wall, until: until)
        entry.user = user
        // Update the filter now, so that the next message to this address does a lookup, which runs after the write.
        suppressions.index.insert(KeyFilter.Hash(Suppression.key(entry.address)))
        turn.emit(.suppressions(.change(.add(entry))))
    }

    /// Removes the entries that bounces caused for these addresses.
    mutating func withdrawSuppressions(of addresses: [Address]) {
        guard !addresses.isEmpty else { return }
        let keys = addresses.map { Suppression.key($0.description) }.sorted()
        suppressions.forgetBounces(ofKeys: keys)
        turn.emit(.suppressions(.change(.withdraw(keys))))
    }

    /// The records in force whose keys have this prefix. They are unsorted, so that a long list can be sorted off the
    /// event loop.
    package func records(prefix: String, at now: Now) -> [ClusterRecord] {
        records.unsortedRecords(prefix: prefix, at: now.wall)
    }

    /// A counter that increases whenever a record of this kind changes.
    package func recordChangeCount(ofKind kind: String) -> UInt64 { records.changeCount(ofKind: kind) }

    /// The reply to RCPT; nil if the recipient may be accepted.
    package mutating func blockedRecipientReply(
        for address: Address, stored: SuppressionLookupResult = SuppressionLookupResult(), at now: Now
    ) -> Reply? {
        if let refusal = suspensionReply(to: address, at: now) { return refusal }
        guard let entry = suppression(atSubmissionTo: address, stored: stored, at: now),
            configuration.suppressions.check == .rcpt || !entry.isAutomatic
        else { return nil }
        statistics.count(\.suppressed)
        return entry.refusal
    }

    package mutating func suspensionReply(to address: Address, at now: Now) -> Reply? {
        rules.suspensionReply(to: address, at: now.wall)
    }

    /// The entry that suppresses this address at submission; nil if there is none, or `suppressions.check` skips that check.
    package mutating func suppression(
        atSubmissionTo address: Address, stored: SuppressionLookupResult, at now: Now
    ) -> Suppression? {
        configuration.checksSuppressionsAtSubmission
            ? stored.suppression(of: address, at: now) : nil
    }

    // MARK: Bouncing at acceptance

    /// Bounces the suppressed recipients of a message whose accept frame was just appended. Rejecting them would make SMTP
    /// clients such as curl and Symfony Mailer abandon the other recipients, and would fail a whole HTTP request.
    ///
    /// The outcome is committed before the client's 250, so every later owner of the journal obeys it.
    ///
    /// - Parameter content: The message content after the submission's `prefix`; for a streamed message, only the header.
    mutating func bounceSuppressed(of key: MessageKey, _ submission: Submission, content: [UInt8]) {
        let (prefix, stored) = (submission.addedHeaders, submission.suppressions)
        guard
            submission.suppressedRecipients != nil
                || configuration.suppressions.check == .auto && !stored.isEmpty
        else { return }
        var settlement = Settlement(message: key, verdicts: [])
        for position in queue[key].recipients.indices {
            let address = queue[key].recipients[position].address
            var reply = submission.suppressedRecipients?[address]
            if submission.suppressedRecipients == nil,
                let entry = stored.entry(named: address.description, at: now), entry.isAutomatic,
                entry.isOptOut || !queue[key].isAlert
            {
                reply = entry.refusal
            }
            if let reply { settlement.verdicts.append((UInt32(position), .suppressed(reply))) }
        }
        guard !settlement.verdicts.isEmpty else { return }
        statistics.count(\.suppressed, settlement.verdicts.count)
        settlement.needsDeliveryReport = configuration.bounces.send && settlement.isReportDue(queue[settlement.message])
        let journal = queue[key].journal
        let acceptEnd = journals.end(of: journal)
        write(
            settlement,
            original: Array((prefix + content).prefix(settlement.maximumQuotedBytes(queue[settlement.message]))))
        journals.commitTogether(from: acceptEnd, in: journal)
    }
}
