package import MailHistory
package import Primitives

/// A cluster-wide lock for a request that must run only once, such as one with an idempotency key.
package struct RequestClaim: Sendable {
    fileprivate let name: String
    package let token: UInt64
    /// The stored response, if a peer reports that an earlier request with the same `name` has already completed.
    package fileprivate(set) var earlierResponse: StoredResponse?
}

/// What a node currently knows about its peers.
package protocol PeerLiveness {
    var livePeers: [ReplicaID] { get }
    var clusterSize: Int { get }
    func incarnation(of peer: ReplicaID) -> UInt64?
}

/// Named cluster-wide locks, each granted to one request at a time by majority vote (`store.md`, 'Claims'). It does no I/O.
package struct RequestClaims: Sendable {
    package struct Request: Sendable {
        package let id: Int
        fileprivate let name: String
        fileprivate let voters: [ReplicaID]?
        fileprivate let deadline: Instant

        /// - Parameter voters: The nodes to ask in a large cluster; nil for a majority of all nodes.
        package init(id: Int, name: String, among voters: [ReplicaID]?, at now: Instant) {
            self.id = id
            self.name = name
            self.voters = voters
            deadline = now + RequestClaims.acquisitionTimeout
        }
    }

    package enum Action: Sendable {
        /// Send the message, then call `recordVote` with the response, or with nil after `voteTimeout`.
        case requestVote(RequestClaimMessage, from: ReplicaID)
        case sendRelease(RequestClaimMessage, to: ReplicaID)
        /// Call `askRemainingVoters`. This replaces an earlier reminder for the token, and is not needed after `release`.
        case remind(token: UInt64, after: Duration)
        /// Call `acquire` again.
        case retry(Request, after: Duration)
        /// The claim is nil if the request did not get it in time.
        case finish(Request, RequestClaim?)
    }

    private struct Grant {
        var token: UInt64
        /// The peer process that holds the grant; nil if this process holds it.
        var holder: (disk: ReplicaID, incarnation: UInt64?)?
        var expiresAt: Instant

        func isHolderAlive(_ peers: some PeerLiveness) -> Bool {
            guard let (disk, incarnation) = holder else { return true }
            return peers.livePeers.contains(disk) && peers.incarnation(of: disk) == incarnation
        }
    }

    /// The votes in one attempt to acquire a claim.
    private struct Ballot {
        let request: Request
        var requestClaim: RequestClaim
        var missingGrantCount: Int
        var pendingVoteCount: Int
        var grantingVoters: [ReplicaID] = []
    }

    /// The peers that may vote on one attempt.
    private struct Voters {
        let message: RequestClaimMessage
        var asked: [ReplicaID]
        var remaining: [ReplicaID]
    }

    package static let voteTimeout = Duration.seconds(2)
    /// A grant expires after this time, in case its release message was lost.
    private static let grantLifetime = Duration.seconds(60)
    private static let acquisitionTimeout = Duration.seconds(10)
    /// The remaining voters are asked if the first ones have not decided after this time.
    private static let slowVoteDelay = Duration.milliseconds(50)
    /// They are also asked once a claim has been held for this time, so that it outlasts the restart of a voter.
    private static let longClaimDelay = Duration.milliseconds(250)
    /// This often all voters are asked at once, to find the quickest.
    private static let fullPollInterval = Duration.seconds(5)

    private var random: SeededRandom
    private var grants: [String: Grant] = [:]
    /// The undecided attempts, by token.
    private var ballots: [UInt64: Ballot] = [:]
    /// The voters of the attempts that are undecided or hold a claim, by token.
    private var voters: [UInt64: Voters] = [:]
    /// The peers whose grants decided the last ballot.
    private var quickestVoters: [ReplicaID] = []
    private var nextFullPollAt = Instant(nanoseconds: 0)
    private var nextGrantSweepAt = Instant(nanoseconds: 0)

    package init(seed: UInt64) { random = SeededRandom(seed: seed) }

    // MARK: Claiming

    package mutating func acquire(_ request: Request, _ peers: some PeerLiveness, at now: Instant) -> [Action] {
        guard now < request.deadline else { return [.finish(request, nil)] }
        let message = RequestClaimMessage(name: request.name, token: random.next(), isRelease: false)
        guard grant(message, to: nil, peers, at: now) else { return [backOff(request)] }
        let live = peers.livePeers.filter { request.voters?.contains($0) ?? true }
        let claim = RequestClaim(name: message.name, token: message.token)
        // Require no more votes than there are live peers. Without a majority, the journals decide whether to accept mail.
        let needed = request.voters == nil ? min(peers.clusterSize / 2, live.count) : live.count
        guard needed > 0 else { return [.finish(request, claim)] }
        ballots[claim.token] = Ballot(
            request: request, requestClaim: claim, missingGrantCount: needed, pendingVoteCount: live.count)
        var first = live.filter(quickestVoters.contains)
        if first.count < needed || now >= nextFullPollAt {
            first = live
            nextFullPollAt = now + RequestClaims.fullPollInterval
        }
        voters[claim.token] = Voters(message: message, asked: first, remaining: live.filter { !first.contains($0) })
        return first.map { .requestVote(message, from: $0) } + remind(claim.token, after: RequestClaims.slowVoteDelay)
    }

    package mutating func askRemainingVoters(_ token: UInt64) -> [Action] {
        guard let old = voters[token] else { return [] }
        voters[token] = Voters(message: old.message, asked: old.asked + old.remaining, remaining: [])
        return old.remaining.map { .requestVote(old.message, from: $0) }
    }

    private func remind(_ token: UInt64, after delay: Duration) -> [Action] {
        voters[token]?.remaining.isEmpty == false ? [.remind(token: token, after: delay)] : []
    }

    /// Decides as soon as enough peers have granted the claim, so that a stalled one delays nothing.
    package mutating func recordVote(_ vote: RequestClaimVote?, of voter: ReplicaID, on message: RequestClaimMessage)
        -> [Action]
    {
        guard var ballot = ballots.removeValue(forKey: message.token) else { return [] }
        ballot.pendingVoteCount -= 1
        if vote?.isGranted == true {
            ballot.missingGrantCount -= 1
            ballot.grantingVoters.append(voter)
        }
        if let entry = vote?.storedResponse { ballot.requestClaim.earlierResponse = StoredResponse(entry) }
        if ballot.missingGrantCount > 0, ballot.pendingVoteCount > 0 {
            ballots[message.token] = ballot
            return vote?.isGranted == true ? [] : askRemainingVoters(message.token)
        }
        if ballot.missingGrantCount == 0 || ballot.requestClaim.earlierResponse != nil {
            quickestVoters = ballot.grantingVoters
            return remind(message.token, after: RequestClaims.longClaimDelay) + [
                .finish(ballot.request, ballot.requestClaim)
            ]
        }
        return release(ballot.requestClaim) + [backOff(ballot.request)]
    }

    package mutating func release(_ claim: RequestClaim) -> [Action] {
        let message = RequestClaimMessage(name: claim.name, token: claim.token, isRelease: true)
        revoke(message)
        return voters.removeValue(forKey: claim.token)?.asked.map { .sendRelease(message, to: $0) } ?? []
    }

    /// The delay is random, so that two claimants that split the vote do not collide again.
    private mutating func backOff(_ request: Request) -> Action {
        .retry(request, after: .milliseconds(Int64.random(in: 10...100, using: &random)))
    }

    // MARK: Voting

    /// Returns whether the name is now granted to the message's attempt. `peer` is nil for this node's own.
    package mutating func grant(
        _ message: RequestClaimMessage, to peer: ReplicaID?, _ peers: some PeerLiveness, at now: Instant
    ) -> Bool {
        if now >= nextGrantSweepAt {
            grants = grants.filter { now < $0.value.expiresAt }
            nextGrantSweepAt = now + RequestClaims.grantLifetime
        }
        if let grant = grants[message.name], now < grant.expiresAt, grant.isHolderAlive(peers) {
            return grant.token == message.token
        }
        grants[message.name] = Grant(
            token: message.token, holder: peer.map { ($0, peers.incarnation(of: $0)) },
            expiresAt: now + RequestClaims.grantLifetime)
        return true
    }

    package mutating func revoke(_ message: RequestClaimMessage) {
        if grants[message.name]?.token == message.token { grants[message.name] = nil }
    }
}
