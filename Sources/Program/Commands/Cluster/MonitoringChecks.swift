internal import ClusterStatus
internal import FoundationEssentials
internal import Node
internal import Primitives

/// The result of one monitoring check.
struct CheckResult: Codable, Hashable, Sendable {
    enum State: String, Codable, Comparable, Sendable {
        case ok, warning, critical

        var rank: Int { self == .ok ? 0 : self == .warning ? 1 : 2 }
        static func < (a: State, b: State) -> Bool { a.rank < b.rank }
    }

    var name: String
    var state: State
    var text: String
    /// The measured number, for graphs.
    var value: Double?
}

/// Evaluates the checks of `baton check` on a status response.
struct MonitoringChecks {
    struct Thresholds: Sendable {
        var queueAgeWarningSeconds = 300.0
        var queueAgeCriticalSeconds = 1800.0
    }

    static let names = [
        "process", "ready", "quorum", "copies", "queue-age", "upstreams", "disk", "clock", "certificates", "problems",
        "delivery",
    ]

    let status: StatusAnswer
    let limits: Thresholds

    func result(_ name: String) -> CheckResult {
        let (state, text, value): (CheckResult.State, String, Double?) =
            switch name {
            case "process": processFinding
            case "ready": readinessFinding
            case "quorum": quorumFinding
            case "copies": copiesFinding
            case "queue-age": queueAgeFinding
            case "upstreams": upstreamsFinding
            case "disk": diskFinding
            case "clock": clockFinding
            case "problems": problemsFinding
            case "delivery": deliveryFinding
            default: certificatesFinding
            }
        // The other nodes may be serving.
        if state == .critical, status.isFindingPeers {
            return CheckResult(name: name, state: .warning, text: status.summary, value: nil)
        }
        return CheckResult(name: name, state: state, text: text, value: value)
    }

    private typealias Finding = (CheckResult.State, String, Double?)

    /// For figures that omit the mail of silent nodes.
    private var silentNodesSuffix: String {
        status.silentLiveNodes.isEmpty ? "" : "; no response from \(formatList(status.silentLiveNodes))"
    }

    /// Keeps `baton check` from passing while `baton status` shows a problem. Lost redundancy is only a warning, as in the
    /// `quorumFinding` check, because mail still flows.
    private var problemsFinding: Finding {
        guard !status.problems.isEmpty else { return (.ok, "none", 0) }
        let isCritical = status.problems.contains {
            $0.isDegraded && !$0.traits.flags.contains(.onlyRedundancy)
        }
        let names = Set(status.allProblems.map(\.name)).sorted()
        return (
            isCritical ? .critical : .warning, "\(formatList(names)); see baton status", Double(status.problems.count)
        )
    }

    private var deliveryFinding: Finding {
        let flow = status.flow.all
        guard let outcome = status.outcome else {
            return (.warning, "the node did not say whether mail is delivered", nil)
        }
        let share = outcome.inTimeShare
        let words =
            flow.dueMessageCount == 0
            ? "no mail is overdue"
            : "\(groupedDigits(flow.inTime)) of \(countWithNoun(flow.dueMessageCount, "message")) left in time"
        // The failures may be older than the counts.
        let problem = status.allProblems.first { $0.kind == .deliveryStalled || $0.kind == .deliveryLate }
        let details =
            problem.flatMap { flow.overdueOrRejectedCount == 0 ? "\($0.summary); \($0.effect)" : nil } ?? words
        let reply = (flow.reasons.commonest?.text ?? problem?.says).map { ": \($0)" } ?? ""
        let isUnknown = status.isMostlyUnknown || status.isDeliveryUnknown
        return switch outcome.delivery {
        case .normal: (isUnknown ? .warning : .ok, words + silentNodesSuffix, share)
        case .impaired: (.warning, "mail is late or fails; \(details)\(reply)", share)
        case .stopped: (.critical, "not delivering; \(details)\(reply)", share)
        }
    }

    private var processFinding: Finding {
        let own = status.nodes.first { $0.name == status.from }
        let gone = status.nodes.filter { !$0.alive || $0.state == "no answer" }
        let up = "\(status.from) runs version \(own?.version ?? "?"), up for \(formatSeconds(own?.upSeconds))"
        let count = Double(status.nodes.count - gone.count)
        guard gone.isEmpty else {
            return (.warning, "\(up); \(formatList(gone.map { "\($0.name) \(NodesText.state($0))" }))", count)
        }
        return (.ok, status.nodes.count == 1 ? up : "\(up); all \(status.nodes.count) nodes respond", count)
    }

    private var readinessFinding: Finding {
        let serving = status.nodes.filter { $0.state == "serving" }
        let words = "\(serving.count) of \(status.nodes.count) nodes are serving"
        guard status.ready else { return (.critical, "no mail is accepted; \(words)", 0) }
        guard !status.isMostlyUnknown else {
            return (.warning, "no majority responds, so mail may not be accepted; \(words)", 1)
        }
        return (serving.count == status.nodes.count ? .ok : .warning, "mail is accepted; \(words)", 1)
    }

    private var quorumFinding: Finding {
        let copies = status.copies
        let words =
            "\(copies.liveNodes) of \(max(copies.nodes, copies.wanted)) nodes alive, \(copies.needed) needed, "
            + "\(copies.mayFail) may fail"
        guard copies.majority else { return (.critical, words, 0) }
        return (copies.mayFail == 0 && copies.wanted > 1 ? .warning : .ok, words, Double(copies.mayFail))
    }

    private var copiesFinding: Finding {
        let copies = status.copies
        var words = "every message on \(copies.fewest) of \(copies.wanted) disks"
        if copies.lackingJournals > 0 { words += "; \(countWithNoun(copies.lackingJournals, "journal")) lost a copy" }
        if copies.fewest < copies.quorum { return (.critical, words, Double(copies.fewest)) }
        return (copies.fewest < copies.wanted ? .warning : .ok, words, Double(copies.fewest))
    }

    private var queueAgeFinding: Finding {
        let age = status.queue.oldestDueSeconds ?? 0
        let words = "\(countWithNoun(status.queue.messages, "message")), oldest due for \(formatSeconds(age))"
        return (
            age > limits.queueAgeCriticalSeconds ? .critical : age > limits.queueAgeWarningSeconds ? .warning : .ok,
            words + silentNodesSuffix, age
        )
    }

    private var upstreamsFinding: Finding {
        let up = status.upstreams.filter { [.up, .ramping].contains($0.state) }
        let others = status.upstreams.filter { ![.up, .ramping].contains($0.state) }
        var words = "\(up.count) of \(status.upstreams.count) up"
        if !others.isEmpty { words += "; \(formatList(others.map { "\($0.name) \($0.state)" }))" }
        let untested = up.filter { $0.stateWord == "untested" }.map(\.name)
        if !untested.isEmpty { words += "; \(formatList(untested)) untested" }
        let isPartly = others.contains { $0.state == .partial }
        let state: CheckResult.State = up.isEmpty && !isPartly ? .critical : others.isEmpty ? .ok : .warning
        return (state, words, Double(up.count))
    }

    private var diskFinding: Finding {
        let known = status.nodes.compactMap { node in NodesText.freeDiskFraction(node).map { (node: node, free: $0) } }
        let fullest = known.min { $0.free < $1.free }
        guard let fullest else { return (.warning, "no node reports its disk space", nil) }
        let low = status.problems.filter { ["disk-low", "disk-broken", "disk-stalled"].contains($0.name) }.flatMap(
            \.nodes)
        let slow = status.problems.filter { $0.name == "disk-slow" }.flatMap(\.nodes)
        let words = "the fullest disk, on \(fullest.node.name), has \(percentage(fullest.free)) free"
        guard low.isEmpty else { return (.critical, "mail is refused on \(formatList(low)); \(words)", fullest.free) }
        guard slow.isEmpty else { return (.warning, "the disk is slow on \(formatList(slow)); \(words)", fullest.free) }
        return (fullest.free < 0.15 ? .warning : .ok, words, fullest.free)
    }

    private var clockFinding: Finding {
        let offsets = status.nodes.compactMap { node in node.clockOffsetSeconds.map { (node: node.name, by: $0) } }
        guard let worst = offsets.max(by: { abs($0.by) < abs($1.by) }) else {
            return (.ok, "no other clock to compare", 0)
        }
        let words =
            "\(worst.node) is \(formatSeconds(abs(worst.by))) \(worst.by < 0 ? "behind" : "ahead of") \(status.from)"
        return (abs(worst.by) > 5 ? .critical : abs(worst.by) > 1 ? .warning : .ok, words, worst.by)
    }

    private var certificatesFinding: Finding {
        guard let now = WallTime(rfc3339: status.time) else {
            return (.warning, "the node's response has no valid time", nil)
        }
        let ends = status.nodes.compactMap { node in
            node.certificateExpiry.flatMap { WallTime(rfc3339: $0) }.map {
                (node: node.name, left: ($0 - now).inSeconds, urgency: node.certificateUrgency)
            }
        }
        guard let first = ends.min(by: { $0.left < $1.left }) else { return (.ok, "no certificate is configured", nil) }
        guard first.left > 0 else { return (.critical, "a certificate on \(first.node) has expired", first.left) }
        let words = "the next certificate expires in \(formatSeconds(first.left)), on \(first.node)"
        let all = ends.map(\.urgency)
        return (all.contains("critical") ? .critical : all.contains("warning") ? .warning : .ok, words, first.left)
    }
}

/// The four formats of `baton check`.
enum CheckText {
    static func text(_ results: [CheckResult]) -> String {
        let width = results.map(\.name.count).max() ?? 0
        return results.map { result in
            let state = result.state.rawValue.uppercased()
            let tone: Output.Tone = result.state == .ok ? .good : result.state == .warning ? .warning : .bad
            let gap = String(repeating: " ", count: 8 - state.count + 2)
            let name = result.name + String(repeating: " ", count: width - result.name.count + 2)
            let lines = wordWrapped(result.text, TextTable.textWrapWidth - 10 - width - 2)
            let indent = "\n" + String(repeating: " ", count: 10 + width + 2)
            return Output.coloured(state, tone) + gap + name + lines.joined(separator: indent) + "\n"
        }.joined()
    }

    /// One line with the worst results first, followed by performance data (Monitoring Plugins guidelines, 'Plugin
    /// Output').
    static func nagios(_ results: [CheckResult]) -> String {
        let worst = results.map(\.state).max() ?? .ok
        let bad = results.filter { $0.state != .ok }.sorted { $0.state > $1.state }
        let words = bad.isEmpty ? "all is well" : bad.map { "\($0.name): \($0.text)" }.joined(separator: "; ")
        let figures = results.compactMap { result in
            result.value.map { "\(result.name.replacing("-", with: "_"))=\(formatNumber($0))" }
        }
        // The text must not contain `|`, which starts the performance data.
        let line = printable(words.replacing(bytes: "|", with: "/"))
        return "BATON \(worst.rawValue.uppercased()) - \(line) | \(figures.joined(separator: " "))\n"
    }

    static func prometheus(_ results: [CheckResult]) -> String {
        let name = "baton_check_state"
        let samples = results.map { "\(name){check=\"\($0.name)\"} \($0.state.rank)\n" }.joined()
        return "# HELP \(name) 0 fine, 1 warning, 2 critical.\n# TYPE \(name) gauge\n" + samples
    }

    private static func formatNumber(_ value: Double) -> String {
        value == value.rounded() && abs(value) < 1e15 ? String(Int64(value)) : String((value * 1000).rounded() / 1000)
    }
}
