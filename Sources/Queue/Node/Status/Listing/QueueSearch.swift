internal import Journal
package import Primitives
internal import Routing
package import SMTP

/// Selects queued mail. All conditions must match. One recipient must match `to`, `sender`, `provider`, `upstream` and `state`.
package struct QueueFilter: Sendable {
    /// Address patterns (`SearchPattern`).
    package var to: String?
    /// Selects a recipient by its address and, if an alias has replaced it, the one that was submitted.
    package var recipient: (@Sendable (_ address: Address, _ original: Address?) -> Bool)?
    package var from: String?
    /// The authenticated user's exact name.
    package var user: String?
    /// The exact IP address of an unauthenticated client.
    package var client: String?
    package var sender: SenderScope?
    /// Either a recipient's domain, or the name of its mailbox provider.
    package var provider: String?
    package var messageID: String?
    /// The label `batch_id`. Only scheduled messages and tracked copies match.
    package var batch: String?
    package var upstream: String?
    package var state: MessageStatus.State?
    package var olderThan: Duration?
    package var since: WallTime?
    /// A broadcast has a journal of its own.
    package var broadcast: JournalID?
    /// Excludes mail that certainly lacks one of these. The index has only hashes, so the caller must check the matches.
    package var possibleCategories: [MailCategories.Name] = []
    package var uncertainOnly = false
    /// Excludes mail that waits for the send time that its sender chose.
    package var withoutScheduled = false
    /// Ignores finished recipients when matching a message.
    package var unfinishedOnly = false
    /// Lets the state `unconfirmed` also match kept mail that its upstream has reported as deferred, as `ids` do.
    package var includesDeferredKeptMail = false
    /// Selects, instead of the queued recipients, those that an upstream has accepted and that may be sent again: the kept ones,
    /// and those that a resend has queued. A report that arrives during the search therefore hides no recipient.
    package var sentOnly = false
    package var ids: [ClosedRange<ULID>] = []
    /// Only messages with a higher id.
    package var after: ULID?
    /// Like `after`, for the messages of single journals.
    package var afterInJournal: [JournalID: ULID] = [:]
    /// If not empty, selects only the recipients that a rule on one of these subjects has held.
    package var heldBy: [MailRule.Subject] = []
    /// Excludes the recipients that have one of these exemptions, or a later one from the same rule.
    fileprivate var excludedExemptions: [HoldChange.Exemption] = []

    package init() {}

    /// Excludes the recipients that an operator has released from the holds on these subjects.
    ///
    /// - Parameter rules: The rules in force. A release from an earlier rule on the same subject does not count.
    package mutating func excludeMail(releasedFrom subjects: [MailRule.Subject], _ rules: [MailRule]) {
        excludedExemptions = subjects.map(MailRule.key(suspending:)).map { key in
            rules.first { $0.key == key }?.exemption
                ?? HoldChange.Exemption(rule: HoldCause(ruleKey: key), createdAt: WallTime(milliseconds: 0))
        }
    }
}

/// A search of the whole queue, spread over turns of the event loop. It first scans the queue for the oldest matches, and
/// then builds their status.
package struct QueueSearch: Sendable {
    /// Ordered newest first, so that the heap can evict the newest.
    struct Match: Comparable, Sendable {
        let id: MessageID
        let key: MessageKey

        static func < (a: Match, b: Match) -> Bool { b.id < a.id }
    }

    private let filter: QueueFilter
    private let from: SearchPattern?
    private let to: SearchPattern?
    private let messageID: SearchPattern?
    /// Requests can have thousands of complete ids, so these are not compared one by one.
    private let wholeIDs: Set<ULID>
    private let idPrefixes: [ClosedRange<ULID>]
    private let categoryHashes: [UInt32]
    private let limit: Int
    /// The next slot of the queue to scan; nil when the scan is complete.
    private var nextSlot: Int? = 0
    private(set) var matched = 0
    /// The oldest matches, at most `limit`, whose status is not built yet.
    private(set) var oldestMatches = MinimumHeap<Match>()
    /// Newest first until the search is complete, then oldest first.
    private(set) var messages: [MessageStatus] = []

    package init(_ filter: QueueFilter, limit: Int) {
        self.filter = filter
        self.limit = max(0, limit)
        from = filter.from.map(SearchPattern.init(address:))
        to = filter.to.map(SearchPattern.init(address:))
        messageID = filter.messageID.map(SearchPattern.init(substring:))
        categoryHashes = filter.possibleCategories.map(\.stableHash)
        wholeIDs = Set(filter.ids.filter { $0.lowerBound == $0.upperBound }.map(\.lowerBound))
        idPrefixes = filter.ids.filter { $0.lowerBound != $0.upperBound }
    }

    mutating func add(_ id: MessageID, _ key: MessageKey) {
        matched += 1
        if oldestMatches.count == limit {
            guard let newest = oldestMatches.first, id < newest.id else { return }
            _ = oldestMatches.popFirst()
        }
        oldestMatches.insert(Match(id: id, key: key))
    }

    var isScanning: Bool { nextSlot != nil }

    /// It has no messages unless the search is complete.
    var result: (messages: [MessageStatus], matched: Int) { (oldestMatches.first == nil ? messages : [], matched) }

    /// Scans the next `most` slots for matches in the `listed` journals.
    mutating func scan(
        _ queue: borrowing MessageQueue, listed: Set<JournalID>, _ providers: Providers, most: Int, at now: Now
    ) {
        guard let start = nextSlot else { return }
        if !wholeIDs.isEmpty, idPrefixes.isEmpty, wholeIDs.count <= most, start == 0 {
            // Cancelling one message must not cost a scan of the queue.
            for id in wholeIDs.map(MessageID.init) {
                guard let key = queue.key(of: id), listed.contains(queue[key].journal) else { continue }
                if hasCandidates(queue[key]), matches(queue[key], providers, at: now) { add(id, key) }
            }
            nextSlot = nil
            return
        }
        let places = start..<min(queue.slotCount, start + min(most, queue.slotCount))
        queue.forEach(in: places) { key, message in
            if hasCandidates(message), listed.contains(message.journal), matches(message, providers, at: now) {
                add(message.id, key)
            }
        }
        nextSlot = places.upperBound < queue.slotCount ? places.upperBound : nil
    }

    /// Builds the status of about `most` recipients. Returns true when no match is left.
    mutating func buildMatchStatuses(
        in queue: borrowing MessageQueue, _ jobs: borrowing JobTable,
        _ check: StopCheck, _ providers: Providers, most: Int,
        at now: Now
    ) -> Bool {
        var budget = most
        while budget > 0, let key = oldestMatches.popFirst()?.key {
            guard queue.contains(key) else {
                budget -= 1
                continue
            }
            var status = queue.status(of: queue[key], jobs, check, at: now)
            let isKept = filter.state == .unconfirmed
            let selected = status.recipients.indices.filter {
                (filter.sentOnly || queue[key].recipients.state($0).isFinished == isKept)
                    && matches($0, of: queue[key], providers, at: now)
            }
            status.matchingRecipientIndices = selected
            if isKept {
                status.state = .unconfirmed
                for position in selected { status.recipients[position].state = status.state.rawValue }
            }
            messages.append(status)
            budget -= max(1, status.recipients.count)
        }
        guard oldestMatches.first == nil else { return false }
        messages.reverse()
        return true
    }

    private func hasCandidates(_ message: borrowing Message) -> Bool {
        if filter.state == .unconfirmed { return message.keptRecipientCount > 0 }
        if filter.sentOnly { return message.keptRecipientCount > 0 || message.wasResent }
        if message.isCancelled, filter.state != .cancelled, filter.ids.isEmpty { return false }
        return message.unfinishedRecipientCount > 0
    }

    private func matches(_ message: borrowing Message, _ providers: Providers, at now: Now) -> Bool {
        if filter.uncertainOnly, !message.isPossibleDuplicate { return false }
        if let after = filter.after, message.id.ulid <= after { return false }
        if !filter.afterInJournal.isEmpty, let after = filter.afterInJournal[message.journal], message.id.ulid <= after
        {
            return false
        }
        if !filter.ids.isEmpty, case let id = message.id.ulid, !wholeIDs.contains(id),
            !idPrefixes.contains(where: { $0.contains(id) })
        {
            return false
        }
        if let from, !from.matches(message.reversePath?.bytes ?? Array("<>".utf8)) { return false }
        if let user = filter.user, message.userName != user { return false }
        if let scope = filter.sender, scope.wholeSenderScope != message.sender { return false }
        if let batch = filter.batch, !message.isInBatch(batch) { return false }
        if let client = filter.client, message.clientIP != client { return false }
        if let wanted = messageID, !wanted.matches(message.messageIDField) { return false }
        if let since = filter.since, message.accepted < since { return false }
        if let broadcast = filter.broadcast, message.journal != broadcast { return false }
        for hash in categoryHashes
        where !message.categories.nameHashes.contains(hash) && !message.laterTagHashes.contains(hash) { return false }
        if let older = filter.olderThan, now.wall - message.accepted < older { return false }
        for position in message.recipients.indices where matches(position, of: message, providers, at: now) {
            return true
        }
        return false
    }

    private func matches(_ position: Int, of message: borrowing Message, _ providers: Providers, at now: Now) -> Bool {
        let isUnconfirmed =
            filter.state == .unconfirmed
            && message.recipients.read(position) {
                filter.includesDeferredKeptMail || !filter.ids.isEmpty ? $0.keptSince != nil : $0.isUnconfirmed
            }
        let state = isUnconfirmed ? .unconfirmed : message.state(of: position, at: now)
        if let wanted = filter.state, state != wanted { return false }
        // Cancelled mail appears only on request.
        if state == .cancelled, filter.state == nil, filter.ids.isEmpty { return false }
        if state == .scheduled, filter.withoutScheduled { return false }
        if filter.sentOnly {
            let (isKept, wasResent) = message.recipients.read(position) {
                ($0.keptSince != nil, !$0.failedUpstreams.isEmpty)
            }
            guard isKept || wasResent && state != nil && state != .cancelled else { return false }
        } else if state == nil, filter.unfinishedOnly {
            return false
        }
        if let isSelected = filter.recipient,
            !isSelected(message.recipients[position].address, message.options.recipient(position).originalAddress)
        {
            return false
        }
        return message.recipients.read(position) { recipient in
            if let to, !to.matches(recipient.address.bytes) { return false }
            guard
                filter.heldBy.isEmpty
                    || filter.heldBy.contains(where: { recipient.holds.all.contains(where: $0.hasPlaced) })
            else { return false }
            for excluded in filter.excludedExemptions
            where recipient.holds.exemptions.contains(where: {
                $0.rule == excluded.rule && $0.createdAt >= excluded.createdAt
            }) {
                return false
            }
            if let scope = filter.sender, !scope.selects(message, to: recipient.address) { return false }
            if let provider = filter.provider, !matchesDomainOrProvider(provider, recipient.address, providers) {
                return false
            }
            return filter.upstream.map(recipient.wasLastAtOrRejected(by:)) ?? true
        }
    }

    private func matchesDomainOrProvider(_ place: String, _ address: Address, _ providers: Providers) -> Bool {
        let domain = address.domainKey
        return domain == place || providers.name(providers.peekProvider(domain)) == place
    }
}

extension Node {
    /// The matching messages, oldest first, at most `limit` of them, and how many match in all.
    package func list(_ filter: QueueFilter, limit: Int, at now: Now) -> (messages: [MessageStatus], matched: Int) {
        var walk = QueueSearch(filter, limit: limit)
        while !advance(&walk, most: .max, at: now) {}
        return searchResult(walk)
    }

    /// Does one turn's part of a search: scans `most` slots of the queue, and after the last slot builds the status of about
    /// `most` recipients. Returns true when the search is complete; do not call it again then.
    package func advance(_ walk: inout QueueSearch, most: Int, at now: Now) -> Bool {
        if walk.isScanning {
            walk.scan(
                queue, listed: journals.journalsReportedHere(at: now, cluster), router.providers, most: most, at: now)
        }
        return !walk.isScanning
            && walk.buildMatchStatuses(
                in: queue, jobs, StopCheck(self, at: now), router.providers, most: most, at: now)
    }

    /// The result of a search. It has no messages unless the search is complete.
    package func searchResult(_ walk: QueueSearch) -> (messages: [MessageStatus], matched: Int) {
        walk.result
    }
}
