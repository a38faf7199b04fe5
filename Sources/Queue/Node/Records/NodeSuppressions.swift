package import Cluster
package import Primitives
package import SMTP

struct SuppressionNotes: Sendable {
    /// The keys of addresses that have had one hard bounce without a conclusive status code.
    var bouncedOnce: Set<String> = []
    /// The number of suppressions in force, when they were counted, and `ClusterRecords.changes(ofKind:)` at that time.
    var count = 0
    var countedAt: Instant
    var changes: UInt64 = 0
    var index = SuppressionIndex()

    init(countedAt: Instant) { self.countedAt = countedAt }
}

/// Looks up addresses in the suppression list, and adds them after bounces and complaints.
extension Node {
    /// The most addresses in `bouncedOnce`. At this limit the set is cleared.
    static let bouncedOnceLimit = 10_000

    /// The entry of this address or of its whole domain. An operator's entry takes precedence over an automatic one.
    package mutating func suppression(
        of address: Address, stored: StoredSuppressions = StoredSuppressions(), at now: Now
    ) -> Suppression? {
        guard maySuppress(stored) else { return nil }
        let entry = suppression(named: address.description, stored, at: now)
        if entry?.isAutomatic == false { return entry }
        return suppression(named: "@" + address.domainKey, stored, at: now) ?? entry
    }

    /// The entry that stops a try. Someone who wants no mail still learns of their own bounces, if their address exists.
    mutating func suppression(of address: Address, for key: MessageKey, _ stored: StoredSuppressions, at now: Now)
        -> Suppression?
    {
        guard queue[key].isOwnReport, configuration.suppressions.check != .routing else {
            return suppression(of: address, stored: stored, at: now)
        }
        return suppression(named: address.description, stored, at: now).flatMap { $0.cause == .bounce ? $0 : nil }
    }

    mutating func maySuppress(_ stored: StoredSuppressions) -> Bool {
        !stored.isEmpty || shared.records.has(kind: Suppression.kind)
    }

    private mutating func suppression(named name: String, _ stored: StoredSuppressions, at now: Now) -> Suppression? {
        let entries = Suppression.keys(name).compactMap { suppression(key: $0, stored, at: now) }
        return entries.first { !$0.isAutomatic } ?? entries.first
    }

    /// While the list is migrating from the cluster records to the store, an entry can be in both. The newer one wins.
    private mutating func suppression(key: String, _ stored: StoredSuppressions, at now: Now) -> Suppression? {
        var record = shared.records.record(key)
        if let found = stored.records[key], record.map({ $0.version.wall <= found.version.wall }) ?? true {
            record = found
        }
        return record.flatMap { $0.isVisible(at: now.wall) ? Suppression($0) : nil }
    }

    /// Suppresses an address after a permanent rejection of the class `bad-recipient`.
    ///
    /// One bounce suffices if its code says that the mailbox does not exist (RFC 3463: X.1.1, X.1.3, X.1.6, X.1.10, X.2.1), or if
    /// the upstream reports a hard bounce. Otherwise this node must see a second bounce, because a reply's text alone can mislead.
    mutating func hardBounced(
        _ address: Address, _ reply: Reply, upstream: String, user: String = "", isConfirmed: Bool = false,
        expiry: Duration? = nil, _ now: Now,
        _ effects: inout [NodeEffect]
    ) {
        guard configuration.suppressions.hardBounces, reply.code >= 500 else { return }
        let key = Suppression.key(address.description)
        if !isConfirmed, !reply.saysNoMailbox, shared.suppressions.bouncedOnce.remove(key) == nil {
            if shared.suppressions.bouncedOnce.count >= Node.bouncedOnceLimit {
                shared.suppressions.bouncedOnce.removeAll()
            }
            shared.suppressions.bouncedOnce.insert(key)
            return
        }
        suppress(
            address, cause: .bounce, reason: reply.description, upstream: upstream, user: user, expiry: expiry, now,
            &effects)
    }

    /// Adds an address to the suppression list, unless it is already suppressed for longer. If the records are full,
    /// the address is not added, and `status` reports that.
    ///
    /// - Parameter expiry: How long the address is suppressed; nil for `suppressions.expiry`.
    mutating func suppress(
        _ address: Address, cause: Suppression.Cause = .bounce, reason: String, upstream: String = "", user: String,
        expiry: Duration? = nil, _ now: Now, _ effects: inout [NodeEffect]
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
        if shared.suppressions.index.state != .unused {
            // Update the filter now, so that the next message to this address does a lookup, which runs after the
            // write.
            shared.suppressions.index.filter.insert(KeyFilter.Hash(Suppression.key(entry.address)))
        }
        apply(.add(entry), now, &effects)
    }

    /// Removes the entries that bounces caused for these addresses.
    mutating func withdrawSuppressions(of addresses: [Address], _ now: Now, _ effects: inout [NodeEffect]) {
        guard !addresses.isEmpty else { return }
        let keys = addresses.map { Suppression.key($0.description) }.sorted()
        shared.suppressions.bouncedOnce.subtract(keys)
        apply(.withdraw(keys), now, &effects)
    }

    private mutating func apply(_ change: SuppressionChange, _ now: Now, _ effects: inout [NodeEffect]) {
        guard shared.suppressions.index.state == .unused else { return effects.append(.suppressions(.change(change))) }
        guard let (writes, note) = change.effect(on: { suppression(key: $0, StoredSuppressions(), at: now) }) else {
            return
        }
        // If there is no room, status reports `records-full`.
        guard (try? shared.records.set(writes, at: now.wall)) != nil else { return }
        effects.append(.note(note))
        recordsChanged(now, &effects)
    }

    /// Recounts the suppressions for `status`: within a second of a change, and otherwise once a minute for expiries.
    mutating func countSuppressions(_ now: Now) {
        let changes = shared.records.changes(ofKind: Suppression.kind)
        let age = now.instant - shared.suppressions.countedAt
        let isDue = changes == shared.suppressions.changes ? age >= .minutes(1) : age >= .seconds(1) || changes < 1000
        guard isDue else { return }
        shared.suppressions.count = shared.records.count(ofKind: Suppression.kind, at: now.wall)
        (shared.suppressions.countedAt, shared.suppressions.changes) = (now.instant, changes)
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
    mutating func bounceSuppressed(
        of key: MessageKey, _ submission: Submission, content: [UInt8], _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let (prefix, stored) = (submission.prefix, submission.suppressions)
        guard submission.suppressedRecipients != nil || configuration.suppressions.check == .auto && maySuppress(stored)
        else { return }
        var settlement = Settlement(message: key, verdicts: [])
        for position in queue[key].recipients.indices {
            let address = queue[key].recipients[position].address
            var reply = submission.suppressedRecipients?[address]
            if submission.suppressedRecipients == nil,
                let entry = suppression(named: address.description, stored, at: now), entry.isAutomatic
            {
                reply = entry.refusal
            }
            if let reply { settlement.verdicts.append((UInt32(position), .suppressed(reply))) }
        }
        guard !settlement.verdicts.isEmpty else { return }
        statistics.counters.suppressed += UInt64(settlement.verdicts.count)
        settlement.needsNotice = needsNotice(settlement)
        let journal = queue[key].journal
        let acceptEnd = journals.end(of: journal)
        write(settlement, original: Array((prefix + content).prefix(quotedLimit(settlement))), now, &effects)
        journals.commitTogether(from: acceptEnd, in: journal)
    }
}

extension Reply {
    fileprivate var saysNoMailbox: Bool {
        guard let enhanced, enhanced.class == 5 else { return false }
        switch (enhanced.subject, enhanced.detail) {
        case (1, 1), (1, 3), (1, 6), (1, 10), (2, 1): return true
        default: return false
        }
    }
}
