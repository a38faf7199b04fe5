internal import Primitives

/// A node as the coordinator sees it in one round.
struct LimitsMember: Sendable {
    var name: String
    /// The version of this coordinator's grants that the node reports using; 0 for none.
    var acknowledgedVersion: UInt64 = 0
    /// True if the node has not been heard from recently. It gets no new grants, and its old ones are not yet
    /// reassigned.
    var isSilent = false
    /// Whether the node uses an equal share of limits without a grant. Otherwise it uses nothing until it gets one.
    var usesEqualShare = false
    /// True if the node has restarted since the previous round.
    var hasRestarted = false
    var demandByLimit: [UInt64: NodeLimitReport] = [:]
}

/// Divides each limit that is in demand among the nodes.
///
/// One node, initially the longest-running, is the coordinator. The others publish their demand (`LimitsDemand`) and
/// apply its grants (`LimitsGrants`). A reduced share still counts in full until its node acknowledges the reduction or
/// is gone, and only then do others get more. The shares in use therefore never exceed the limit, even if messages are
/// late or lost.
///
/// This is a pure state machine: the caller supplies the time and carries the messages.
struct LimitCoordinator: Sendable {
    private struct NodeShare: Hashable, Sendable {
        /// The node's share in the latest version of the grants.
        var granted: Int
        /// The largest share that the node may still be using; at least `granted`.
        var maximumShareInUse: Int
        /// The last time at which the node had a nonzero share.
        var lastHeldAt: Instant
        /// Since when the node has had a nonzero share without interruption.
        var heldSince: Instant
        /// The node's shares of a rate in the latest versions of the grants, oldest first.
        var publishedShares: [Int] = []
    }

    private struct Allocation: Sendable {
        var kind: Limiter.Kind
        var total: Int
        var day: Int
        /// The limit per second, if it is a rate that this node knows.
        var perSecond: Double?
        var nodeShares: [String: NodeShare] = [:]
        var lastDemandAt: Instant
        var changedAt: Instant
        /// The number of unreachable nodes, and the total share withheld for them in case they are cut off but still sending.
        var withheldForUnreachable = (nodes: 0, amount: 0)
    }

    /// How long a round waits for acknowledgements before it continues without them.
    private static let acknowledgementTimeout = Duration.milliseconds(750)
    /// A limit without demand for this long reverts to equal shares.
    private static let idleTimeout = Duration.seconds(10)
    private static let shareHistoryLength = 8

    let term: UInt64
    private(set) var version: UInt64 = 0
    private var publishedAt: Instant
    private var allocations: [UInt64: Allocation] = [:]
    private var memberNames: [String] = []
    private let me: String
    /// Grants and their acknowledgements travel with heartbeats.
    var heartbeatInterval = Duration.zero

    init(term: UInt64, me: String, at now: Instant) {
        self.term = term
        self.me = me
        publishedAt = now
    }

    /// Runs one round of allocation.
    ///
    /// - Parameters:
    ///   - members: The live nodes, including this one, sorted by name.
    ///   - quorum: If at least this many known nodes are missing, their equal shares are not granted to others.
    ///   - rates: The limit per second of each rate. It lacks those of providers to which this node has not sent.
    ///   - elsewhere: Given a daily limit's ID and a day, the amount that nodes outside `members` have used.
    /// - Returns: Whether the grants have changed.
    mutating func allocate(
        to members: [LimitsMember], known: Int, quorum: Int, rates: [UInt64: Double], elsewhere: (UInt64, Int) -> Int,
        at now: Instant
    ) -> Bool {
        applyAcknowledgements(members)
        let membership = members.map(\.name)
        var isChanged = membership != memberNames
        let isSettled = members.allSatisfy { $0.isSilent || $0.acknowledgedVersion == version || $0.name == me }
        guard
            isChanged || isSettled || now - publishedAt >= LimitCoordinator.acknowledgementTimeout
                || members.contains(where: \.isSilent)
        else { return false }
        memberNames = membership

        var wanted: Set<UInt64> = []
        for member in members {
            for (id, want) in member.demandByLimit where want.hasDemand || allocations[id] != nil || want.kind == .day {
                wanted.insert(id)
            }
        }
        for id in wanted.sorted() {
            let wants = members.map { $0.demandByLimit[id] }
            guard let whole = LimitCoordinator.mergedDemand(of: wants) else { continue }
            if allocations[id] == nil {
                guard allocations.count < LimitsGrants.maximumLimits, wants.contains(where: { $0?.hasDemand ?? false })
                else {
                    continue
                }
                startManaging(id, whole, members, known: known, at: now)
                isChanged = true
            } else if allocations[id]?.day != whole.day || allocations[id]?.kind != whole.kind {
                startManaging(id, whole, members, known: known, at: now)
                isChanged = true
            }
            guard var entry = allocations[id] else { continue }
            entry.total = whole.clusterTotal
            entry.perSecond = rates[id]
            if wants.contains(where: { $0?.hasDemand ?? false }) { entry.lastDemandAt = now }
            let isIdle = entry.kind != .day && now - entry.lastDemandAt >= LimitCoordinator.idleTimeout
            let used = elsewhere(id, entry.day)
            let missing = known - members.count
            LimitCoordinator.withholdUnreachableShares(
                &entry, for: missing >= quorum ? missing : 0, of: known, wants, elsewhere: used)
            if !isIdle,
                divide(
                    &entry, id, wants, members, known: known, elsewhere: used + entry.withheldForUnreachable.amount,
                    at: now)
            {
                isChanged = true
            }
            allocations[id] = entry
        }
        if retireIdleLimits(members, wanted, known: known, at: now) { isChanged = true }
        guard isChanged else { return false }
        version += 1
        publishedAt = now
        rememberShares()
        applyOwnGrants()
        return true
    }

    /// The current grants, to be published to all nodes.
    var grants: LimitsGrants {
        var grants = LimitsGrants()
        grants.term = term
        grants.version = version
        grants.nodes = Array(memberNames.prefix(LimitsGrants.maximumNodes))
        var room = LimitsGrants.maximumBytes - 64 - grants.nodes.reduce(0) { $0 + $1.utf8.count + 2 }
        for (id, entry) in allocations.sorted(by: { $0.key < $1.key }) {
            let shares = grants.nodes.map { entry.nodeShares[$0]?.granted ?? 0 }
            room -= 14 + 4 * shares.count
            guard room >= 0 else { break }
            grants.entries[id] = LimitsGrants.Entry(day: entry.day, shares: shares)
        }
        return grants
    }

    // MARK: Steps of a round

    /// Merges the nodes' views of one limit: the latest day, and the lowest total that any node has configured.
    private static func mergedDemand(of wants: [NodeLimitReport?]) -> NodeLimitReport? {
        var whole: NodeLimitReport?
        for case let want? in wants {
            guard var best = whole else {
                whole = want
                continue
            }
            if want.day > best.day {
                best = want
            } else if want.day == best.day {
                best.clusterTotal = min(best.clusterTotal, want.clusterTotal)
            }
            whole = best
        }
        return whole
    }

    /// Sets aside an equal share for each unreachable node. For a daily limit, the shares are computed from the quota that was left
    /// when the number of unreachable nodes last changed.
    private static func withholdUnreachableShares(
        _ entry: inout Allocation, for nodes: Int, of known: Int, _ wants: [NodeLimitReport?], elsewhere: Int
    ) {
        var left = entry.total
        if entry.kind == .day {
            guard nodes != entry.withheldForUnreachable.nodes else { return }
            left -= wants.reduce(elsewhere) { $0 + ($1?.day == entry.day ? $1?.currentUsage ?? 0 : 0) }
        }
        entry.withheldForUnreachable = (nodes, max(0, left) / max(1, known) * nodes)
    }

    private mutating func rememberShares() {
        for (id, entry) in allocations where entry.kind == .rate {
            for (name, holding) in entry.nodeShares {
                allocations[id]?.nodeShares[name]?.publishedShares =
                    holding.publishedShares.suffix(Self.shareHistoryLength - 1) + [holding.granted]
            }
        }
    }

    private mutating func applyAcknowledgements(_ members: [LimitsMember]) {
        let present = Dictionary(uniqueKeysWithValues: members.map { ($0.name, $0) })
        for id in allocations.keys {
            guard var entry = allocations[id] else { continue }
            for (name, var holding) in entry.nodeShares {
                guard let member = present[name], !member.hasRestarted else {
                    entry.nodeShares[name] = nil
                    continue
                }
                let use =
                    member.demandByLimit[id].map { $0.day == entry.day && entry.kind != .rate ? $0.currentUsage : 0 }
                    ?? 0
                if member.acknowledgedVersion == version || name == me {
                    holding.maximumShareInUse = holding.granted
                } else if member.acknowledgedVersion < version,
                    version - member.acknowledgedVersion < holding.publishedShares.count
                {
                    // While demand fluctuates, a node may always be a version behind.
                    holding.maximumShareInUse = holding.publishedShares.suffix(
                        Int(version - member.acknowledgedVersion) + 1
                    ).reduce(
                        holding.granted, max)
                }
                // Open connections and used quota count even if they exceed the grant.
                holding.maximumShareInUse = max(holding.maximumShareInUse, use)
                entry.nodeShares[name] = holding
            }
            allocations[id] = entry
        }
    }

    /// Starts managing a limit. Each node begins with the share that it reports having.
    private mutating func startManaging(
        _ id: UInt64, _ whole: NodeLimitReport, _ members: [LimitsMember], known: Int, at now: Instant
    ) {
        var entry = Allocation(
            kind: whole.kind, total: whole.clusterTotal, day: whole.day, lastDemandAt: now,
            changedAt: .init(nanoseconds: 0))
        for member in members {
            var has = LimitCoordinator.assumedShare(of: member, id, whole, known: known)
            // A node that was waiting for a coordinator may since have applied older grants, which give it an equal share.
            if version > 0, !member.usesEqualShare, whole.kind != .day {
                has = max(has, whole.clusterTotal / max(1, known))
            }
            entry.nodeShares[member.name] = NodeShare(
                granted: has, maximumShareInUse: has, lastHeldAt: now, heldSince: now)
        }
        allocations[id] = entry
    }

    /// The share that a node may be using before this coordinator has granted it any.
    private static func assumedShare(
        of member: LimitsMember, _ id: UInt64, _ whole: NodeLimitReport, known: Int
    ) -> Int {
        if let want = member.demandByLimit[id], want.day == whole.day {
            return max(want.share, whole.kind == .rate ? 0 : want.currentUsage)
        }
        return member.usesEqualShare ? whole.clusterTotal / max(1, known) : 0
    }

    private func divide(
        _ entry: inout Allocation, _ id: UInt64, _ wants: [NodeLimitReport?], _ members: [LimitsMember], known: Int,
        elsewhere: Int, at now: Instant
    ) -> Bool {
        let whole = NodeLimitReport(kind: entry.kind, clusterTotal: entry.total, day: entry.day)
        var holdings = members.map { member in
            entry.nodeShares[member.name]
                ?? NodeShare(
                    granted: 0,
                    maximumShareInUse: LimitCoordinator.assumedShare(of: member, id, whole, known: known),
                    lastHeldAt: Instant(nanoseconds: 0), heldSince: now)
        }
        let targets = self.targetShares(entry, wants, members, holdings, elsewhere: elsewhere, at: now)
        var isChanged = false
        let isOverLimit = holdings.reduce(elsewhere) { $0 + $1.granted } > entry.total
        if isOverLimit || shouldRebalance(entry, targets, holdings, wants, at: now) {
            var room = entry.total - elsewhere
            for index in holdings.indices {
                if targets[index] < holdings[index].granted {
                    holdings[index].granted = targets[index]
                    isChanged = true
                }
                if members[index].name == me {
                    let open =
                        entry.kind == .rate ? 0 : wants[index].map { $0.day == entry.day ? $0.currentUsage : 0 } ?? 0
                    holdings[index].maximumShareInUse = max(holdings[index].granted, open)
                }
                room -= holdings[index].maximumShareInUse
            }
            for index in holdings.indices where targets[index] > holdings[index].granted {
                // Raising a grant up to its ceiling uses none of `room`, because the ceiling was already subtracted from it.
                let ceiling = holdings[index].maximumShareInUse
                let raised = min(targets[index], ceiling + max(0, room))
                guard raised > holdings[index].granted else { continue }
                room -= max(0, raised - ceiling)
                if holdings[index].granted == 0 { holdings[index].heldSince = now }
                holdings[index].granted = raised
                holdings[index].maximumShareInUse = max(ceiling, raised)
                isChanged = true
            }
            if isChanged { entry.changedAt = now }
        }
        for (index, member) in members.enumerated() {
            if holdings[index].granted > 0 { holdings[index].lastHeldAt = now }
            entry.nodeShares[member.name] = holdings[index]
        }
        return isChanged
    }

    /// Whether to change the grants to the target shares. Small differences are ignored, unless a node has no share or part of the
    /// limit is unassigned.
    private func shouldRebalance(
        _ entry: Allocation, _ targets: [Int], _ holdings: [NodeShare], _ wants: [NodeLimitReport?], at now: Instant
    ) -> Bool {
        var largest = 0
        var isStarved = false
        for index in targets.indices {
            largest = max(largest, abs(targets[index] - holdings[index].granted))
            if targets[index] > 0, holdings[index].granted == 0 { isStarved = true }
        }
        guard largest > 0 else { return false }
        if isStarved || targets.reduce(0, +) > holdings.reduce(0, { $0 + $1.granted }) { return true }
        switch entry.kind {
        case .rate: return largest > entry.total / 30
        case .day:
            return largest > max(1, entry.total / 50)
                || zip(wants, holdings).contains {
                    ($0?.largestRefusedAmount ?? 0) > 0
                        && $1.granted - ($0?.currentUsage ?? 0) < ($0?.largestRefusedAmount ?? 0)
                }
        case .connections, .transactions:
            // A node's connections may all hang, so that even one more matters.
            let isHeldUp = targets.indices.contains {
                targets[$0] > holdings[$0].granted && wants[$0]?.waitingCount ?? 0 > 0
            }
            let hasSpare = zip(wants, holdings).contains { $0?.wantedConnections ?? 0 < $1.granted }
            return (largest > entry.total / 10 || isHeldUp && hasSpare) && now - entry.changedAt >= .seconds(2)
                || zip(targets, holdings).contains { $0 == 0 && $1.granted > 0 }
        }
    }

    private func targetShares(
        _ entry: Allocation, _ wants: [NodeLimitReport?], _ members: [LimitsMember], _ holdings: [NodeShare],
        elsewhere: Int,
        at now: Instant
    ) -> [Int] {
        let counted = zip(members, wants).map { member, want -> NodeLimitReport? in
            member.isSilent || want?.day ?? 0 != entry.day ? nil : want
        }
        let responsive = members.indices.filter { !members[$0].isSilent }
        var targets = members.map { _ in 0 }
        switch entry.kind {
        case .rate:
            let parts = rateShares(entry.total - elsewhere, responsive.map { counted[$0] }, of: entry)
            for (index, part) in zip(responsive, parts) { targets[index] = part }
        case .day:
            let used = members.indices.map {
                max(counted[$0]?.currentUsage ?? 0, members[$0].isSilent ? holdings[$0].maximumShareInUse : 0)
            }
            var left = max(0, entry.total - elsewhere - used.reduce(0, +))
            // First grant each node enough for its largest waiting transaction, or nothing: a smaller amount would be useless.
            for index in responsive {
                let need = counted[index]?.largestRefusedAmount ?? 0
                let extra = need <= left ? need : 0
                targets[index] = used[index] + extra
                left -= extra
            }
            let parts = Apportionment.sharesByDemand(
                left, wants: responsive.map { Double(counted[$0]?.waitingCount ?? 0) })
            for (index, part) in zip(responsive, parts) { targets[index] += part }
        case .connections, .transactions:
            let parts = connectionShares(
                entry.total - elsewhere, responsive.map { counted[$0] }, responsive.map { holdings[$0] }, at: now)
            for (index, part) in zip(responsive, parts) { targets[index] = part }
        }
        return targets
    }

    /// Divides a rate. The part that nobody wants is spread equally, because reports are a heartbeat or two old: a node that seems
    /// idle may have mail by now.
    private func rateShares(_ total: Int, _ wants: [NodeLimitReport?], of entry: Allocation) -> [Int] {
        let wantedPerSecond = wants.reduce(0) { $0 + ($1?.wantedPerSecond ?? 0) }
        let wantedPart = entry.perSecond.map { wantedPerSecond < $0 ? wantedPerSecond / $0 : 1 } ?? 1
        let spareEach = max(0, total - Int(Double(entry.total) * wantedPart)) / max(1, wants.count)
        return Apportionment.sharesByDemand(total - spareEach * wants.count, wants: wants.map { $0?.rateWeight ?? 0 })
            .map { $0 + spareEach }
    }

    /// Divides a connection limit. If it is too low to give each node one, the nodes take turns: when a turn ends, the connection
    /// goes to the node that has waited longest.
    private func connectionShares(_ total: Int, _ wants: [NodeLimitReport?], _ holdings: [NodeShare], at now: Instant)
        -> [Int]
    {
        // If connections are plentiful, an idle node keeps one, so that its next message need not wait for a new grant.
        let least = total >= 4 * wants.count ? 1 : 0
        let sizes = wants.map { min(total, max(least, $0?.wantedConnections ?? 0)) }
        let wanting = sizes.indices.filter { sizes[$0] > 0 }
        // If rounds go on before a grant can be acknowledged, a short turn would end before its node has heard of it.
        let stretch = max(1, heartbeatInterval * 2 / LimitCoordinator.acknowledgementTimeout)
        let turn = LimitCoordinator.turnDuration(of: total, among: wanting.count) * stretch
        func isInTurn(_ index: Int) -> Bool { holdings[index].granted > 0 && now - holdings[index].heldSince < turn }
        let order = wanting.sorted { one, another in
            let keep = (isInTurn(one), isInTurn(another))
            if keep.0 != keep.1 { return keep.0 }
            let held = (holdings[one].granted > 0, holdings[another].granted > 0)
            if held.0 != held.1 { return held.1 }
            if held.0 { return (holdings[one].heldSince, one) > (holdings[another].heldSince, another) }
            return (holdings[one].lastHeldAt, one) < (holdings[another].lastHeldAt, another)
        }
        return Apportionment.connectionShares(total, wants: sizes, order: order)
    }

    /// How long a node keeps a connection slot that other nodes are waiting for, chosen so that no node waits 5 s. Handing the slot
    /// over is assumed to take half a second.
    static func turnDuration(of total: Int, among wanting: Int) -> Duration {
        guard total > 0, wanting > total else { return .seconds(2) }
        let rounds = (wanting + total - 1) / total
        return min(max(.seconds(4) / rounds - .milliseconds(500), .milliseconds(300)), .seconds(2))
    }

    /// Returns idle limits to equal shares. A limit is dropped from the grants once no node can be using a larger
    /// share.
    private mutating func retireIdleLimits(
        _ members: [LimitsMember], _ wanted: Set<UInt64>, known: Int, at now: Instant
    ) -> Bool {
        var isChanged = false
        for (id, var entry) in allocations
        where now - entry.lastDemandAt >= LimitCoordinator.idleTimeout && (entry.kind != .day || !wanted.contains(id)) {
            let equalShare = entry.total / max(1, known)
            if entry.nodeShares.values.allSatisfy({ $0.maximumShareInUse <= equalShare }) {
                allocations[id] = nil
                isChanged = true
                continue
            }
            for (name, var holding) in entry.nodeShares where holding.granted > equalShare {
                holding.granted = equalShare
                entry.nodeShares[name] = holding
                isChanged = true
            }
            allocations[id] = entry
        }
        return isChanged
    }

    /// The coordinator applies its own grants at once, so they need no acknowledgement.
    private mutating func applyOwnGrants() {
        for id in allocations.keys {
            guard let holding = allocations[id]?.nodeShares[me] else { continue }
            allocations[id]?.nodeShares[me]?.maximumShareInUse = holding.granted
        }
    }
}
