internal import Primitives

/// The state of a claim in progress, from the first probe until the copy is complete (`protocol.md`, 'Claim',
/// 'Takeover').
///
/// A node never claims the same epoch twice: it stores its own promise before it sends `Claim`, and its next claim uses
/// a higher epoch.
struct Claim: Sendable {
    enum Stage: Hashable, Sendable {
        /// `Probe` was sent. `would` holds the replicas that would grant the claim, including this one.
        case probing(would: Set<ReplicaID>)
        /// The claimant waits for its promise to itself to be synced.
        case promising
        /// `Claim` was sent, and the claimant collects the grants.
        case collectingGrants
        /// The claimant fetches missing frames from the replica with the best copy, which granted `offer`.
        case fetching(from: ReplicaID, offer: ClaimAnswers.CopyState)
        /// The copy is complete, and the claimant waits for it to be synced.
        case syncingCopy
        /// Slow disks delayed the grants until their lease had expired, so the claim waits for the replicas to renew it.
        case renewing
    }

    let epoch: UInt64
    let lease: Duration
    /// The replicas to ask: the journal's replica set, as far as this node's copy knows it.
    var replicas: [ReplicaID]
    /// The disks that the operator has removed from the cluster.
    let forgottenDisks: Set<ReplicaID>
    var stage: Stage
    /// The claim is abandoned if the current stage has not ended by this time.
    var deadline: Instant
    var probedAt: Instant
    /// When `Claim` was sent to each replica.
    var claimSentAt: [ReplicaID: Instant] = [:]
    var grants: [ReplicaID: ClaimAnswers.CopyState] = [:]
    /// For each other replica, until when its grant counts towards this node's lease if the claim succeeds.
    var grantValidUntil: [ReplicaID: Instant] = [:]
    /// What the *witnesses* report about their copies. These are nodes outside the known replica set that may have been
    /// added to it. Their answers do not count as grants.
    var witnessOffers: [ReplicaID: ClaimAnswers.CopyState] = [:]
    var witnessesAskedAt: Instant?
    /// For each replica that refused, the time until its current promise expires; zero if it refused for another reason.
    var promiseTimeLeftByRefuser: [ReplicaID: Duration] = [:]

    var isMajorityImpossible: Bool { replicas.count - promiseTimeLeftByRefuser.count <= replicas.count / 2 }

    /// Whether the grants suffice for `set`: from a majority with whole (undamaged) copies, or from all remaining members.
    ///
    /// - Parameter witnesses: Nodes that may have joined the set without this copy knowing. Grants from all members suffice only
    ///   after these have answered. Nil if the cluster's current nodes are not known.
    func isGranted(by set: [ReplicaID], witnesses: [ReplicaID]?, _ settings: ClusterSettings) -> Bool {
        var whole = set.count(where: { grants[$0]?.isUndamaged == true })
        if settings.has(.minorityClaim) { whole += 1 }
        guard whole <= set.count / 2 else { return true }
        return isGranted(byAll: set) && haveAnswered(witnesses)
    }

    /// Whether the grants of the surviving half of a replica set suffice. Committed frames are on more than half of the disks, so
    /// at least one survivor has those frames, provided that no surviving copy is damaged.
    func isGranted(byHalf set: [ReplicaID], witnesses: [ReplicaID]?) -> Bool {
        set.allSatisfy { grants[$0]?.isUndamaged == true } && haveAnswered(witnesses)
    }

    private func haveAnswered(_ witnesses: [ReplicaID]?) -> Bool {
        witnesses?.allSatisfy { witnessOffers[$0] != nil || grants[$0] != nil } ?? false
    }

    /// Returns a witness whose copy is more up to date than every granting replica's. The claim then needs its grant too.
    func betterWitness(_ me: ReplicaID, _ settings: ClusterSettings) -> ReplicaID? {
        guard let best = grants[bestReplica(me, settings)] else { return nil }
        return witnessOffers.sorted { $0.key < $1.key }.first { replica, offer in
            grants[replica] == nil && (offer.lastEpoch, offer.end) > (best.lastEpoch, best.end)
        }?.key
    }

    /// Whether all members have granted, apart from a minority of forgotten disks. Their frames can never be fetched.
    func isGranted(byAll set: [ReplicaID]) -> Bool {
        let missing = set.filter { grants[$0] == nil }
        return missing.count * 2 < set.count && missing.allSatisfy(forgottenDisks.contains)
    }

    /// Returns the granting replica with the best copy: the highest (last epoch, end). This node wins a tie.
    func bestReplica(_ me: ReplicaID, _ settings: ClusterSettings) -> ReplicaID {
        guard !settings.has(.bestIgnored), var offer = grants[me] else { return me }
        var best = me
        for (replica, other) in grants.sorted(by: { $0.key < $1.key }) {
            let isBetter =
                settings.has(.bestByLength)
                ? other.end > offer.end : (other.lastEpoch, other.end) > (offer.lastEpoch, offer.end)
            if isBetter {
                best = replica
                offer = other
            }
        }
        return best
    }
}
