internal import Primitives
internal import Routing
internal import SMTP

extension Node {
    func upstreamProblems(_ lane: Int, hasHeldMail: Bool, at now: Now) -> [Problem] {
        guard !router.monitor.health[lane].isOff else { return [] }
        let problems: [Problem?] = [
            circuitProblem(lane, at: now) ?? refusalProblem(lane, at: now) ?? denialProblem(lane, at: now)
                ?? failureProblem(lane, at: now) ?? checkProblem(lane, at: now),
            saturationProblem(lane, at: now),
            stormProblem(lane, hasHeldMail: hasHeldMail, at: now),
            budgetProblem(lane) ?? quotaProblem(lane, at: now),
            certificateProblem(lane, at: now),
        ]
        return problems.compactMap { $0 } + rejectionProblems(lane, at: now) + senderCheckProblems(lane)
            + router.monitor.sources[lane].problems(of: outbound.lanes[lane].upstream, at: now.instant)
    }

    private func certificateProblem(_ lane: Int, at now: Now) -> Problem? {
        let health = router.monitor.health[lane]
        guard health.isCertificateNearExpiry(at: now.wall), let expiry = health.certificateExpiry else { return nil }
        let upstream = outbound.lanes[lane].upstream
        let left = expiry - now.wall
        return Problem(
            .upstreamCertificate, severity: .warning, subject: upstream.name,
            summary: "the certificate of \(upstream.name) "
                + (left > .zero ? "expires in \(left.short)" : "expired \((.zero - left).short) ago"),
            effect: upstream.tls == .verify
                ? "once it has expired, mail uses the other upstreams or waits"
                : "none yet, because the certificate is not verified",
            baton: "keeps using the upstream as long as TLS succeeds",
            you: "ask its operator to renew the certificate: baton upstreams show \(upstream.name)")
    }

    private func circuitProblem(_ lane: Int, at now: Now) -> Problem? {
        let health = router.monitor.health[lane]
        guard let problem = health.problem(at: now.instant) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        var since = ""
        var next = "as soon as mail needs it"
        if case .down(let began, let probe) = health.condition {
            since = " for \((now.instant - began).short)"
            next = "in \(max(.zero, probe - now.instant).short)"
        }
        let others = hasUsableUpstream(besides: lane)
        let waiting = waits.stalled.count(for: lane)
        let severity: Problem.Severity = others && waiting == 0 ? .warning : .degraded
        let messages = waiting > 0 ? waiting : nil
        let effect =
            waiting > 0
            ? "messages wait for it; none bounces before its lifetime ends"
            : others ? "its mail uses the other upstreams" : "new mail will wait for it"
        switch problem {
        case .unreachable:
            // Settings that have worked are not the cause.
            let failure = UpstreamFailure(stage: health.failingStage ?? .mail, text: health.lastFailure ?? "")
            let mistake = health.lastContact == nil ? outbound.lanes[lane].upstream.likelyMistake(behind: failure) : nil
            return Problem(
                .upstreamDown, severity: severity, subject: name,
                summary: "\(name) has been unavailable\(since): \(health.lastFailure ?? "unreachable")",
                messages: messages,
                effect: effect,
                baton: "retries \(next), with at most one connection per second from the whole cluster",
                you: (mistake.map { "\($0) · " } ?? "") + "see its last replies: baton upstreams show \(name)")
        case .unreachableHere(let working):
            return Problem(
                .upstreamUnreachableHere, severity: .warning,
                summary: "\(name) has been unreachable from this node\(since), although other nodes reach it: "
                    + (health.lastFailure ?? "unreachable"),
                effect: "this node's mail uses the other upstreams, or is delayed by a few seconds; it is still "
                    + "used by \(working.joined(separator: " and "))",
                baton: "hands mail that has no other upstream to a node that reaches it, and retries \(next)",
                you: outbound.lanes[lane].isDownForConcurrency
                    ? "lower maximumConnections of \(name) to the provider's limit, so that the nodes share it"
                    : "check this node's network routes, firewall, CA file and address: baton doctor")
        case .loginFailed(let reply):
            return Problem(
                .upstreamLoginFailed, severity: severity, subject: name,
                summary: "\(name) has been denying Baton access\(since)", says: reply, messages: messages,
                effect: effect,
                baton: "does not bounce mail because of this; retries \(next), then once a minute",
                you: "check the account, password and source address; then: baton upstreams reset \(name)")
        }
    }

    private func budgetProblem(_ lane: Int) -> Problem? {
        guard let budget = router.cost.overBudget(upstream: lane) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        let spent = router.cost.spent(upstream: lane)
        let (amount, period) = budget == .day ? (spent.day, "today") : (spent.month, "this month")
        return Problem(
            .upstreamBudgetSpent, severity: .warning, subject: name,
            summary: "\(name) has used up its budget for the \(budget.rawValue): \(amount.money) \(period)",
            effect: "it gets no mail until the next \(budget.rawValue) (UTC) begins",
            baton: "uses the other upstreams of its routes",
            you: "to spend more, raise upstreams[].budget, then: baton reload")
    }

    /// One problem for each upstream that a mailbox provider blocks, or that is recovering from a block.
    func reputationProblems(at now: Now) -> [Problem] {
        router.monitor.reputation.notable(at: now.instant).compactMap { upstream, provider, trust in
            guard trust.state != .open, !(router.monitor.off | router.monitor.authoritative).has(upstream: upstream)
            else { return nil }
            return blockProblem(upstream, router.providers.name(provider), trust, now)
        }
    }

    /// Whether the refusals come from the mailbox provider. A relay host's reply is its own, unless it blames the sending address.
    private func isBlockedByProvider(_ lane: Int, _ trust: Trust) -> Bool {
        let against = router.classifier.classify(
            code: nil, enhanced: "", text: trust.lastReply, provider: nil, stage: nil
        ).against
        return outbound.lanes[lane].isDirect || against == .upstream || trust.lastReply.contains(bytes: " IP")
            || trust.refusedInBlockByFeedback > 0 && !against.deniesAccess
    }

    private func blockProblem(_ lane: Int, _ provider: String, _ trust: Trust, _ now: Now) -> Problem {
        let name = outbound.lanes[lane].upstream.name
        let finding =
            isBlockedByProvider(lane, trust) ? "\(provider) is blocking \(name)" : "\(name) refuses mail to \(provider)"
        var since = ""
        if let began = trust.since {
            let ago = now.instant - began
            since = ", since \((now.wall + (.zero - ago)).clock) (\(ago.short))"
        }
        let fed = trust.refusedInBlockByFeedback
        let source = "\(trust.refusedInBlock - fed) in SMTP replies, \(fed) in \(name)'s event feed"
        var effect = "only probes are sent to \(provider) via \(name); other providers are not affected"
        var baton = "probes \(name) with 1 message a minute"
        if let probe = trust.nextProbe { baton += ", next in \(max(.zero, probe - now.instant).short)" }
        baton += "; restores its share in steps of 10 %, each after 20 successful deliveries"
        if case .returning(let percent) = trust.state {
            effect = "\(percent) % of its share at \(provider) is sent via \(name) again"
            baton = "restores its share in steps of 10 %, each after 20 successful deliveries"
        }
        if fed > 0 {
            effect += "; mail that it reports as failed is resent if it was kept (baton report --by upstream)"
        }
        var problem = Problem(
            .upstreamBlocked, severity: .warning, subject: "\(name) at \(provider)",
            summary: "\(finding): \(trust.refusedInBlock) of the last "
                + "\(trust.resultsInBlock) results failed\(since)",
            says: trust.lastReply.isEmpty ? nil : "\(trust.lastReply) (\(source))",
            effect: effect, baton: baton,
            you:
                "baton upstreams show \(name) --at \(provider.shellQuoted) · once it is fixed: "
                + "baton upstreams reset \(name) --at \(provider.shellQuoted)"
        )
        problem.provider = provider
        return problem.concerning(upstream: name)
    }
}

extension Double {
    /// The value as an amount of money, such as `12.50`.
    fileprivate var money: String {
        guard let hundredths = Int(exactly: (self * 100).rounded()) else { return description }
        let rest = hundredths % 100
        return "\(hundredths / 100).\(rest < 10 ? "0" : "")\(rest)"
    }
}

extension WallTime {
    /// The time of day, such as `11:58:10Z`.
    fileprivate var clock: String { String(rfc3339.dropFirst(11).prefix(8)) + "Z" }
}
