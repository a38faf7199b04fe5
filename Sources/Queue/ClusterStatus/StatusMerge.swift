internal import Node
internal import Primitives

/// Merges the nodes' reports on themselves and on each other into one status.
package struct StatusMerge {
    /// The report of the node that received the request comes first.
    let reports: [StatusAnswer]
    /// The nodes that are alive, but did not respond to this request.
    let unresponsiveNodeNames: [String]
    /// The seconds by which each other node's wall clock is ahead of the clock of the node that received the request.
    let clockOffsets: [String: Double]

    package init(
        _ own: StatusAnswer, others: [StatusAnswer] = [], unresponsiveNodeNames: [String] = [],
        clockOffsets: [String: Double] = [:]
    ) {
        reports = ([own] + others).map { report in
            var report = report
            report.ungroupJournals()
            return report
        }
        self.unresponsiveNodeNames = unresponsiveNodeNames
        self.clockOffsets = clockOffsets
    }

    package var mergedStatus: StatusAnswer {
        var all = reports[0]
        all.silent = unresponsiveNodeNames
        all.nodes = nodes()
        all.journals = JournalMerge(reports, liveNodeNames: Set(all.nodes.filter(\.alive).map(\.name))).journals
        for index in all.nodes.indices { fillInJournalStatistics(all.journals, for: &all.nodes[index]) }
        all.copies = replicationStatus(all)
        all.ready = reports.contains { $0.ready }
        all.queue = mergedQueueStatus()
        all.recent5m = mergedRecentTotals()
        all.takeovers = takeovers()
        all.upstreams = upstreams()
        all.drainedNodes = Set(reports.flatMap(\.drainedNodes)).sorted()
        all.disabledUpstreams = Set(reports.flatMap(\.disabledUpstreams)).sorted()
        all.version = VersionAnswer(reports.map(\.version), all.nodes)
        all.zones = ZonesAnswer(all)
        let flow = reports.reduce(into: MailFlow()) { $0.add($1.flow) }
        let outcomes = ClusterOutcomes(reports, nodes: all.nodes, flow: flow)
        (all.flow, all.outcomes) = (outcomes.all.correctingStreak(in: flow), nil)
        let mailProblems = MailFlowProblems(status: all, outcomes: outcomes)
        let outcome = MailFlowHealthAnswer(mailProblems)
        all.outcome = outcome
        // Under load the slowest copy often lags for a moment, or a node responds late, which is no problem.
        var lasting = all
        if all.copies.mayFail == 0 {
            lasting.copies = replicationStatus(all, ignoringBriefLag: true)
            lasting.zones = ZonesAnswer(lasting)
        }
        let detected = ClusterProblems(lasting).problems + nodeProblems(isOne: all.nodes.count == 1)
        let observed = mailProblems.problems.map { ProblemAnswer($0, nodes: []) }
        // Until it has found its peers, a node knows only its own problems.
        all.problems = (all.isFindingPeers ? nodeProblems(isOne: true) : detected + observed).groupedByRootCause
        // The most severe first; the order is otherwise kept.
        all.problems =
            all.problems.filter { $0.severity != "warning" } + all.problems.filter { $0.severity == "warning" }
        // List refusals first: a node that its peers refuse sees them as down, so the refusal causes its other problems.
        if !all.copies.majority {
            let refused = Problem.Kind.peerRefused.rawValue
            all.problems = all.problems.filter { $0.name == refused } + all.problems.filter { $0.name != refused }
        }
        all.warnings = all.problems.count { $0.severity == "warning" }
        all.verdict = verdict(all)
        all.summary = StatusSummary(status: all, outcome: outcome).text
        return all
    }

    // MARK: Nodes

    private func nodes() -> [StatusAnswer.NodeAnswer] {
        var byName: [String: StatusAnswer.NodeAnswer] = [:]
        let answered = Set(reports.map(\.from))
        for peer in reports.flatMap({ $0.peers ?? [] }) {
            var node = StatusAnswer.NodeAnswer(peer)
            if let known = byName[peer.name] {
                node = known.alive || !node.alive ? known : node
                node.alive = known.alive || peer.alive
                node.silentSeconds = [known.silentSeconds, peer.silentSeconds].compactMap { $0 }.min()
                node.provedDead = known.provedDead || peer.provedDead
                node.partners = node.partners ?? StatusAnswer.NodeAnswer(peer).partners
            }
            // A node whose port refuses connections is down, even if other nodes have not missed a heartbeat yet.
            if node.provedDead, !answered.contains(peer.name) {
                node.alive = false
                node.state = "down"
            }
            // A live peer that is not in `unresponsiveNodeNames` may not have been queried at all, so take its state
            // from its gossip.
            if node.alive, !unresponsiveNodeNames.contains(peer.name) { node.state = peer.says["state"] ?? "serving" }
            byName[peer.name] = node
        }
        for report in reports {
            guard var node = report.nodes.first(where: { $0.name == report.from }) else { continue }
            node.configuration = byName[report.from]?.configuration ?? ""
            node.configurationSections = byName[report.from]?.configurationSections
            node.configurationRevision = byName[report.from]?.configurationRevision
            byName[report.from] = node
        }
        for name in byName.keys {
            byName[name]?.clockOffsetSeconds = clockOffsets[name]
            // Require a direct connection: gossip is relayed, so a peer can consider a node alive without being connected to it.
            byName[name]?.seenBy = reports.filter { report in
                report.from != name && report.peers?.contains { $0.name == name && $0.alive && $0.connected } ?? false
            }.map(\.from).sorted()
        }
        return byName.values.sorted { $0.name < $1.name }
    }

    private func fillInJournalStatistics(
        _ journals: [StatusAnswer.JournalAnswer], for node: inout StatusAnswer.NodeAnswer
    ) {
        let name = node.name
        node.journals = journals.count { $0.owner == name }
        let lags = journals.filter { $0.owner != nil && $0.owner != name }.flatMap(\.copies)
            .filter { $0.node == name && !$0.lost }.compactMap(\.lagBytes)
        node.copyLagBytes = lags.isEmpty ? node.alive ? 0 : nil : lags.reduce(0, +)
    }

    // MARK: Copies

    /// A live copy that lags by no more than this counts as complete: the rest is being sent.
    private static let toleratedLagBytes: UInt64 = 1 << 20

    private func replicationStatus(_ all: StatusAnswer, ignoringBriefLag: Bool = false)
        -> StatusAnswer.ReplicationAnswer
    {
        var copies = reports[0].copies
        let live = Set(all.nodes.filter(\.alive).map(\.name))
        copies.nodes = all.nodes.count
        copies.liveNodes = live.count
        copies.needed = copies.needed(of: copies.nodes)
        copies.majority = live.count >= copies.needed
        let storing = live.subtracting(stalledNodes)
        copies.fewest = min(copies.wanted, storing.count)
        copies.mayFail = copies.wanted == 1 ? 0 : min(copies.fewest - copies.quorum, live.count - copies.needed)
        // Use each node's own report to decide whether its copy is damaged.
        var damaged: [String: Set<String>] = [:]
        for report in reports {
            for journal in report.journals where !journal.whole { damaged[journal.id, default: []].insert(report.from) }
        }
        for journal in all.journals where journal.holdsMail || journal.state == "open" {
            let good = journal.copies.count { copy in
                guard !copy.lost, storing.contains(copy.node), damaged[journal.id]?.contains(copy.node) != true else {
                    return false
                }
                if let owner = journal.owner, live.contains(owner), areDisconnected(owner, copy.node) { return false }
                if let isBehind = copy.behind, isBehind || ignoringBriefLag { return !isBehind }
                guard let acknowledged = copy.acknowledged, journal.committed > 0 else { return true }
                return acknowledged > 0 && acknowledged + StatusMerge.toleratedLagBytes >= journal.committed
            }
            copies.fewest = min(copies.fewest, good)
            copies.mayFail = min(copies.mayFail, good - (journal.copies.count / 2 + 1))
        }
        for (most, reason) in otherFaultToleranceLimits(all, storing: storing) where max(0, most) < copies.mayFail {
            (copies.mayFail, copies.limitedBy) = (most, reason)
        }
        let silent = all.silentLiveNodes.filter(storing.contains)
        if !ignoringBriefLag, !silent.isEmpty, copies.mayFail > 0 {
            copies.mayFail -= silent.count
            copies.limitedBy = "\(silent.joinedAsList()) did not respond"
        }
        copies.mayFail = max(0, copies.mayFail)
        copies.lackingJournals = all.journals.count { $0.hasLostCopy }
        return copies
    }

    /// How many nodes may fail for reasons other than the copies: the rest must have room, serve clients and reach an upstream.
    private func otherFaultToleranceLimits(_ all: StatusAnswer, storing: Set<String>) -> [(most: Int, reason: String)] {
        let announced = reports.flatMap { $0.peers ?? [] }.filter { $0.says["disk"] == "low" }.map(\.name)
        let full = storing.intersection(announced + reportsWithProblem(.diskLow).map(\.from))
        let drained = all.nodes.filter { $0.state == "drained" || $0.state == "draining" }.map(\.name)
        let cutOff = reportsWithProblem(.upstreamUnreachableHere).filter { report in
            report.upstreams.allSatisfy { $0.state == .down || $0.state == .disabled }
        }
        let serving = storing.subtracting(full).subtracting(drained)
        let wanted = all.copies.wanted
        let possibleOwners = all.journals.filter { $0.holdsMail || $0.state == "open" }.map { journal in
            journal.copies.count { storing.contains($0.node) && !drained.contains($0.node) }
        }
        return [
            (
                min(wanted, storing.count) - full.count - (wanted / 2 + 1),
                "disk space is low on \(full.sorted().joinedAsList())"
            ),
            (serving.count - 1, "too few nodes are in service"),
            ((possibleOwners.min() ?? wanted) - 1, "too many copies of a journal are on drained nodes"),
            (serving.subtracting(cutOff.map(\.from)).count - 1, "too few nodes reach an upstream"),
        ]
    }

    private func reportsWithProblem(_ kind: Problem.Kind) -> [StatusAnswer] {
        reports.filter { $0.problems.contains { $0.kind == kind } }
    }

    /// Whether either node reports that it has no connection to the other.
    private func areDisconnected(_ one: String, _ other: String) -> Bool {
        func lacks(_ name: String, at node: String) -> Bool {
            reports.first { $0.from == node }?.peers?.contains { $0.name == name && $0.connected } == false
        }
        return one != other && (lacks(one, at: other) || lacks(other, at: one))
    }

    /// Nodes whose disks complete no writes, by their own reports or their gossip. They count as failed.
    private var stalledNodes: [String] {
        let announced = reports.flatMap { $0.peers ?? [] }.filter {
            $0.says[Node.diskConditionGossipKey] == Node.diskStalledGossipValue
                || $0.says["state"] == NodeStatus.State.stalled.rawValue
        }
        return announced.map(\.name) + reportsWithProblem(.diskStalled).map(\.from)
    }

    // MARK: Mail

    private func mergedQueueStatus() -> QueueStatus {
        var sum = reports[0].queue
        for report in reports.dropFirst() { sum.add(report.queue) }
        let (duplicates, missed) = queueCountCorrections
        sum.subtractDoubleCounted(duplicates)
        (sum.messages, sum.due) = (sum.messages + missed, sum.due + missed)
        return sum
    }

    /// Corrections to the summed queue counts. Every replica counts an ownerless journal's messages, which causes duplicates. A
    /// replica that granted a claim stops counting them, so the sum misses any that the claimant has not fetched yet.
    private var queueCountCorrections: (duplicates: Int, missed: Int) {
        var (counted, left) = ([String: [Int]](), [String: Int]())
        var owned: Set<String> = []
        for report in reports {
            for journal in report.journals {
                if journal.owner == report.from { owned.insert(journal.id) }
                if journal.owner == nil || journal.owner == report.from {
                    counted[journal.id, default: []].append(journal.unfinished)
                } else if journal.copies.contains(where: { $0.node == report.from }) {
                    left[journal.id] = max(left[journal.id] ?? 0, journal.unfinished)
                }
            }
        }
        return counted.reduce(into: (0, 0)) { sum, journal in
            let most = journal.value.max() ?? 0
            sum.0 += journal.value.reduce(0, +) - most
            if !owned.contains(journal.key) { sum.1 += max(0, left[journal.key, default: 0] - most) }
        }
    }

    private func mergedRecentTotals() -> RecentTotals {
        var sum = reports[0].recent5m
        for report in reports.dropFirst() { sum.add(report.recent5m) }
        return sum
    }

    /// Merges the nodes' views into one entry for each upstream that any node has.
    private func upstreams() -> [UpstreamStatus] {
        var names: [String] = []
        for upstream in reports.flatMap(\.upstreams) where !names.contains(upstream.name) {
            names.append(upstream.name)
        }
        let everything = reports.reduce(0) { $0 + $1.recent5m.delivered }
        return names.map { name in
            let views = reports.compactMap { report in
                report.upstreams.first { $0.name == name }.map { (upstream: $0, delivered: report.recent5m.delivered) }
            }
            return UpstreamStatus.merged(views, of: everything)
        }
    }

    private func takeovers() -> [StatusAnswer.TakeoverAnswer] {
        var seen: Set<String> = []
        return reports.flatMap(\.takeovers).sorted { ($0.time, $0.journal) < ($1.time, $1.journal) }
            .filter { seen.insert("\($0.journal)/\($0.epoch)").inserted }
    }

    // MARK: The verdict

    /// The problems that nodes report about themselves.
    private func nodeProblems(isOne: Bool) -> [ProblemAnswer] {
        var problems: [ProblemAnswer] = []
        for problem in reports.flatMap(\.problems) {
            let known = problems.firstIndex {
                problem.subject != nil && $0.subject == problem.subject && $0.name == problem.name
            }
            if let known {
                problems[known].add(problem)
            } else {
                problems.append(problem)
            }
        }
        guard !isOne else { return problems }
        for index in problems.indices where problems[index].nodes.count < reports.count {
            problems[index].summary = "on \(problems[index].nodes.joined(separator: ", ")): " + problems[index].summary
        }
        return problems
    }

    private func verdict(_ all: StatusAnswer) -> StatusAnswer.Verdict {
        if all.isFindingPeers { return .starting }
        let isOne = all.nodes.count == 1
        if isOne, reports[0].verdict != .healthy { return reports[0].verdict }
        if all.problems.contains(where: { $0.severity == "degraded" }) { return .degraded }
        // `no-answer` stays a warning, so that slow responses page nobody. If the nodes have failed, `no-majority` follows.
        if all.ready { return all.isMostlyUnknown || all.isDeliveryUnknown ? .degraded : .healthy }
        return reports.allSatisfy { $0.verdict == .starting } ? .starting : .degraded
    }
}
