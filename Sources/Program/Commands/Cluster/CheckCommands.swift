internal import AdminTypes
internal import ClusterStatus
internal import Configuration
internal import EventLoop
internal import Glibc
internal import NodeServices
internal import Primitives

let checkCommands = [
    CommandSpec(
        ["check"], "runs health checks for a monitoring system", arguments: "[CHECK…]",
        options: [
            OptionSpec("format", "text", "output format: text, nagios, json or prometheus"),
            OptionSpec("warning", "5m", "the queue-age check warns if a message has been due for longer than this"),
            OptionSpec("critical", "30m", "the queue-age check is critical if a message has been due for longer"),
        ] + AdminClient.options,
        examples: ["baton check", "baton check quorum copies --format nagios"], run: check),
    CommandSpec(
        ["wait"], "waits until the cluster reaches a given state",
        options: [
            OptionSpec("for", "ready", "the state to wait for: ready, can-lose-one, can-lose-zone or empty"),
            OptionSpec("timeout", "60s", "the maximum time to wait"),
        ] + AdminClient.options,
        examples: ["baton wait --for can-lose-one --timeout 5m", "baton wait --for empty"], run: wait),
    CommandSpec(
        ["doctor"], "checks disks, clocks, peers, limits, upstreams and domains",
        options: AdminClient.options, examples: ["baton doctor"], run: doctor),
]

private func check(_ arguments: Arguments) async throws -> Int32 {
    let format = arguments.has("json") ? "json" : arguments.text("format") ?? "text"
    guard ["text", "nagios", "json", "prometheus"].contains(format) else {
        throw UsageError("--format: expected text, nagios, json or prometheus, got \(format)")
    }
    let names = arguments.positionals.isEmpty ? MonitoringChecks.names : arguments.positionals
    for name in names where !MonitoringChecks.names.contains(name) {
        let hint = closestMatch(name, of: MonitoringChecks.names).map { "; did you mean \($0)?" } ?? ""
        throw UsageError(
            "unknown check \(name)\(hint); the checks are: \(MonitoringChecks.names.joined(separator: ", "))")
    }
    var limits = MonitoringChecks.Thresholds()
    if let warning = try arguments.duration("warning") { limits.queueAgeWarningSeconds = warning.inSeconds }
    if let critical = try arguments.duration("critical") { limits.queueAgeCriticalSeconds = critical.inSeconds }
    let status: StatusAnswer
    do {
        status = try AdminClient(arguments).call(Endpoints.status)
    } catch let failure as CommandFailure where format == "nagios" && failure.exitStatus == 3 {
        Output.writeLine("BATON CRITICAL - \(failure.text)")
        return 2
    }
    let checks = MonitoringChecks(status: status, limits: limits)
    let results = names.map(checks.result)
    let worst = results.map(\.state).max() ?? .ok
    switch format {
    case "nagios": Output.write(CheckText.nagios(results))
    case "prometheus": Output.write(CheckText.prometheus(results))
    case "json": Output.write(try JSONText.bytes(CheckAnswer(state: worst, checks: results)))
    default: Output.write(CheckText.text(results))
    }
    return format == "nagios" ? Int32(worst.rank) : worst == .critical ? 1 : 0
}

private struct CheckAnswer: Codable {
    var state: CheckResult.State
    var checks: [CheckResult]
}

private struct WaitAnswer: Codable {
    var reached: Bool
    var text: String
    var waitedSeconds: Double
}

enum WaitGoal: String, CaseIterable {
    case ready
    case canLoseOne = "can-lose-one"
    case canLoseZone = "can-lose-zone"
    case empty

    /// Describes why the goal is not reached yet; nil once it is.
    func unmetReason(_ status: StatusAnswer) -> String? {
        if self != .empty, status.ready, status.version.automatic == true {
            return
                "the new cluster is not finalized yet; it finalizes itself once all nodes of cluster.peers have started"
        }
        switch self {
        case .ready:
            guard status.ready else { return "the cluster does not accept mail: \(status.summary)" }
            return status.isMostlyUnknown ? "\(formatList(status.silentLiveNodes)) did not respond" : nil
        case .canLoseOne:
            let copies = status.copies
            let absent = status.nodes.filter { !$0.alive || $0.state == "no answer" }.map(\.name)
            if !absent.isEmpty { return "\(formatList(absent)) \(absent.count == 1 ? "is" : "are") not responding" }
            let behind = status.nodes.filter { $0.storeCurrent == false }.map(\.name)
            if !behind.isEmpty { return "the store is still being copied to \(formatList(behind))" }
            if copies.mayFail > 0, status.ready {
                // Even a journal without queued mail needs a majority, to retire and to drop the mail that it has finished.
                let exposed = status.journals.count {
                    $0.hasLostCopy && $0.copies.count { !$0.lost } == $0.copies.count / 2 + 1
                }
                if exposed > 0 { return "a lost copy of \(countWithNoun(exposed, "journal")) is not replaced yet" }
                let pending = status.nodes.compactMap(StatusText.historyCopyProgress)
                return pending.isEmpty ? nil : pending.joined(separator: "; ")
            }
            if let reason = copies.limitedBy, copies.mayFail == 0 { return "no node may fail, because \(reason)" }
            return
                "every message is on at least \(copies.fewest) of \(countWithNoun(copies.wanted, "disk")), and \(countWithNoun(copies.mayFail, "node")) may fail"
        case .canLoseZone:
            guard let zones = status.zones else { return "the nodes are not in several zones; set node.zone on each" }
            return zones.mayFail ? WaitGoal.canLoseOne.unmetReason(status) : zones.summary
        case .empty:
            if status.queue.messages > 0 { return "\(countWithNoun(status.queue.messages, "message")) queued" }
            // Other nodes have copies of an unreachable node's journals, and report their unfinished messages until one
            // of them takes over.
            let left = status.journals.filter { journal in
                journal.state != "blind" && journal.owner.map { status.silent.contains($0) } ?? true
            }.reduce(0) { $0 + $1.unfinished }
            if left > 0 { return "\(countWithNoun(left, "message")) in journals whose owner does not respond" }
            // Each message is on a majority of its journal's copies, so the counts above can miss one only if more than `most`
            // nodes are unreachable.
            let most = status.copies.wanted - status.copies.quorum
            return status.silent.count <= most ? nil : "\(formatList(status.silent)) did not respond"
        }
    }

    /// Describes the copies that the goal needs, but that still lack what was committed at an earlier status; nil if there are
    /// none. In a single status, a copy that has just stalled looks like one that keeps up under load.
    func lagReason(_ status: StatusAnswer, since earlier: StatusAnswer) -> String? {
        guard self == .canLoseOne || self == .canLoseZone else { return nil }
        let committed = Dictionary(earlier.journals.map { ($0.id, $0.committed) }, uniquingKeysWith: max)
        var nodes: Set<String> = []
        for journal in status.journals where journal.holdsMail || journal.state == "open" {
            let copies = journal.copies.filter { !$0.lost }
            let lagging = copies.filter { $0.acknowledged ?? .max < committed[journal.id] ?? 0 }
            let hasSpareCopy = copies.count - lagging.count > journal.copies.count / 2 + 1
            if self == .canLoseZone || !hasSpareCopy { nodes.formUnion(lagging.map(\.node)) }
        }
        return nodes.isEmpty ? nil : "recent mail is not yet stored on \(formatList(nodes.sorted()))"
    }
}

private func wait(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let name = arguments.text("for") ?? "ready"
    guard let goal = WaitGoal(rawValue: name) else {
        let names = WaitGoal.allCases.map(\.rawValue).joined(separator: ", ")
        throw UsageError("--for: expected one of \(names), got \(name)")
    }
    let client = try AdminClient(arguments)
    let began = Clock.instant()
    let end = began + (try arguments.duration("timeout") ?? .seconds(60))
    var last = ""
    var firstMet: StatusAnswer?
    while true {
        var text = ""
        var isSilent = false
        let asked = Clock.instant()
        do {
            let status = try client.call(Endpoints.status)
            let unmet = goal.unmetReason(status)
            if unmet == nil { firstMet = firstMet ?? status }
            guard let missing = unmet ?? goal.lagReason(status, since: firstMet ?? status) else {
                return try printWaitResult(arguments, reached: true, "\(name): \(status.summary)", since: began)
            }
            text = missing
        } catch let failure as CommandFailure where failure.exitStatus == 3 {
            text = failure.text
            isSilent = true
        }
        guard Clock.instant() < end else {
            let code = try printWaitResult(
                arguments, reached: false, "timed out waiting for \(name): \(text)", since: began)
            return isSilent ? 3 : code
        }
        if text != last, isatty(STDERR_FILENO) == 1 { Output.writeError("waiting: \(text)") }
        last = text
        // Poll less often if responses are slow: with thousands of journals, a status is expensive for the nodes.
        usleep(UInt32(clamping: min(max(200, (Clock.instant() - asked).milliseconds), 2000) * 1000))
    }
}

private func printWaitResult(_ arguments: Arguments, reached: Bool, _ text: String, since: Instant) throws -> Int32 {
    let waited = (Clock.instant() - since).inSeconds
    try arguments.printResult(WaitAnswer(reached: reached, text: text, waitedSeconds: waited)) {
        Output.writeLine(text)
    }
    return reached ? 0 : 1
}

private func doctor(_ arguments: Arguments) async throws -> Int32 {
    _ = try arguments.positionals(0...0, "no arguments")
    let answer = try AdminClient(arguments).callAndPrint(Endpoints.examination, arguments) {
        Output.write(DoctorText.text($0))
    }
    return answer.lines.contains { $0.result == .fail } ? 1 : 0
}

enum DoctorText {
    static func text(_ answer: ExaminationAnswer) -> String {
        Finding.text(answer.lines.map { Finding(result: $0.result, labelCells: [$0.node, $0.check], text: $0.text) })
    }
}
