internal import Primitives
internal import Routing
internal import SMTP

/// What is wrong with upstreams, for `status`.
extension Node {
    func upstreamProblems(_ lane: Int, at now: Now) -> [Problem] {
        guard !router.health[lane].isOff else { return [] }
        return [
            circuitProblem(lane, at: now), stormProblem(lane, at: now), budgetProblem(lane),
            certificateProblem(lane, at: now),
        ].compactMap { $0 }
    }

    private func certificateProblem(_ lane: Int, at now: Now) -> Problem? {
        let health = router.health[lane]
        guard health.isCertificateNearExpiry(at: now.wall), let expiry = health.certificateExpiry else { return nil }
        let upstream = outbound.lanes[lane].upstream
        let left = expiry - now.wall
        return Problem(
            .upstreamCertificate, severity: .warning, subject: upstream.name,
            summary: "the certificate of \(upstream.name) "
                + (left > .zero ? "ends in \(left.short)" : "ended \((.zero - left).short) ago"),
            effect: upstream.tls == .verify
                ? "once it has ended, mail goes by the other upstreams, or waits" : "none yet: it is not verified",
            baton: "goes on using it as long as TLS succeeds",
            you: "ask its operator for a new one: baton upstreams show \(upstream.name)")
    }

    private func circuitProblem(_ lane: Int, at now: Now) -> Problem? {
        let health = router.health[lane]
        guard let problem = health.problem(at: now.instant) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        var since = ""
        var next = "as soon as mail needs it"
        if case .down(let began, let probe) = health.condition {
            since = " since \((now.instant - began).short)"
            next = "in \(max(.zero, probe - now.instant).short)"
        }
        let others = router.health.indices.contains { $0 != lane && router.health[$0].isUsable }
        let waiting = waits.stalled.count(for: lane)
        let severity: Problem.Severity = others && waiting == 0 ? .warning : .degraded
        let messages = waiting > 0 ? waiting : nil
        let effect =
            waiting > 0
            ? "messages wait for it; nothing is bounced before its lifetime ends"
            : "its mail goes by the other upstreams"
        switch problem {
        case .unreachable:
            return Problem(
                .upstreamDown, severity: severity, subject: name,
                summary: "\(name) can't be used\(since): \(health.lastFailure ?? "unreachable")", messages: messages,
                effect: effect,
                baton: "tries it again \(next), one connection a second from the whole cluster",
                you: "see what it says: baton upstreams show \(name)")
        case .unreachableHere(let working):
            return Problem(
                .upstreamUnreachableHere, severity: .warning,
                summary: "\(name) can't be used from this node\(since), while others work with it: "
                    + (health.lastFailure ?? "unreachable"),
                effect: "this node's mail goes by the other upstreams or waits; "
                    + "\(working.joined(separator: " and ")) send by it as before",
                baton: "takes it for a fault of this node's network, and tries again \(next)",
                you: "look at this node's routes, firewall and address: baton doctor")
        case .loginFailed(let reply):
            return Problem(
                .upstreamLoginFailed, severity: severity, subject: name,
                summary: "\(name) does not let Baton in\(since)", says: reply, messages: messages, effect: effect,
                baton: "bounces nothing for it, and tries it again \(next), once a minute",
                you: "check account, password and address; then: baton upstreams reset \(name)")
        case .refusing(let count, let reply):
            return Problem(
                .upstreamRefusing, severity: others ? .warning : .degraded, subject: name,
                summary: "\(name) refused the last \(count) transactions", says: reply,
                effect:
                    "each message still gets its first try there, over one connection; what can't go another way waits",
                baton: "sends by the other upstreams of the route, and gives it more again once it takes a message",
                you: "check account, right to relay and senders; then: baton upstreams reset \(name)")
        }
    }

    private func stormProblem(_ lane: Int, at now: Now) -> Problem? {
        guard outbound.lanes[lane].results.isRaging(at: now.instant) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        return Problem(
            .bounceStorm, severity: .degraded, subject: name,
            summary: "\(name) refuses nearly everything: \(outbound.lanes[lane].results.words) results are 5xx "
                + "that speak neither of a recipient nor of a domain",
            effect: "what it refuses so is held, not bounced",
            baton: "goes on sending; stops holding once most results are good again",
            you: "find out why: baton upstreams show \(name) · mended: baton upstreams reset \(name), "
                + "baton queue release --upstream \(name) · they were right: baton queue bounce --upstream \(name)")
    }

    private func budgetProblem(_ lane: Int) -> Problem? {
        guard let budget = router.cost.overBudget(upstream: lane) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        let spent = router.cost.spent(upstream: lane)
        let (amount, period) = budget == .day ? (spent.day, "today") : (spent.month, "this month")
        return Problem(
            .upstreamBudgetSpent, severity: .warning, subject: name,
            summary: "\(name) has used up its budget of the \(budget.rawValue): \(amount.money) \(period)",
            effect: "it gets no mail until the next \(budget.rawValue) (UTC) begins",
            baton: "sends by the other upstreams of its routes",
            you: "raise it if that is meant: upstreams[].budget, then baton reload")
    }

    /// What a mailbox provider has against an upstream.
    func reputationProblems(at now: Now) -> [Problem] {
        router.reputation.notable(at: now.instant).compactMap { upstream, provider, trust in
            guard trust.state != .open, !router.health[upstream].isOff else { return nil }
            return blockProblem(outbound.lanes[upstream].upstream.name, router.providers.name(provider), trust, now)
        }
    }

    private func blockProblem(_ name: String, _ provider: String, _ trust: Trust, _ now: Now) -> Problem {
        var since = ""
        if let began = trust.since {
            let ago = now.instant - began
            since = ", since \((now.wall + (.zero - ago)).clock) (\(ago.short))"
        }
        let fed = trust.refusedInBlockByFeedback
        let source = "\(trust.refusedInBlock - fed) in SMTP replies, \(fed) in \(name)'s event feed"
        var effect = "no mail to \(provider) goes by \(name), but for probes; no other provider is touched"
        var baton = "tries \(name) with 1 message a minute"
        if let probe = trust.nextProbe { baton += ", next in \(max(.zero, probe - now.instant).short)" }
        baton += "; gives 10 % back a step after 20 good"
        if case .returning(let percent) = trust.state {
            effect = "\(percent) % of its share at \(provider) goes by \(name) again"
            baton = "gives 10 % back a step after 20 good"
        }
        if fed > 0 { effect = "messages it took and did not deliver, out of our reach; " + effect }
        var problem = Problem(
            .upstreamBlocked, severity: .warning, subject: "\(name) at \(provider)",
            summary: "\(provider) refuses \(name): \(trust.refusedInBlock) of the last \(trust.resultsInBlock) results "
                + "failed\(since)",
            says: trust.lastReply.isEmpty ? nil : "\(trust.lastReply) (\(source))", messages: fed > 0 ? fed : nil,
            effect: effect, baton: baton,
            you:
                "baton upstreams show \(name) --at \(provider.shellQuoted) · solved: baton upstreams reset \(name) --at \(provider.shellQuoted)"
        )
        problem.provider = provider
        return problem
    }
}

extension Double {
    /// An amount of money: `12.50`.
    fileprivate var money: String {
        let hundredths = Int((self * 100).rounded())
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)"
    }
}

extension WallTime {
    /// `11:58:10Z`.
    fileprivate var clock: String { String(rfc3339.dropFirst(11).prefix(8)) + "Z" }
}
