package import Primitives

/// How this node determines its share of each limit.
enum ShareMode: Hashable, Sendable {
    /// This is the only node, so it has the whole of every limit.
    case alone
    /// A coordinator may exist but is not known yet, so the node briefly has no share.
    case awaitingCoordinator
    /// There is no coordinator, or the node sees no majority. Every known node has an equal share.
    case equalShare
    /// The node applies the coordinator's grants, and has an equal share of limits without a grant.
    case following
}

struct Followed: Sendable {
    var name: String
    var grants: LimitsGrants
    /// When the coordinator's record last advanced.
    var heardAt: Instant
    /// This node's granted shares, by limit ID.
    var shares: [UInt64: (share: Int, day: Int)] = [:]

    init(name: String, grants: LimitsGrants, me: String, at now: Instant) {
        self.name = name
        self.grants = grants
        heardAt = now
        let position = grants.nodes.firstIndex(of: me)
        for (id, entry) in grants.entries {
            shares[id] = (position.flatMap { $0 < entry.shares.count ? entry.shares[$0] : nil } ?? 0, entry.day)
        }
    }
}

struct LimitsPeer: Sendable {
    var demand = LimitsDemand()
    /// When the peer's demand record last changed.
    var updatedAt: Instant
    /// True if the peer has restarted since the coordinator's last round.
    var isNew = false
    /// The throttled rates that the peer last published, by `scope@provider`.
    var paces: [String: Int] = [:]
}

extension Limits {
    /// The waits for gossip below assume the default heartbeat. With a slower one, they would take every peer for silent.
    var slowdown: Double { max(1, heartbeat.inSeconds / 0.25) }

    /// Grants stay valid for this long after the coordinator's last update. A new coordinator is elected sooner.
    var validity: Duration { .milliseconds(1500) * slowdown }
    /// A coordinator without an update for this long is presumed dead.
    var coordinatorSilence: Duration { .seconds(1) * slowdown }
    /// How long a node that has just started listens for an existing coordinator before it stands for election. This delays
    /// nothing, because the youngest node is the last candidate anyway.
    static let firstWait = Duration.milliseconds(500)
    /// A node that is silent for this long gets no more grants. After `release`, its shares are reassigned.
    var silence: Duration { .milliseconds(800) * slowdown }
    var release: Duration { .milliseconds(1400) * slowdown }
    /// How long a node that has started or lost its coordinator waits for one before it falls back to equal shares.
    static let settlingTime = Duration.seconds(2)

    package var isAlone: Bool { known == 1 }
    var hasMajority: Bool { alive.count * 2 > known }

    /// Updates the cluster's membership.
    ///
    /// - Parameters:
    ///   - alive: The sorted names of the live nodes, including this one.
    ///   - known: The number of nodes in the cluster, including dead ones.
    package mutating func nodes(alive: [String], known: Int, at now: Instant) {
        if firstSeen == nil { firstSeen = now }
        let known = max(known, alive.count, 1)
        guard alive != self.alive || known != self.known else { return }
        let hadMajority = self.known > 1 && hasMajority
        self.alive = alive
        self.known = known
        if known > 1, awaitingUntil == nil || (hasMajority && !hadMajority) {
            awaitingUntil = now + Limits.settlingTime
        }
        if let followed, !alive.contains(followed.name), vacantSince == nil { vacantSince = now }
        if known == 1 {
            peers = [:]
            followed = nil
            coordinator = nil
            awaitingUntil = nil
        }
        review(at: now)
    }

    /// The next time at which the passing of time alone can change the shares. It is never in the past, because the next mutating
    /// call performs an overdue `review` anyway.
    package func nextDeadline(at now: Instant) -> Instant? {
        if reviewAt == .distantFuture { return nil }
        return reviewAt > now ? reviewAt : now + Limits.retryInterval
    }

    /// Applies the changes that depend on time alone: a new day, expired grants, the end of the wait for a coordinator.
    mutating func review(at now: Instant) {
        rollOverDay(at: now)
        let (shareMode, until) = shareMode(at: now)
        if self.shareMode == .following, shareMode == .equalShare || shareMode == .awaitingCoordinator {
            // The coordinator is lost, and its successor may have granted this node's shares to others.
            awaitingUntil = max(awaitingUntil ?? now, now + Limits.settlingTime)
            self.shareMode = .awaitingCoordinator
        } else {
            self.shareMode = shareMode
        }
        reviewAt = min(until ?? .distantFuture, dayEnd ?? .distantFuture)
        if self.shareMode == .awaitingCoordinator, let awaitingUntil { reviewAt = min(reviewAt, awaitingUntil) }
        apply(at: now)
    }

    private func shareMode(at now: Instant) -> (ShareMode, until: Instant?) {
        if known == 1 { return (.alone, nil) }
        if let followed, now - followed.heardAt < validity {
            return (.following, followed.heardAt + validity)
        }
        if let awaitingUntil, now < awaitingUntil { return (.awaitingCoordinator, awaitingUntil) }
        return (.equalShare, nil)
    }

    // MARK: Shares

    mutating func apply(at now: Instant) {
        for index in limiters.indices { applyShare(index, at: now) }
    }

    mutating func applyShare(_ index: Int, at now: Instant) {
        limiters[index].set(share: share(index), at: now)
    }

    private mutating func share(_ index: Int) -> Int {
        let limiter = limiters[index]
        if limiter.kind == .day { return dayShare(index) }
        switch shareMode {
        case .alone: return limiter.total
        case .awaitingCoordinator: return 0
        case .equalShare: return limiter.equalShare(known: known)
        case .following: return followed?.shares[limiter.id]?.share ?? limiter.equalShare(known: known)
        }
    }

    /// This node's share of a daily limit: the value that its own count may reach today.
    private mutating func dayShare(_ index: Int) -> Int {
        let limiter = limiters[index]
        guard let day = limiter.count.day else { return 0 }
        switch shareMode {
        case .alone: return max(0, limiter.total - limiter.elsewhere)
        case .awaitingCoordinator: return limiter.count.used
        case .following:
            if let granted = followed?.shares[limiter.id], granted.day == day {
                dailyEqualShares[index] = nil
                return granted.share
            }
        case .equalShare: break
        }
        // Cache the equal share. If it were recomputed from the remaining quota, it would grow with this node's own use.
        if let equalShare = dailyEqualShares[index], equalShare <= limiter.total { return equalShare }
        let left = max(0, limiter.total - limiter.elsewhere - limiter.count.used)
        let equalShare = limiter.count.used + left / max(1, known)
        dailyEqualShares[index] = equalShare
        return equalShare
    }

    /// Whether the whole cluster has used up the daily limit.
    func isSpent(_ index: Int) -> Bool {
        let limiter = limiters[index]
        return limiter.count.day != nil && limiter.count.used + limiter.elsewhere >= limiter.total
    }
}
