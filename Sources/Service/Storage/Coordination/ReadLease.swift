package import Primitives

/// Makes a request see every change that was confirmed before it began, at whichever node accepts it (`store.md`, 'Read leases').
///
/// A node accepts requests while it holds grants from a majority. A change is confirmed once a majority has it, and each of them
/// knows that all holders of its grants have it too. The two majorities overlap, as with quorum leases (Moraru, Andersen and
/// Kaminsky 2014). It does no I/O, and knows nothing of the data: the caller fetches that.
package struct ReadLease: Sendable {
    /// What the node knows from elsewhere.
    package struct Surroundings: Equatable, Sendable {
        /// The other members, and those of them that are alive and take part.
        package var members: Set<String> = []
        package var live: Set<String> = []
        /// Nodes that have left the cluster. A peer that died meanwhile may still name them.
        package var forgotten: Set<String> = []
        /// False while the node is cut off, or has not met its cluster yet.
        package var isInMajority = false
        /// Whether the node cannot read its copy, or cannot store what it lacks.
        package var hasFailed = false
        /// Whether it accepts mail, and is current in every respect.
        package var isServing = false

        package init() {}
    }

    package enum Action: Sendable {
        case send(ReadLeaseMessage, to: String)
        /// Apply everything that the peer has now, and then call `endFetch`.
        case fetch(from: String, id: UInt64)
    }

    /// How long a grant binds, and so the longest that a dead node delays a change.
    package static let duration = Duration.seconds(3)
    /// Shorter by the tolerated difference between clock rates.
    private static let usableDuration = duration * 9 / 10
    /// How long a node tries to become current, or to find one that is, before it uses what it has.
    private static let fallbackDelay = Duration.seconds(2)

    private let me: String
    private let session: UInt64
    private let startedAt: Instant
    package var surroundings = Surroundings()
    /// What the disk held at the start counts as the first change.
    private var revision: UInt64 = 1
    private var change: UInt64 = 1
    private var sources: [String: ReadLeaseSource] = [:]
    private var holders: [String: ReadLeaseHolder] = [:]
    /// For each peer, its changes that wait for this node's holders, each with the revision that passes it on.
    private var unsettled: [String: [(change: UInt64, revision: UInt64)]] = [:]
    private var settled: [String: UInt64] = [:]
    private var lastSent: [String: (revision: UInt64, reply: ReadLeaseMessage.Reply)] = [:]
    /// The other members that recent messages name. A peer may know more than this node so far.
    private var announcedMembers: Set<String> = []
    /// Counts up from `session`, so that a fetch for an earlier lease or an earlier source is never taken for the current one.
    private var nextFetchID: UInt64
    private var validUntil = Instant(nanoseconds: .min)
    private var lastTickAt: Instant
    /// Since when neither this node nor any that it reaches has been current.
    private var strandedSince: Instant?

    /// - Parameter session: Random and not 0. A node that has lost its data needs a new `ReadLease`.
    package init(me: String, session: UInt64, at now: Instant) {
        (self.me, self.session, nextFetchID, startedAt, lastTickAt) = (me, session, session, now, now)
    }

    // MARK: Reading

    /// Whether the node has every confirmed change.
    package func isCurrent(at now: Instant) -> Bool { !surroundings.hasFailed && (isAlone || now < validUntil) }

    /// Until when the node may accept requests: because it is current, or because no node is.
    package var acceptsUntil: Instant {
        if isAlone { return .distantFuture }
        if let strandedSince, lastTickAt - strandedSince >= Self.fallbackDelay {
            return lastTickAt + Self.usableDuration
        }
        return surroundings.hasFailed ? Instant(nanoseconds: .min) : validUntil
    }

    private var isAlone: Bool { surroundings.members.isEmpty && surroundings.isInMajority }

    // MARK: Changing

    /// Call it once the change is on a majority of the disks, and in effect on this node. Returns the number for `isConfirmed`.
    package mutating func beginChange(at now: Instant) -> (change: UInt64, actions: [Action]) {
        countOwnChange()
        return (change, advance(at: now))
    }

    package func isConfirmed(_ change: UInt64, at now: Instant) -> Bool {
        areHoldersClear(of: change, at: now) && holders.values.count { $0.settled >= change } >= neededPeerCount
    }

    // MARK: Events

    /// Asks for grants. Call it at least once a second.
    package mutating func tick(at now: Instant) -> [Action] {
        removeFormerMembers(at: now)
        announcedMembers = Set(recentlyAnnouncedMembers(at: now).map(\.name))
        let isStranded = !isCurrent(at: now) && surroundings.isInMajority && knowsThatNoPeerServes(at: now)
        // What the node knew before a pause proves nothing.
        let wasPaused = now - lastTickAt > Self.fallbackDelay
        strandedSince = isStranded ? (wasPaused ? nil : strandedSince) ?? now : nil
        lastTickAt = now
        return advance(at: now) + surroundings.live.sorted().map { send(to: $0, requesting: true, at: now) }
    }

    package mutating func receive(_ message: ReadLeaseMessage, from name: String, at now: Instant) -> [Action] {
        let isNew = sources[name]?.latest.session != message.session
        if isNew {
            removeSource(name)
            sources[name] = ReadLeaseSource(message, at: now)
            holders[name]?.beginSession()
        }
        announcedMembers.formUnion(message.members.map(\.name))
        let isForThisSession = message.reply.session == session
        sources[name]?.receive(message, granted: isForThisSession ? message.grant : nil, at: now)
        var holder = holder(name)
        if isForThisSession { holder.receive(message.reply) }
        let isGranted = message.request != nil && surroundings.members.contains(name) && holder.grant(at: revision, now)
        holders[name] = holder
        if message.isServing { strandedSince = nil }
        guard isGranted || isNew else { return advance(at: now) }
        let response = send(to: name, requesting: isNew, granting: isGranted ? message.request : nil, at: now)
        return [response] + advance(at: now)
    }

    /// A fetch that has failed is repeated with the next message or tick.
    package mutating func endFetch(from name: String, id: UInt64, succeeded: Bool, at now: Instant) -> [Action] {
        guard sources[name]?.fetchID == id else { return [] }
        if sources[name]?.endFetch(succeeded: succeeded) == true, let fetched = sources[name]?.fetchedChange {
            revision += 1
            unsettled[name, default: []].append((fetched, revision))
        }
        return succeeded ? advance(at: now) : []
    }

    // MARK: Steps

    private mutating func advance(at now: Instant) -> [Action] {
        let isRenewing = isCurrent(at: now)
        var actions: [Action] = []
        for (name, source) in sources.sorted(by: { $0.key < $1.key }) {
            if source.fetchedRevision < source.latest.revision, hasAllChanges(of: source) { sources[name]?.skipFetch() }
            // A node that is not current passes a read barrier: it fetches after the grant, whatever the revision.
            if isRenewing { sources[name]?.renew() }
            guard !surroundings.hasFailed, surroundings.live.contains(name),
                sources[name]?.beginFetch(id: nextFetchID) == true
            else { continue }
            actions.append(.fetch(from: name, id: nextFetchID))
            nextFetchID &+= 1
        }
        extendLease(at: now)
        settleChanges(at: now)
        for name in sources.keys.sorted()
        where lastSent[name]?.revision != revision || lastSent[name]?.reply != reply(to: name) {
            actions.append(send(to: name, at: now))
        }
        return actions
    }

    private func hasAllChanges(of source: ReadLeaseSource) -> Bool {
        source.fetchedChange >= source.latest.change
            && source.latest.members.allSatisfy { member in
                guard member.change > 0 else { return true }
                guard member.name != me else { return member.session == session }
                guard let writer = sources[member.name], writer.latest.session == member.session else { return false }
                return writer.fetchedChange >= member.change
            }
    }

    private mutating func extendLease(at now: Instant) {
        let grants = sources.compactMapValues(\.grant).filter { now < $0.value.requestedAt + Self.usableDuration }
        let (times, needed) = (grants.values.map(\.requestedAt).sorted(by: >), neededPeerCount)
        guard surroundings.isInMajority, needed > 0, times.count >= needed else { return }
        // New, empty disks can form a majority. So a peer must vouch for its copy, or else every live node must be read.
        if !grants.values.contains(where: \.isVouched) {
            let live = surroundings.live.union(recentlyAnnouncedMembers(at: now).filter(\.isLive).map(\.name))
            guard live.allSatisfy({ $0 == me || grants[$0] != nil || sources[$0]?.latest.hasFailed == true })
            else { return }
        }
        validUntil = max(validUntil, times[needed - 1] + Self.usableDuration)
    }

    private mutating func settleChanges(at now: Instant) {
        for (name, waiting) in unsettled {
            let cleared = waiting.prefix { areHoldersClear(of: $0.revision, at: now) }
            guard let last = cleared.last else { continue }
            settled[name] = last.change
            unsettled[name]?.removeFirst(cleared.count)
        }
    }

    private mutating func countOwnChange() {
        revision += 1
        change = revision
    }

    private mutating func removeSource(_ name: String) {
        // Messages no longer show what was fetched from that session, so peers must fetch it from here.
        if sources.removeValue(forKey: name)?.fetchedChange ?? 0 > 0 { countOwnChange() }
        (unsettled[name], settled[name], lastSent[name]) = (nil, nil, nil)
    }

    private mutating func removeFormerMembers(at now: Instant) {
        for (name, source) in sources where !surroundings.members.contains(name) && now - source.heardAt > Self.duration
        {
            removeSource(name)
            holders[name] = nil
        }
    }

    // MARK: Peers

    /// An earlier process of this node may have given a grant to any member.
    private func holder(_ name: String) -> ReadLeaseHolder {
        holders[name] ?? ReadLeaseHolder(promisedUntil: startedAt + Self.duration)
    }

    private func areHoldersClear(of revision: UInt64, at now: Instant) -> Bool {
        otherMembers.allSatisfy { holder($0).isClear(of: revision, at: now) }
    }

    private var otherMembers: Set<String> {
        surroundings.members.union(announcedMembers.subtracting(surroundings.forgotten)).subtracting([me])
    }

    /// How many peers form a majority with this node.
    private var neededPeerCount: Int { (otherMembers.count + 1) / 2 }

    private func recentlyAnnouncedMembers(at now: Instant) -> [ReadLeaseMessage.Member] {
        sources.values.filter { now - $0.heardAt < Self.duration }.flatMap(\.latest.members)
    }

    /// Silence proves nothing: with a long `cluster.lease`, a node that is cut off counts its peers as alive for a while.
    private func knowsThatNoPeerServes(at now: Instant) -> Bool {
        let heard = sources.filter { surroundings.live.contains($0) && now - $1.heardAt < Self.duration }
        return heard.count >= min(neededPeerCount, surroundings.live.count)
            && !heard.values.contains(where: \.latest.isServing)
    }

    private func reply(to name: String) -> ReadLeaseMessage.Reply {
        guard let source = sources[name] else { return ReadLeaseMessage.Reply() }
        return .init(session: source.latest.session, fetched: source.fetchedRevision, settled: settled[name] ?? 0)
    }

    private mutating func send(to name: String, requesting: Bool = false, granting: Instant? = nil, at now: Instant)
        -> Action
    {
        let members = surroundings.members.union(sources.keys).sorted().map {
            ReadLeaseMessage.Member(
                name: $0, isLive: surroundings.live.contains($0), session: sources[$0]?.latest.session ?? 0,
                change: sources[$0]?.fetchedChange ?? 0)
        }
        let message = ReadLeaseMessage(
            session: session, revision: revision, change: change, isCurrent: isCurrent(at: now) && !isAlone,
            isServing: surroundings.isServing, hasFailed: surroundings.hasFailed, members: members,
            reply: reply(to: name), request: requesting ? now : nil, grant: granting)
        lastSent[name] = (revision, message.reply)
        return .send(message, to: name)
    }
}
