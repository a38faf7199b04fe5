internal import AdminTypes

enum RoutingText {
    static func explanation(_ answer: RouteExplanationAnswer) -> String {
        let route = answer.route == "none" ? "no route matches, so any upstream may be used" : answer.route
        let next = answer.next.map { "next: \($0)" } ?? "no upstream can accept it now"
        var table = TextTable([
            ("UPSTREAM", .left), ("TIER", .right), ("WEIGHT", .right), ("HEALTH", .right), ("REPUTATION", .right),
            ("HEADROOM", .right), ("COST", .right), ("RESULT", .right), ("SHARE", .right), ("NOW", .left),
        ])
        for upstream in answer.upstreams {
            let probe = upstream.nextProbeSeconds.map { ", next probe in \(formatSeconds($0))" } ?? ""
            let now = upstream.obstacle.map { $0 + probe } ?? (upstream.name == answer.next ? "next" : "")
            table.add([
                upstream.name, "\(upstream.tier + 1)", roundedNumber(upstream.configured),
                roundedNumber(upstream.health),
                roundedNumber(upstream.reputation), roundedNumber(upstream.headroom), roundedNumber(upstream.cost),
                roundedNumber(upstream.weight),
                upstream.obstacle == nil ? percentage(upstream.share) : "-", now,
            ])
        }
        let head = "\(printable(answer.to)) · \(route) · provider \(printable(answer.provider)) · \(next)"
        var hosts = (answer.mailHosts ?? []).map { "  " + printable($0) }
        if !hosts.isEmpty { hosts = ["", "MX hosts, in the order in which they are tried:"] + hosts }
        for upstream in answer.upstreams {
            guard let limits = upstream.siteLimits else { continue }
            hosts += [
                "", "Limits of \(upstream.name) at these hosts:",
                "  \(limits.connections) connections (\(limits.connectionsFrom))",
                "  \(limits.messages) messages per connection (\(limits.messagesFrom))",
            ]
        }
        var remarks =
            answer.opensAt.map { ["outside the route's delivery window: the message waits until \($0)"] } ?? []
        if let rewrite = answer.rewrite {
            remarks += wordWrapped("rewritten    \(printable(rewrite))", TextTable.textWrapWidth)
        }
        return ([head] + remarks + [""] + table.lines + hosts).joined(separator: "\n") + "\n"
    }

    /// The lines about reputation and limits in `upstreams show`.
    static func reputationLines(_ answer: TrustAnswer) -> [String] {
        var lines: [String] = []
        for provider in answer.providers {
            var state = provider.state
            if let percent = provider.returningPercent { state += " at \(percent) %" }
            if let since = provider.sinceSeconds, provider.state != "open" { state += " for \(formatSeconds(since))" }
            if let probe = provider.nextProbeSeconds { state += ", next probe in \(formatSeconds(probe))" }
            let counts =
                "\(roundedNumber(provider.good.rounded())) good, \(roundedNumber(provider.refused.rounded())) refused recently"
            lines.append(
                "at \(printable(provider.name))  trust \(provider.trust), \(state) · \(counts)")
            if provider.resultsInBlock > 0 {
                let feedbackNote =
                    provider.refusedInBlockByFeedback > 0
                    ? " (\(groupedDigits(provider.refusedInBlockByFeedback)) reported by feedback)" : ""
                lines.append(
                    "             \(groupedDigits(provider.refusedInBlock)) of \(groupedDigits(provider.resultsInBlock)) results refused\(feedbackNote)"
                )
            }
            if !provider.lastReply.isEmpty {
                lines += wordWrapped("  last reply \(printable(provider.lastReply))", TextTable.textWrapWidth)
            }
        }
        for limit in answer.limits {
            lines.append("limit        \(limit.name): \(roundedNumber(limit.used)) of \(roundedNumber(limit.limit))")
        }
        if answer.spentThisMonth > 0 {
            lines.append(
                "spent        \(roundedNumber(answer.spentToday)) today, \(roundedNumber(answer.spentThisMonth)) this month"
            )
        }
        return lines
    }

    /// Three significant digits at most: `70`, `0.35`, `24.5`, `1.2e-09`.
    static func roundedNumber(_ value: Double) -> String {
        if value == value.rounded(), abs(value) < 1e15 { return groupedDigits(Int(value)) }
        let size = abs(value)
        if size >= 100 { return groupedDigits(clampedInteger(value)) }
        if size < 0.001 { return size < 1e-6 ? "0" : "<0.001" }
        let scale: Double = size >= 10 ? 10 : size >= 1 ? 100 : 1000
        let text = "\((value * scale).rounded() / scale)"
        return text.hasSuffix(".0") ? String(text.dropLast(2)) : text
    }
}
