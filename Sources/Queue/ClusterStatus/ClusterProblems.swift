internal import Cluster
internal import Node
internal import Primitives

/// Derives the problems of the cluster as a whole from its merged status. Each node reports its own problems
/// (`Node/Status/Problems/NodeProblems.swift`).
package struct ClusterProblems {
    /// The tolerated clock offset in seconds. More makes timestamps and schedules visibly wrong, but does not affect ownership.
    package static let clockTolerance = 5.0

    private let status: StatusAnswer
    private let downNodes: [StatusAnswer.NodeAnswer]
    private let liveNodes: [StatusAnswer.NodeAnswer]

    init(_ status: StatusAnswer) {
        self.status = status
        downNodes = status.nodes.filter { !$0.alive }
        liveNodes = status.nodes.filter(\.alive)
    }

    var problems: [ProblemAnswer] {
        let availability =
            [tooFewNodes, noMajority].compactMap { $0 } + downNodes.map(nodeDown)
            + [ownerlessJournals].compactMap { $0 }
        let connectivity = [unresponsiveNodes, partition, clockSkew].compactMap { $0 }
        let copies = [missingCopies, singleCopyProblem, noFaultTolerance, zoneAtRisk].compactMap { $0 }
        let people =
            status.drainedNodes.filter { name in status.nodes.contains { $0.name == name } }.map(drainedNodeProblem)
            + status.disabledUpstreams.map(disabledUpstreamProblem)
        return availability + connectivity + copies + people + ActiveRuleReminders(status.rules).problems
            + [unsupportedRelease ?? versionMismatch, configurationMismatch].compactMap { $0 }
    }

    private func problem(
        _ kind: Problem.Kind, _ severity: Problem.Severity, _ summary: String, effect: String, automaticAction: String,
        remedy: [Problem.Step], nodes: [String], upstream: String? = nil
    ) -> ProblemAnswer {
        var problem = Problem(
            kind, severity: severity, subject: upstream, summary: summary, effect: effect,
            automaticAction: automaticAction, remedy: remedy)
        problem.upstream = upstream
        return ProblemAnswer(problem, nodes: nodes)
    }

    // MARK: Availability

    private var tooFewNodes: ProblemAnswer? {
        let copies = status.copies
        guard copies.nodes < copies.wanted else { return nil }
        return problem(
            .tooFewNodes, .degraded, "\(copies.nodes) of \(copies.wanted) nodes are known",
            effect: status.ready
                ? "new mail gets \(pluralized(copies.nodes, "copy", "copies")) instead of \(copies.wanted)"
                : "no mail is accepted until this node has connected to more nodes",
            automaticAction:
                "keeps trying the addresses in cluster.peers, and opens journals once enough nodes have joined",
            remedy: status.ready
                ? [.step("add a host", run: "baton setup --print invitation")]
                : [.step("start the other nodes; if they are already running", run: "baton doctor")],
            nodes: [status.from])
    }

    private var noMajority: ProblemAnswer? {
        let copies = status.copies
        guard !copies.majority, copies.nodes >= copies.wanted else { return nil }
        let names = downNodes.map(\.name)
        let stopped = downNodes.filter(\.provedDead).map(\.name)
        // Silent peers may be serving without this node. Restarting them would then stop mail, and a salvage would duplicate it.
        let advice: [Problem.Step] =
            stopped.count + copies.liveNodes >= copies.needed
            ? [
                .step("start \(joinedWithConjunction(stopped, "or"))", run: "systemctl start baton"),
                .step("if they are already running", run: "baton doctor"),
                .step("if their disks are permanently lost", run: "baton journal salvage"),
            ]
            : [
                "\(status.from) may be cut off: run baton status on \(joinedWithConjunction(names, "or")), and check the network with baton doctor; start only nodes that are stopped",
                .step("if they are lost", run: "baton explain no-majority"),
            ]
        return problem(
            .noMajority, .degraded,
            "\(copies.liveNodes) of \(copies.nodes) nodes respond, but \(copies.needed) are needed",
            effect: copies.liveNodes < copies.quorum
                ? "no mail is accepted or delivered here; queued mail is kept"
                : "no mail is accepted here; some queued mail still leaves, and misses the holds and "
                    + "suppressions that the other nodes add",
            automaticAction:
                "keeps its queue, keeps trying the other nodes, and resumes automatically when one returns",
            remedy: advice, nodes: names)
    }

    private func nodeDown(_ node: StatusAnswer.NodeAnswer) -> ProblemAnswer {
        let name = node.name
        var why: [String] = []
        if let silent = node.silentSeconds, let time = WallTime(rfc3339: status.time) {
            let last = (time + .milliseconds(-Int64(silent * 1000))).rfc3339
            why.append("last seen \(last.dropFirst(11).prefix(8))Z")
        }
        if node.provedDead { why.append("its port refuses connections") }
        let since =
            node.silentSeconds.map { "has been unreachable for \(Duration.seconds($0).shortDescription)" }
            ?? "has not been seen yet"
        let copies = status.copies
        let effect: String
        if copies.wanted == 1 {
            effect = "the mail that it accepted waits on its disk (cluster.replicas is 1)"
        } else if !copies.majority {
            effect = "too few nodes are left: see no-majority"
        } else {
            let lacking =
                copies.fewest < copies.wanted
                ? "\(pluralized(copies.fewest, "copy", "copies")) instead of \(copies.wanted); " : ""
            let others = liveNodes.map(\.name)
            effect =
                lacking
                + (copies.mayFail > 0
                    ? "\(copies.mayFail) more may fail"
                    : "if \(others.count > 3 ? "one more" : joinedWithConjunction(others, "or")) fails too, "
                        + "mail is refused until a node returns")
        }
        let heirs = Set(status.takeovers.filter { $0.from == name }.map(\.to)).sorted()
        let moved = heirs.isEmpty ? "" : "moved \(name)'s leases to \(joinedWithConjunction(heirs, "and")); "
        let isDrained = status.drainedNodes.contains(name)
        let repair: Problem.Step =
            node.provedDead || isDrained
            ? .step(
                isDrained ? "it was drained; when its maintenance is finished, on \(name)" : "restart it on \(name)",
                run: "systemctl start baton")
            : .step("check its machine and the network", run: "baton doctor")
        let isSuperfluous = NodeRemovalGuard(status).isSuperfluous(name)
        return problem(
            .nodeDown, .degraded, "\(name) \(since)\(why.isEmpty ? "" : " (\(why.joined(separator: "; ")))")",
            effect: isSuperfluous ? "it holds no mail, but still counts towards the majority; \(effect)" : effect,
            automaticAction: "\(moved)\(name) catches up automatically when it returns",
            remedy: isSuperfluous
                ? [.step("if it was replaced, remove it now", run: "baton node forget \(name)"), repair]
                : [repair, .step("if permanently lost", run: "baton node forget \(name)")],
            nodes: [name])
    }

    private var ownerlessJournals: ProblemAnswer? {
        let journals = status.journals.filter {
            $0.owner == nil && $0.handingOver == nil && $0.unfinished > 0 && $0.copies.count > 1
        }
        // Without a majority no journal has an owner, and `no-majority` says so.
        guard status.copies.majority, !journals.isEmpty else { return nil }
        let messages = journals.reduce(0) { $0 + $1.unfinished }
        let holders = journals.map { $0.copies.filter { $0.alive && !$0.lost }.map(\.node) }
        let drained = holders.first { !$0.isEmpty && $0.allSatisfy(status.drainedNodes.contains) }
        return problem(
            .journalOwnerless, .degraded, "\(journals.count) of \(status.journals.count) journals have no owner",
            effect: "their \(messages) messages are delayed",
            automaticAction: "takes them over as soon as a majority of their replicas responds, usually within seconds",
            remedy: drained.map { [.step("only drained nodes have their copies", run: "baton resume \($0[0])")] }
                ?? [
                    "if this persists, start the nodes whose copies baton journals lists as missing",
                    .step("if those disks are permanently lost", run: "baton journal salvage"),
                ], nodes: [])
    }

    // MARK: Connectivity

    private var unresponsiveNodes: ProblemAnswer? {
        let names = status.silentLiveNodes
        guard !names.isEmpty else { return nil }
        return problem(
            .noAnswer, .warning,
            "\(joinedWithConjunction(names, "and")) \(names.count == 1 ? "is" : "are") alive but did not respond in time",
            effect: "these figures omit \(names.count == 1 ? "its" : "their") mail, which may be delayed",
            automaticAction: "counts a node as down if its heartbeats stop or its port closes",
            remedy: [.step("try again; if this persists", run: "baton doctor")], nodes: names)
    }

    /// Pairs of live nodes that cannot reach each other.
    private var partition: ProblemAnswer? {
        let answered = Set(status.nodes.filter { $0.upSeconds != nil }.map(\.name))
        var cuts: [String] = []
        for node in liveNodes {
            let blind = answered.subtracting(node.seenBy).subtracting([node.name]).sorted()
            if !blind.isEmpty { cuts.append("\(joinedWithConjunction(blind, "and")) cannot reach \(node.name)") }
        }
        guard !cuts.isEmpty else { return nil }
        return problem(
            .partition, .warning, cuts.joined(separator: "; "),
            effect: "journals may change owner, and may commit with fewer copies",
            automaticAction: "stops delivering on a node that cannot renew its lease",
            remedy: [.step("check the network between these nodes", run: "baton doctor")], nodes: [])
    }

    private var clockSkew: ProblemAnswer? {
        func distance(_ seconds: Double) -> String {
            "\(Duration.seconds(abs(seconds).rounded()).shortDescription) \(seconds > 0 ? "ahead of" : "behind")"
        }
        // If a majority agrees on the time, report the nodes that deviate from it, so that every node reports the same.
        let corrected = liveNodes.filter { $0.clockCorrectionSeconds != nil }
        let own = corrected.first { $0.name == status.from }?.clockCorrectionSeconds ?? 0
        let off = liveNodes.filter { node in
            node.clockCorrectionSeconds == nil
                && node.clockOffsetSeconds.map { abs($0 - own) > ClusterProblems.clockTolerance } == true
        }
        // Ignore a lack of agreed time just after startup, which is normal, and without a majority, which is reported separately.
        let waiting = liveNodes.filter {
            $0.timeAgreed == false && status.ready && (!off.isEmpty || $0.upSeconds ?? 0 > 30)
        }
        var words =
            corrected.map {
                "\($0.name) is \(distance(-($0.clockCorrectionSeconds ?? 0))) the majority, whose time it uses"
            }
            + off.map { "\($0.name) is \(distance(($0.clockOffsetSeconds ?? 0) - own)) \(status.from)" }
        if !waiting.isEmpty { words.append("no majority of the clocks agrees") }
        guard !words.isEmpty else { return nil }
        let effect =
            !waiting.isEmpty
            ? "scheduled mail, the expiry of mail and deletion wait on \(waiting.map(\.name).joined(separator: ", ")); "
                + "credentials and rules expire by each node's own clock"
            : off.isEmpty
                ? "that node may reject valid TLS certificates, which it checks by its system clock"
                : "timestamps in mail, logs and traces are wrong, and retries may run early after a takeover"
        return problem(
            .clock, waiting.isEmpty ? .warning : .degraded, words.joined(separator: ", "), effect: effect,
            automaticAction: "does not use the wall clock for leases, so no mail is lost or sent twice",
            remedy: [.step("find the wrong clock, on each node", run: "timedatectl")],
            nodes: Set((corrected + off + waiting).map(\.name)).sorted())
    }

    // MARK: Copies

    private var missingCopies: ProblemAnswer? {
        let journals = status.journals.filter(\.hasLostCopy)
        guard !journals.isEmpty else { return nil }
        let lost = Set(journals.flatMap(\.copies).filter(\.lost).map(\.node)).sorted()
        let messages = journals.reduce(0) { $0 + $1.unfinished }
        let fewest = journals.map { journal in journal.copies.count { !$0.lost } }.min() ?? 0
        let left = journals.reduce(0) { $0 + $1.committed - min($1.committed, $1.joining?.acknowledged ?? 0) }
        let canHeal = status.copies.liveNodes >= status.copies.wanted
        let lostThem = "lost a copy with the former disk of \(joinedWithConjunction(lost, "and"))"
        return problem(
            .copyLacking, .warning,
            canHeal
                ? "healing: \(journals.count) of \(pluralized(status.journals.count, "journal")), \(ByteCount(bytes: left)) to go; "
                    + "they \(lostThem)" : "\(pluralized(journals.count, "journal")) \(lostThem)",
            effect:
                "\(pluralized(messages, "message")) in them \(messages == 1 ? "has" : "have") \(pluralized(fewest, "copy", "copies"))",
            automaticAction: canHeal
                ? "rebuilds the lost copies"
                : "rebuilds the lost copies once \(status.copies.wanted) nodes are available",
            remedy: [.step("before stopping another node", run: "baton wait --for can-lose-one")], nodes: lost)
    }

    private var singleCopyProblem: ProblemAnswer? {
        let journals = status.journals.filter { $0.copies.count == 1 && $0.unfinished > 0 }
        guard status.copies.wanted > 1, !journals.isEmpty else { return nil }
        let messages = journals.reduce(0) { $0 + $1.unfinished }
        return problem(
            .singleCopy, .warning,
            "\(pluralized(journals.count, "journal")) with a single copy",
            effect: "\(pluralized(messages, "message")) would be lost with that disk",
            automaticAction: "copies them to the other nodes",
            remedy: [.step("list them", run: "baton journals --lacking")],
            nodes: Set(journals.compactMap(\.owner)).sorted())
    }

    /// Reports that no node may fail although all are alive. If one is down, `node-down` is reported instead.
    private var noFaultTolerance: ProblemAnswer? {
        let copies = status.copies
        guard copies.nodes >= max(3, copies.wanted), copies.mayFail == 0, downNodes.isEmpty else { return nil }
        if let reason = copies.limitedBy {
            return problem(
                .noneMayFail, .degraded, "no node may fail, because \(reason)",
                effect: "mail can stop if one more node fails", automaticAction: "keeps using the remaining nodes",
                remedy: [.step("fix that first; before stopping a node", run: "baton wait --for can-lose-one")],
                nodes: [])
        }
        let isConfigured = copies.wanted < 3
        return problem(
            .noneMayFail, .degraded,
            isConfigured
                ? "cluster.replicas is \(copies.wanted), so no node may fail"
                : "only \(copies.fewest) of \(copies.wanted) copies of some journals are up to date",
            effect: "mail stops if a node with one of the remaining copies fails",
            automaticAction: isConfigured
                ? "keeps the configured number of copies" : "updates the other copies as soon as it can",
            remedy: isConfigured
                ? ["set cluster.replicas to 3 on every node"]
                : [
                    .step("find the copies that lag", run: "baton journals"),
                    .step("before stopping a node", run: "baton wait --for can-lose-one"),
                ],
            nodes: [])
    }

    /// A node that is down or drained has a problem of its own, which says enough.
    private var zoneAtRisk: ProblemAnswer? {
        guard let zones = status.zones, !zones.mayFail, downNodes.isEmpty, status.copies.nodes >= status.copies.wanted,
            zones.isByDesign
                || status.copies.mayFail > 0 && liveNodes.allSatisfy({ $0.state == "serving" })
                    && status.drainedNodes.isEmpty
        else { return nil }
        return problem(
            .zoneAtRisk, .warning, zones.summary,
            effect: "the loss of a zone can stop mail, and lose what only that zone has stored",
            automaticAction: zones.isByDesign ? "keeps accepting mail" : "moves copies to the other zones",
            remedy: zones.isByDesign
                ? ["use three zones, each with less than half of the nodes, and 3 or 5 replicas"]
                : [.step("before stopping a zone", run: "baton wait --for can-lose-zone")], nodes: [])
    }

    // MARK: Operator actions

    private func drainedNodeProblem(_ name: String) -> ProblemAnswer {
        let isAnotherServing = liveNodes.contains { $0.name != name && $0.state == "serving" }
        return problem(
            .nodeDrained, .warning, "\(name) was drained by an operator and is out of service",
            effect: isAnotherServing
                ? "the other nodes handle its mail; it still stores its copies"
                : "no other node is serving, so its mail waits",
            automaticAction: "keeps it drained, even after a restart",
            remedy: NodeRemovalGuard(status).isLeaving(name)
                ? [
                    .step("finish its removal", run: "baton node remove \(name)"),
                    .step("to keep it", run: "baton resume \(name)"),
                ]
                : [.step("when maintenance is finished", run: "baton resume \(name)")], nodes: [name])
    }

    private func disabledUpstreamProblem(_ name: String) -> ProblemAnswer {
        problem(
            .upstreamOff, .warning, "\(name) was disabled by an operator",
            effect: "its mail uses other upstreams, or waits",
            automaticAction: "keeps it disabled on all nodes, even after a restart",
            remedy: [.run("baton upstreams enable \(name)")],
            nodes: [], upstream: name)
    }

    /// A node of 0.4.0 is not refused, because its `Hello` is like that of 0.5.0.
    private var unsupportedRelease: ProblemAnswer? {
        let names = liveNodes.filter { $0.version.flatMap(Release.init)?.isTooOldAsPeer == true }.map(\.name)
        guard !names.isEmpty else { return nil }
        return problem(
            .versionSkew, .degraded,
            "the release on \(joinedWithConjunction(names, "and")) is before \(Release.oldestPeer), and too old for this cluster",
            effect: "a removed key or a new suppression may not apply there at once, and changes are slow",
            automaticAction: "keeps replicating the queue", remedy: ["upgrade or stop those nodes now"], nodes: names)
    }

    private var versionMismatch: ProblemAnswer? {
        let versions = Set(liveNodes.compactMap(\.version))
        guard versions.count > 1 else { return unfinalizedVersionProblem }
        let words = versions.sorted().map { version in
            "\(version) on \(joinedWithConjunction(liveNodes.filter { $0.version == version }.map(\.name), "and"))"
        }
        return problem(
            .versionSkew, .warning, "nodes run different versions: \(words.joined(separator: ", "))",
            effect: "data formats that the older nodes cannot read are not used",
            automaticAction: "uses the protocol version that all nodes support",
            remedy: ["finish the upgrade one node at a time; baton drain --check shows when the next can stop"],
            nodes: liveNodes.map(\.name))
    }

    private var unfinalizedVersionProblem: ProblemAnswer? {
        let version = status.version
        guard version.newest > version.active else { return nil }
        // A new cluster finalizes itself within seconds, unless cluster.peers lists a node that never appears.
        if version.automatic == true, liveNodes.contains(where: { $0.upSeconds ?? .infinity < 60 }) { return nil }
        let kept = version.keptBackBy
        return problem(
            .versionSkew, .warning,
            "version \(version.newest) is not in use yet: the nodes write version \(version.active)",
            effect: "features that need the new data formats are off; older builds can still start with this data",
            automaticAction: "writes nothing that older builds cannot read",
            remedy: kept.isEmpty
                ? [.step("once you no longer need to downgrade", run: "baton cluster finalize \(version.newest)")]
                : [
                    .step(
                        "upgrade \(joinedWithConjunction(kept, "and")), or remove nodes that no longer exist",
                        run: "baton node forget")
                ],
            nodes: liveNodes.map(\.name))
    }

    private var configurationMismatch: ProblemAnswer? {
        let known = liveNodes.filter { !$0.configuration.isEmpty }
        func difference(_ digest: (StatusAnswer.NodeAnswer) -> String?) -> String? {
            // Digests are comparable only between nodes that run the same version and use the same HMAC key.
            let comparable = Dictionary(grouping: known.filter { digest($0) != nil }) {
                [$0.version, digest($0)?.split(atLast: ":")?.before]
            }
            return comparable.values.compactMap { nodes in
                let groups = Dictionary(grouping: nodes, by: digest).values.map { $0.map(\.name) }
                let sorted = groups.sorted { ($1.count, $0[0]) < ($0.count, $1[0]) }
                return groups.count > 1
                    ? sorted.map { joinedWithConjunction($0, "and") }.joined(separator: " versus ") : nil
            }.min()
        }
        let sections = Set(known.flatMap { ($0.configurationSections ?? [:]).keys }).sorted()
        let differences = sections.compactMap { section in
            difference { $0.configurationSections?[section] }.map { "\(section) (\($0))" }
        }
        guard let text = differences.isEmpty ? difference(\.configuration) : differences.joined(separator: "; ")
        else { return nil }
        // Nodes of other releases may not count revisions.
        let newest = known.max { $0.configurationRevision ?? 0 < $1.configurationRevision ?? 0 }
        let behind = known.filter {
            $0.version == newest?.version && $0.configurationRevision != newest?.configurationRevision
        }
        let missed = behind.isEmpty ? "" : "; \(joinedWithConjunction(behind.map(\.name), "and")) missed a change"
        let source = behind.isEmpty ? nil : newest?.name
        return problem(
            .configurationSkew, .warning, "the configuration differs between nodes: \(text)\(missed)",
            effect: "who has access, and what happens to a message, depends on the node",
            automaticAction: "uses each node's own configuration file",
            remedy: [
                .step("on \(source ?? "a node with the right settings"), run", run: "baton config apply FILE"),
                "restart any node that shows restart-needed",
            ],
            nodes: known.map(\.name))
    }

    // MARK: Words

    private func pluralized(_ number: Int, _ one: String, _ many: String? = nil) -> String {
        "\(number) \(number == 1 ? one : many ?? one + "s")"
    }

    /// `a, b and c`.
    private func joinedWithConjunction(_ names: [String], _ last: String) -> String {
        names.isEmpty ? "the others" : names.joinedAsList(last)
    }
}
