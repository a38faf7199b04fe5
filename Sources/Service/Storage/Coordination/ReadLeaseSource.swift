internal import Primitives

/// One session of a peer as a source of changes and grants: what this node has of it, and what it must still fetch.
struct ReadLeaseSource: Sendable {
    struct Grant: Sendable {
        let requestedAt: Instant
        let revision: UInt64
        /// Whether the peer was current itself, and so had every confirmed change.
        let isVouched: Bool
    }

    private(set) var latest: ReadLeaseMessage
    private(set) var heardAt: Instant
    private(set) var fetchedRevision: UInt64 = 0
    private(set) var fetchedChange: UInt64 = 0
    /// The latest grant that counts.
    private(set) var grant: Grant?
    /// A later one that waits for a fetch.
    private var offer: Grant?
    /// What the fetch in progress will have achieved.
    private var fetching: (id: UInt64, revision: UInt64, change: UInt64, offer: Grant?)?

    init(_ message: ReadLeaseMessage, at now: Instant) { (latest, heardAt) = (message, now) }

    var fetchID: UInt64? { fetching?.id }

    /// - Parameter granted: The time of this node's request that the message grants.
    mutating func receive(_ message: ReadLeaseMessage, granted: Instant?, at now: Instant) {
        if message.revision >= latest.revision { latest = message }
        heardAt = now
        guard let granted, (offer ?? grant).map({ $0.requestedAt < granted }) ?? true else { return }
        offer = Grant(requestedAt: granted, revision: message.revision, isVouched: message.isCurrent)
    }

    /// Counts the latest revision as fetched, because this node got all its changes from their writers.
    mutating func skipFetch() { fetchedRevision = latest.revision }

    /// Accepts a grant that needs nothing new.
    mutating func renew() {
        if let offer, offer.revision <= fetchedRevision { (grant, self.offer) = (offer, nil) }
    }

    /// Returns false if there is nothing to fetch, or a fetch is in progress.
    mutating func beginFetch(id: UInt64) -> Bool {
        guard fetching == nil, latest.revision > fetchedRevision || offer != nil else { return false }
        fetching = (id, latest.revision, latest.change, offer)
        return true
    }

    /// Returns whether it brought a change of the peer's own.
    mutating func endFetch(succeeded: Bool) -> Bool {
        guard let done = fetching.take(), succeeded else { return false }
        fetchedRevision = max(fetchedRevision, done.revision)
        if let passed = done.offer, grant.map({ $0.requestedAt < passed.requestedAt }) ?? true { grant = passed }
        if offer?.requestedAt == done.offer?.requestedAt { offer = nil }
        return exchange(&fetchedChange, with: done.change) < done.change
    }
}
