package import Primitives
internal import SMTP

/// Selects queued mail. Every condition must match: `to`, `provider`, `upstream` and `state` on the same recipient.
package struct QueueFilter: Sendable {
    /// Address patterns (`SearchPattern`).
    package var to: String?
    package var from: String?
    /// Who authenticated, exactly.
    package var user: String?
    /// Where it came from, exactly, if nobody authenticated.
    package var client: String?
    /// A mailbox provider that hosts a recipient, or a recipient's domain.
    package var provider: String?
    package var messageID: String?
    /// The label `batch_id`. Only scheduled messages and tracked copies match.
    package var batch: String?
    package var upstream: String?
    package var state: MessageStatus.State?
    package var olderThan: Duration?
    package var uncertainOnly = false
    /// Not those that wait for the time that their sender chose.
    package var withoutScheduled = false
    /// Finished recipients do not make a message match.
    package var unfinishedOnly = false
    package var ids: [ClosedRange<ULID>] = []

    package init() {}
}

/// One look through the whole queue, in as many turns as it takes.
package struct QueueWalk: Sendable {
    let filter: QueueFilter
    let from: SearchPattern?
    let to: SearchPattern?
    let messageID: SearchPattern?
    private let limit: Int
    /// The next place to look at.
    var next = 0
    private(set) var matched = 0
    private var keys: [(id: MessageID, key: MessageKey)] = []

    package init(_ filter: QueueFilter, limit: Int) {
        self.filter = filter
        self.limit = limit
        from = filter.from.map(SearchPattern.init(address:))
        to = filter.to.map(SearchPattern.init(address:))
        messageID = filter.messageID.map(SearchPattern.init(substring:))
    }

    /// No more is kept than is asked for, about.
    mutating func add(_ id: MessageID, _ key: MessageKey) {
        matched += 1
        keys.append((id, key))
        guard keys.count / 4 > max(limit, 1000) else { return }
        keys.sort { $0.id < $1.id }
        keys.removeLast(keys.count - limit)
    }

    var oldest: [MessageKey] { keys.sorted { $0.id < $1.id }.prefix(limit).map(\.key) }
}

extension Node {
    /// The matching messages, oldest first, at most `limit` of them, and how many match in all.
    package func list(_ filter: QueueFilter, limit: Int, at now: Now) -> (messages: [MessageStatus], matched: Int) {
        var walk = QueueWalk(filter, limit: limit)
        while !look(&walk, most: .max, at: now) {}
        return found(walk, at: now)
    }

    /// Looks at so many places of the queue; true when that was all of it. A long queue is looked through in several turns.
    package func look(_ walk: inout QueueWalk, most: Int, at now: Now) -> Bool {
        let listed = listedJournals(at: now)
        let places = walk.next..<min(queue.places, walk.next + min(most, queue.places))
        queue.forEach(in: places) { key, message in
            if message.unfinished > 0, listed.contains(message.journal), matches(message, walk, at: now) {
                walk.add(message.id, key)
            }
        }
        walk.next = places.upperBound
        return walk.next >= queue.places
    }

    /// What a walk through the queue found, and is there still.
    package func found(_ walk: QueueWalk, at now: Now) -> (messages: [MessageStatus], matched: Int) {
        let messages = walk.oldest.filter { queue.contains($0) }.map { key in
            var status = describe(queue[key], at: now)
            status.selected = status.recipients.indices.filter {
                !queue[key].recipients.state($0).isFinished && matches($0, of: queue[key], walk, at: now)
            }
            return status
        }
        return (messages, walk.matched)
    }

    private func matches(_ message: borrowing Message, _ walk: QueueWalk, at now: Now) -> Bool {
        let filter = walk.filter
        if filter.uncertainOnly, !message.isUncertain { return false }
        if message.isCancelled, filter.state != .cancelled, filter.ids.isEmpty { return false }
        if !filter.ids.isEmpty, !filter.ids.contains(where: { $0.contains(message.id.ulid) }) { return false }
        if let from = walk.from, !from.matches(message.reversePath?.bytes ?? Array("<>".utf8)) { return false }
        if let user = filter.user, message.userName != user { return false }
        if let batch = filter.batch, !message.isInBatch(batch) { return false }
        if let client = filter.client, message.clientName != client { return false }
        if let wanted = walk.messageID, !wanted.matches(message.messageIDField) { return false }
        if let older = filter.olderThan, now.wall - message.accepted < older { return false }
        for position in message.recipients.indices where matches(position, of: message, walk, at: now) { return true }
        return false
    }

    private func matches(_ position: Int, of message: borrowing Message, _ walk: QueueWalk, at now: Now) -> Bool {
        let state = state(of: position, in: message, at: now)
        if let wanted = walk.filter.state, state != wanted { return false }
        // Cancelled mail appears only on request.
        if state == .cancelled, walk.filter.state == nil, walk.filter.ids.isEmpty { return false }
        if state == .scheduled, walk.filter.withoutScheduled { return false }
        if state == nil, walk.filter.unfinishedOnly { return false }
        return message.recipients.read(position) { recipient in
            if let to = walk.to, !to.matches(recipient.address.bytes) { return false }
            if let provider = walk.filter.provider, !isAt(provider, recipient.address) { return false }
            return walk.filter.upstream.map { $0 == recipient.upstream } ?? true
        }
    }

    private func isAt(_ place: String, _ address: Address) -> Bool {
        let domain = address.domainKey
        return domain == place || router.providers.name(router.providers.known(domain)) == place
    }
}
