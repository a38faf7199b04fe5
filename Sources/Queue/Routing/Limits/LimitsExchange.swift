package import Primitives

/// The gossip protocol for limits, and the election of the coordinator.
///
/// Every node publishes its demand, and which version of the grants it uses. The coordinator is the live node that claims the role
/// with the highest term (election number). If there is no coordinator, the longest-running process takes the next term, and starts
/// from the shares that the nodes report. Only a node that sees a majority can be the coordinator.
extension Limits {
    /// The gossip records `limits/…` that have changed since the last call.
    package mutating func publish(at now: Now) -> [(key: String, value: [UInt8])] {
        updateClock(now)
        updateShareMode(at: now.instant)
        waitingCountByUpstream = nextWaitingCountByUpstream
        nextWaitingCountByUpstream = waitingCountByUpstream.map { _ in 0 }
        let wants = collectOwnDemand(at: now.instant)
        guard knownNodeCount > 1 else { return [] }
        becomeCoordinatorIfVacant(at: now.instant)
        publishSequence += 1
        var records: [(key: String, value: [UInt8])] = []
        func publish(_ key: String, _ value: [UInt8]) {
            guard publishedGossipByKey[key] != value else { return }
            publishedGossipByKey[key] = value
            records.append((key, value))
        }
        if coordinator != nil {
            let grants = allocate(wants, at: now.instant)
            publish(LimitsGrants.key, grants.encoded())
        } else if publishedGossipByKey[LimitsGrants.key] != nil {
            var none = LimitsGrants()
            none.isCoordinating = false
            none.term = highestTerm
            publish(LimitsGrants.key, none.encoded())
        }
        publish(LimitsDemand.key, demand(wants).encoded())
        return records
    }

    private func demand(_ wants: [UInt64: NodeLimitReport]) -> LimitsDemand {
        var demand = LimitsDemand()
        demand.processStartOrder = processStartOrder
        demand.publishSequence = publishSequence
        demand.usesEqualShare = shareMode != .awaitingCoordinator
        if shareMode == .followingCoordinator, let followedCoordinator {
            demand.term = followedCoordinator.grants.term
            demand.coordinator = followedCoordinator.name
            demand.appliedGrantsVersion = followedCoordinator.grants.version
        }
        demand.demandByLimit = wants
        return demand
    }

    /// This node's demand, use and share for each limit that it recently needed or has a grant for.
    private mutating func collectOwnDemand(at now: Instant) -> [UInt64: NodeLimitReport] {
        var wants: [UInt64: NodeLimitReport] = [:]
        var spare: [(due: Int, id: UInt64)] = []
        for index in limiters.indices {
            let (due, need) = limiters[index].takeDemand(at: now)
            guard knownNodeCount > 1 else { continue }
            let limiter = limiters[index]
            let rate = limiter.rateMeter.rate(at: now)
            if due > 0 || limiter.openCount > 0 || (limiter.kind == .rate && rate > 0.01) {
                limiters[index].lastDemandAt = now
            }
            let isRecent = limiter.lastDemandAt.map { now - $0 < .seconds(10) } ?? false
            guard isRecent || (shareMode == .followingCoordinator && followedCoordinator?.shares[limiter.id] != nil)
            else {
                continue
            }
            var want = NodeLimitReport(kind: limiter.kind, clusterTotal: limiter.availableShares)
            want.waitingCount = due
            want.largestRefusedAmount = need
            want.share = limiter.share
            switch limiter.kind {
            case .rate:
                want.currentUsage = Int(min(rate * 1000, 1e12))
                want.waitingCount = limiter.rateDemand(due: due, at: now)
            case .day:
                want.day = max(0, limiter.dailyUsage.day ?? 0)
                want.currentUsage = limiter.dailyUsage.used
            case .connections, .transactions: want.currentUsage = limiter.openCount
            }
            wants[limiter.id] = want
            spare.append((due, limiter.id))
        }
        guard wants.count > LimitsDemand.maximumReportedLimits else { return wants }
        spare.sort { $0.due == $1.due ? $0.id < $1.id : $0.due > $1.due }
        for (_, id) in spare.dropFirst(LimitsDemand.maximumReportedLimits) { wants[id] = nil }
        return wants
    }

    // MARK: The coordinator

    /// Makes this node the coordinator if the role is vacant and no older node takes it.
    private mutating func becomeCoordinatorIfVacant(at now: Instant) {
        guard hasMajority else {
            coordinator = nil
            coordinatorVacantSince = nil
            return
        }
        guard coordinator == nil else { return }
        if let followedCoordinator, liveNodeNames.contains(followedCoordinator.name), followedCoordinator.name != me,
            now - followedCoordinator.heardAt < coordinatorTimeout
        {
            coordinatorVacantSince = nil
            return
        }
        if followedCoordinator == nil, let startedAt, now - startedAt < Limits.initialElectionDelay { return }
        let vacant = coordinatorVacantSince ?? now
        coordinatorVacantSince = vacant
        let candidates = liveNodeNames.compactMap { name -> (start: UInt64, name: String)? in
            if name == me { return (processStartOrder, me) }
            guard let peer = peers[name], now - peer.updatedAt < peerSilenceTimeout else { return nil }
            return (peer.demand.processStartOrder, name)
        }.sorted { $0 < $1 }
        // Candidates wait in order of age, so that the next one steps in if the oldest does not.
        let rank = candidates.firstIndex { $0.name == me } ?? 0
        guard now - vacant >= .milliseconds(750) * (Double(rank) * heartbeatScaleFactor) else { return }
        highestTerm = min(highestTerm + 1, LimitsFormat.highestTerm)
        coordinator = LimitCoordinator(term: highestTerm, me: me, at: now)
        coordinatorVacantSince = nil
    }

    private mutating func allocate(_ wants: [UInt64: NodeLimitReport], at now: Instant) -> LimitsGrants {
        guard var coordinator else { return LimitsGrants() }
        var members: [LimitsMember] = []
        var heard = 1
        for name in liveNodeNames.prefix(LimitsGrants.maximumNodes) {
            var member = LimitsMember(name: name)
            if name == me {
                member.acknowledgedVersion = coordinator.version
                member.usesEqualShare = shareMode != .awaitingCoordinator
                member.demandByLimit = wants
            } else {
                guard let peer = peers[name], now - peer.updatedAt < shareReleaseTimeout else { continue }
                heard += 1
                member.isSilent = now - peer.updatedAt >= peerSilenceTimeout
                member.hasRestarted = peer.hasRestarted
                member.usesEqualShare = peer.demand.usesEqualShare
                member.demandByLimit = peer.demand.demandByLimit
                if peer.demand.coordinator == me, peer.demand.term == coordinator.term {
                    member.acknowledgedVersion = peer.demand.appliedGrantsVersion
                }
                peers[name]?.hasRestarted = false
            }
            members.append(member)
        }
        let present = Set(members.map(\.name))
        let keys = Dictionary(limiters.map { ($0.id, $0.key) }, uniquingKeysWith: { first, _ in first })
        let rates = Dictionary(
            limiters.filter { $0.kind == .rate }.map { ($0.id, $0.perSecond) }, uniquingKeysWith: min)
        coordinator.heartbeatInterval = heartbeatInterval
        _ = coordinator.allocate(
            to: members, known: knownNodeCount, quorum: quorum, rates: rates,
            elsewhere: { id, day in
                guard let key = keys[id] else { return 0 }
                return dailyUsageRecords[key]?[day]?.reduce(0) {
                    present.contains($1.key) ? $0 : $0 + $1.value.usageUpperBound
                } ?? 0
            }, at: now)
        self.coordinator = coordinator
        var grants = coordinator.grants
        grants.publishSequence = publishSequence
        // A coordinator that does not hear from a majority (after a freeze or partition) must not renew its own grants.
        if heard * 2 > knownNodeCount || followedCoordinator?.name != me {
            let heardAt =
                followedCoordinator?.name == me && heard * 2 <= knownNodeCount
                ? followedCoordinator?.heardAt ?? now : now
            followedCoordinator = FollowedCoordinator(name: me, grants: grants, me: me, at: heardAt)
            updateShareMode(at: now)
        }
        return grants
    }

    // MARK: Records from peers

    package mutating func applyGossip(from node: String, key: String, value: [UInt8], at now: Now) {
        guard node != me, knownNodeCount > 1, peers[node] != nil || peers.count < LimitsGrants.maximumNodes else {
            return
        }
        updateClock(now)
        do throws(MalformedBytes) {
            switch key {
            case LimitsDemand.key: applyGossip(try LimitsDemand(reading: value), from: node, at: now.instant)
            case LimitsGrants.key: applyGossip(try LimitsGrants(reading: value), from: node, at: now.instant)
            default: break
            }
        } catch {
            // Ignore a format that this version cannot read. The peer gets no grant until it publishes a readable
            // record.
        }
    }

    private mutating func applyGossip(_ demand: LimitsDemand, from node: String, at now: Instant) {
        var peer = peers[node] ?? LimitsPeer(updatedAt: now)
        let before = peer.demand
        if before.publishSequence != 0 {
            guard demand != before else { return }
            if demand.processStartOrder != before.processStartOrder || demand.publishSequence < before.publishSequence {
                peer.hasRestarted = true
            }
        }
        highestTerm = max(highestTerm, demand.term)
        peer.demand = demand
        peer.updatedAt = now
        peers[node] = peer
    }

    private mutating func applyGossip(_ grants: LimitsGrants, from node: String, at now: Instant) {
        highestTerm = max(highestTerm, grants.term)
        // Ignore late grants from a dead coordinator.
        guard liveNodeNames.contains(node) else { return }
        guard grants.isCoordinating else {
            if followedCoordinator?.name == node { coordinatorVacantSince = coordinatorVacantSince ?? now }
            return
        }
        if let coordinator {
            guard (grants.term, node) > (coordinator.term, me) else { return }
            self.coordinator = nil
        }
        if let followedCoordinator {
            let isSame = followedCoordinator.name == node && followedCoordinator.grants.term == grants.term
            guard isSame || (grants.term, node) > (followedCoordinator.grants.term, followedCoordinator.name) else {
                return
            }
            guard !isSame || grants.publishSequence > followedCoordinator.grants.publishSequence else { return }
            if isSame, grants.version == followedCoordinator.grants.version {
                self.followedCoordinator?.grants.publishSequence = grants.publishSequence
                self.followedCoordinator?.heardAt = now
                coordinatorVacantSince = nil
                if shareMode == .followingCoordinator {
                    nextShareUpdateAt = min(dayEnd ?? .distantFuture, now + grantValidity)
                } else {
                    updateShareMode(at: now)
                }
                return
            }
        }
        followedCoordinator = FollowedCoordinator(name: node, grants: grants, me: me, at: now)
        coordinatorVacantSince = nil
        updateShareMode(at: now)
    }
}
