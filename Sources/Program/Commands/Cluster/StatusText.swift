internal import ClusterStatus
internal import Node
internal import Primitives

/// The text output of `baton status` (`commands.md`, 'baton status'). It is short when healthy, and gives a remedy for
/// each problem.
struct StatusText {
    let status: StatusAnswer
    let usesColour: Bool

    init(_ status: StatusAnswer, usesColour: Bool = Output.hasColour) {
        self.status = status
        self.usesColour = usesColour
    }

    var text: String {
        let blocks = [
            [verdictLine], nodeLines + zoneLines,
            queueSectionLines + [recentActivityLine] + missingNodeStatisticsLines + mailFlowLines,
            takeoverLines, historyCopyProgress, upstreamLines, untestedUpstreamLines, banLines, problemLines,
        ]
        return blocks.filter { !$0.isEmpty }.map { $0.joined(separator: "\n") }.joined(separator: "\n\n") + "\n"
    }

    /// The first line. The time is right-aligned, so that it stays in place when `--watch` redraws.
    private var verdictLine: String {
        let right = "\(status.time.dropFirst(11).prefix(8))Z from \(status.from)"
        let left = headline
        let room = TextTable.textWrapWidth - left.count - right.count
        let padding = room >= 2 ? String(repeating: " ", count: room) : "\n"
        let tone: Output.Tone =
            switch status.verdict {
            case .healthy: status.warnings > 0 ? .warning : .good
            case .degraded: .bad
            case .starting, .draining: .warning
            }
        return Output.coloured(left, tone, colour: usesColour) + padding + right
    }

    private var isStandalone: Bool { status.nodes.count == 1 && status.copies.wanted == 1 }

    private var headline: String { isStandalone ? status.briefSummary : status.summary }

    private var nodeLines: [String] { highlightingFirstLine(NodesText.statusTable(status.nodes)) }

    private var zoneLines: [String] {
        status.zones.map { wordWrapped(printable("ZONES  \($0.summary)"), TextTable.textWrapWidth) } ?? []
    }

    /// A line for each node that is copying history. Omits nodes that are only comparing their history with their peers', which
    /// happens briefly after every change of the cluster.
    private var historyCopyProgress: [String] {
        status.nodes.filter { $0.history?.state == .copying }.compactMap(StatusText.historyCopyProgress)
            .flatMap { wordWrapped(printable("HISTORY  \($0)"), TextTable.textWrapWidth) }
    }

    /// Describes the node's progress in copying history; nil if the node has all the history that it should have.
    static func historyCopyProgress(_ node: StatusAnswer.NodeAnswer) -> String? {
        guard let progress = node.history, progress.state != .complete else { return nil }
        let doing =
            progress.state == .comparing
            ? "comparing its history with the other nodes"
            : "copying history: \(countWithNoun(progress.daysLeft, "day")) to go, \(groupedDigits(progress.copiedRows)) entries so far"
        return "\(node.name) is \(doing)" + (progress.error.map { " (\($0))" } ?? "")
    }

    private var banLines: [String] {
        let count = status.bans
        guard count > 0 else { return [] }
        return ["BANS  logins are refused from \(countWithNoun(count, "address", "addresses")): baton bans"]
    }

    private var unconfirmedMailLines: [String] {
        guard let count = status.queue.kept else { return [] }
        let size = ByteCount(bytes: status.queue.keptBytes ?? 0)
        return ["       also keeps \(countWithNoun(count, "delivered message")) (\(size)) until delivery is confirmed"]
    }

    private var queueSectionLines: [String] { queuedMailLines + unconfirmedMailLines }

    private var queuedMailLines: [String] {
        let queue = status.queue
        guard queue.messages > 0 else { return ["QUEUE  empty"] }
        var parts = [
            "\(groupedDigits(queue.due)) due", "\(groupedDigits(queue.sending)) sending",
            "\(groupedDigits(queue.retrying)) deferred",
        ]
        if queue.waitingForUpstream > 0 {
            parts.append("\(groupedDigits(queue.waitingForUpstream)) waiting for upstream")
        }
        if queue.held > 0 { parts.append("\(groupedDigits(queue.held)) held") }
        if queue.cancelled > 0 { parts.append("\(groupedDigits(queue.cancelled)) cancelled") }
        if queue.scheduled > 0 { parts.append("\(groupedDigits(queue.scheduled)) scheduled") }
        if queue.uncertain > 0 { parts.append("\(groupedDigits(queue.uncertain)) uncertain") }
        let lead = "QUEUE  \(countWithNoun(queue.messages, "message")), \(ByteCount(bytes: queue.bytes)): "
        var lines = joinedAndWrapped(parts, lead: lead, indent: "       ")
        var ages: [String] = []
        if let due = queue.oldestDueSeconds { ages.append("oldest due \(formatSeconds(due))") }
        if let oldest = queue.oldest {
            var why = "\(oldest.id), \(countWithNoun(oldest.tries, "try", "tries")), \(oldest.to)"
            if !oldest.lastReply.isEmpty { why += ": \(oldest.lastReply)" }
            let head = (ages + ["oldest \(formatSeconds(oldest.ageSeconds)) ("]).joined(separator: " · ")
            lines += wordWrapped(head + why + ")", TextTable.textWrapWidth - 7).map { "       " + $0 }
        } else if !ages.isEmpty {
            lines.append("       " + ages.joined(separator: " · "))
        }
        return lines
    }

    private var recentActivityLine: String {
        let recent = status.recent5m
        return "5 MIN  accepted \(groupedDigits(recent.accepted)) · delivered \(groupedDigits(recent.delivered)) · "
            + "deferred \(groupedDigits(recent.deferred)) · bounced \(groupedDigits(recent.bounced)) · uncertain \(groupedDigits(recent.uncertain))"
    }

    /// Each node counts its own recent mail, so the sums fall when one dies. That must not look like lost mail.
    private var missingNodeStatisticsLines: [String] {
        let names = status.nodes.filter { !$0.alive || status.silent.contains($0.name) }.map(\.name)
        return names.isEmpty ? [] : ["       without the counts of \(printable(names.joined(separator: ", ")))"]
    }

    /// The two shares behind the headline, if either is below 100 %.
    private var mailFlowLines: [String] {
        guard let outcome = status.outcome, min(outcome.acceptedShare, outcome.inTimeShare) < 1 else { return [] }
        return [
            "1 MIN  \(percentage(outcome.acceptedShare)) of submissions accepted · "
                + "\(percentage(outcome.inTimeShare)) of due mail left in time"
        ]
    }

    private var untestedUpstreamLines: [String] {
        let parts = status.upstreams.filter { $0.state != .disabled && !$0.untested.isEmpty }.map {
            "\($0.name): \(formatList($0.untested))"
        }
        return parts.isEmpty ? [] : joinedAndWrapped(parts, lead: "UNTESTED  ", indent: "          ")
    }

    /// The takeovers of the last 15 minutes, with a paragraph for each former owner.
    private var takeoverLines: [String] {
        let now = WallTime(rfc3339: status.time)
        let recent = status.takeovers.filter { takeover in
            guard let now, let time = WallTime(rfc3339: takeover.time) else { return true }
            return now - time < .minutes(15)
        }
        var order: [String] = []
        for takeover in recent where !order.contains(takeover.from) { order.append(takeover.from) }
        return order.flatMap { from in TakeoverText.lines(from, recent.filter { $0.from == from }, status) }
    }

    /// The table of upstreams. It shrinks to one line if they are all healthy and there are takeovers, which need the
    /// reader's attention.
    private var upstreamLines: [String] {
        let areHealthy = status.upstreams.allSatisfy { $0.state == .up || $0.state == .disabled }
        guard areHealthy, !takeoverLines.isEmpty else {
            return highlightingFirstLine(UpstreamText.table(status.upstreams, isBrief: isStandalone))
        }
        let parts = status.upstreams.map { upstream in
            "\(upstream.name) \(upstream.stateWord)\(upstream.share.map { " \(percentage($0))" } ?? "")"
        }
        return joinedAndWrapped(parts, lead: "UPSTREAM  ", indent: "          ")
    }

    private var problemLines: [String] {
        guard !status.problems.isEmpty else { return ["PROBLEMS  none"] }
        var lines = [Output.coloured("PROBLEMS  \(status.problems.count)", .heading, colour: usesColour)]
        for problem in status.problems {
            let tone: Output.Tone = problem.severity == "degraded" ? .bad : .warning
            let head = Output.coloured(problem.name, tone, colour: usesColour)
            let summary = wordWrapped(problem.summary, TextTable.textWrapWidth - problem.name.count - 3)
            lines.append(" \(head)  \(summary.first ?? "")")
            lines += summary.dropFirst().map { "   \($0)" }
            var parts = [("it says", problem.says ?? ""), ("effect ", problem.effect)]
            parts += (problem.consequences ?? []).map { ("       ", $0) }
            parts += [("baton  ", problem.automaticAction), ("you    ", problem.remedy)]
            for (label, text) in parts where !text.isEmpty {
                for (index, part) in wordWrapped(text, TextTable.textWrapWidth - 12).enumerated() {
                    lines.append("   \(index == 0 ? label : "       ")  \(printable(part))")
                }
            }
        }
        return lines
    }

    private func highlightingFirstLine(_ lines: [String]) -> [String] {
        guard let first = lines.first else { return [] }
        return [Output.coloured(first, .heading, colour: usesColour)] + lines.dropFirst()
    }
}
