internal import Primitives
internal import Routing
internal import SMTP

/// Collects an upstream's problems, and describes those that keep mail from reaching it.
extension UpstreamSnapshot {
    /// - Parameters:
    ///   - denial: The finding that the upstream refuses only this node.
    ///   - isDiskSlow: Whether the disk explains a growing queue.
    func problems(denial: Problem?, isDiskSlow: Bool, isOnlyUpstream: Bool) -> [Problem] {
        guard !health.isDisabledOrRemoved else { return [] }
        let problems: [Problem?] = [
            circuitProblem() ?? refusalProblem() ?? denial
                ?? failureProblem(isOnlyUpstream: isOnlyUpstream) ?? failedCheckProblem() ?? pastFailureProblem(),
            isDiskSlow ? nil : saturationProblem(),
            budgetProblem() ?? quotaProblem(),
            certificateProblem(),
        ]
        return problems.compactMap { $0 } + rejectionProblems() + senderCheckProblems()
            + router.monitor.sourceAddressMonitors[lane].problems(of: upstream, at: now.instant)
    }

    private func certificateProblem() -> Problem? {
        guard health.isCertificateNearExpiry(at: now.wall), let expiry = health.certificateExpiry else { return nil }
        let left = expiry - now.wall
        return Problem(
            .upstreamCertificate, severity: left <= .zero && upstream.tls == .verify ? .degraded : .warning,
            subject: upstream.name,
            summary: "the certificate of \(upstream.name) "
                + (left > .zero
                    ? "expires in \(left.shortDescription)" : "expired \((.zero - left).shortDescription) ago"),
            effect: upstream.tls == .verify
                ? "once it has expired, mail uses the other upstreams or waits"
                : "none yet, because the certificate is not verified",
            automaticAction: "keeps using the upstream as long as TLS succeeds",
            remedy: [.step("ask its operator to renew the certificate", run: "baton upstreams show \(upstream.name)")])
    }

    private func circuitProblem() -> Problem? {
        guard let problem = health.problem(at: now.instant) else { return nil }
        var since = ""
        var isBlip = false
        var next = "as soon as mail needs it"
        if case .down(let began, let probe) = health.condition {
            since = " for \((now.instant - began).shortDescription)"
            isBlip =
                problem == .unreachable && checks[lane]?.lastPassedAt != nil
                && now.instant - began < UpstreamStatus.longestBlip
            next = "in \(max(.zero, probe - now.instant).shortDescription)"
        }
        let others = hasOtherUsableUpstream
        let hasWayOut = others || health.refusesOnlySomeNodes
        let severity: Problem.Severity = isBlip || hasWayOut && stalledMessageCount == 0 ? .warning : .degraded
        let messages = stalledMessageCount > 0 ? stalledMessageCount : nil
        let effect =
            stalledMessageCount > 0
            ? "messages wait for it; none bounces before its lifetime ends"
            : others
                ? "its mail uses the other upstreams"
                : hasWayOut ? "new mail moves to a node that can log in" : "new mail will wait for it"
        switch problem {
        case .unreachable:
            // Settings that have worked are not the cause.
            let failure = ConnectionSetupFailure(
                stage: health.failingStage ?? .mail, text: health.lastFailureReason ?? "")
            let mistake = health.lastContact == nil ? upstream.likelyMisconfiguration(behind: failure) : nil
            return Problem(
                .upstreamDown, severity: severity, subject: name,
                summary: "\(name) has been unavailable\(since): \(health.lastFailureReason ?? "unreachable")",
                affectedMessageCount: messages,
                effect: effect,
                automaticAction: "retries \(next), with at most one connection per second from the whole cluster",
                remedy: (mistake.map { [.step($0)] } ?? []) + [
                    .step("see its last replies", run: "baton upstreams show \(name)")
                ])
        case .unreachableHere(let working):
            return Problem(
                .upstreamUnreachableHere, severity: .warning,
                summary: "\(name) has been unreachable from this node\(since), although other nodes reach it: "
                    + (health.lastFailureReason ?? "unreachable"),
                effect: "this node's mail uses the other upstreams, or is delayed by a few seconds; it is still "
                    + "used by \(working.joined(separator: " and "))",
                automaticAction: "hands mail that has no other upstream to a node that reaches it, and retries \(next)",
                remedy: load.isDownForConcurrency
                    ? ["lower maximumConnections of \(name) to the provider's limit, so that the nodes share it"]
                    : [.step("check this node's network routes, firewall, CA file and address", run: "baton doctor")])
        case .loginFailed(let reply):
            return Problem(
                .upstreamLoginFailed, severity: severity, subject: name,
                summary: "\(name) has been denying Baton access\(since)", remoteReply: reply,
                affectedMessageCount: messages,
                effect: effect,
                automaticAction: "does not bounce mail because of this; retries \(next), then once a minute",
                remedy: [
                    .step("check the account, password and source address; then", run: "baton upstreams reset \(name)")
                ])
        }
    }

    /// Whether the refusals come from the mailbox provider. A relay host's reply is its own, unless it blames the sending address.
    private func isBlockedByProvider(_ trust: ReputationStatus) -> Bool {
        let against = router.classifier.classify(
            code: nil, enhanced: "", text: trust.lastReply, provider: nil, stage: nil
        ).attribution
        return upstream.kind == .mx || against == .upstream || trust.lastReply.contains(bytes: " IP")
            || trust.refusedInBlockByFeedback > 0 && !against.deniesAccess
    }

    func blockProblem(at provider: String, _ trust: ReputationStatus) -> Problem {
        let finding =
            isBlockedByProvider(trust) ? "\(provider) is blocking \(name)" : "\(name) refuses mail to \(provider)"
        var since = ""
        if let began = trust.since {
            let ago = now.instant - began
            since = ", since \((now.wall + (.zero - ago)).timeOfDayText) (\(ago.shortDescription))"
        }
        let fed = trust.refusedInBlockByFeedback
        let source = "\(trust.refusedInBlock - fed) in SMTP replies, \(fed) in \(name)'s event feed"
        var effect = "only probes are sent to \(provider) via \(name); other providers are not affected"
        var automaticAction = "probes \(name) with 1 message a minute"
        if let probe = trust.nextProbe {
            automaticAction += ", next in \(max(.zero, probe - now.instant).shortDescription)"
        }
        automaticAction += "; restores its share in steps of 10 %, each after 20 successful deliveries"
        if case .returning(let percent) = trust.state {
            effect = "\(percent) % of its share at \(provider) is sent via \(name) again"
            automaticAction = "restores its share in steps of 10 %, each after 20 successful deliveries"
        }
        if fed > 0 {
            effect += "; mail that it reports as failed is resent if it was kept (baton report --by upstream)"
        }
        var problem = Problem(
            .upstreamBlocked, severity: .warning, subject: "\(name) at \(provider)",
            summary: "\(finding): \(trust.refusedInBlock) of the last "
                + "\(trust.resultsInBlock) results failed\(since)",
            remoteReply: trust.lastReply.isEmpty ? nil : "\(trust.lastReply) (\(source))",
            effect: effect, automaticAction: automaticAction,
            remedy: [
                .run("baton upstreams show \(name) --at \(provider.shellQuoted)"),
                .step("once it is fixed", run: "baton upstreams reset \(name) --at \(provider.shellQuoted)"),
            ]
        )
        problem.provider = provider
        return problem.concerning(upstream: name)
    }

    private var hasOtherUsableUpstream: Bool {
        router.upstreams.upstreamIDs.contains {
            $0 != lane && router.monitor.health[$0].isUsable && checks[$0]?.confirmedFailure == nil
        }
    }

    private func failedCheckProblem() -> Problem? {
        guard let finding = checks[lane]?.confirmedFailure else { return nil }
        let hasOthers = hasOtherUsableUpstream
        let isLogin = finding.failure.stage == .login
        let mistake = upstream.likelyMisconfiguration(behind: finding.failure) ?? "check the provider's status page"
        return Problem(
            finding.isRefusal ? .upstreamLoginFailed : .upstreamDown, severity: hasOthers ? .warning : .degraded,
            subject: name,
            summary: "\(name) has failed its check for \((now.instant - finding.since).shortDescription): "
                + "\(finding.failure.stage): \(finding.failure.text)",
            remoteReply: finding.failure.reply?.shortened.description,
            effect: hasOthers ? "it cannot take mail when it is needed" : "new mail will wait for it",
            automaticAction: isLogin
                ? "tries the login rarely, so as not to lock the account, and when the password changes"
                : "keeps checking it",
            remedy: [.step(mistake), .step("to check again", run: "baton upstreams reset \(name)")])
    }

    private func senderCheckProblems() -> [Problem] {
        return (checks[lane]?.resultsBySender ?? [:]).sorted { $0.key < $1.key }.compactMap { _, sender -> Problem? in
            guard let reply = sender.rejection else { return nil }
            return Problem(
                .senderRejected, severity: .warning, subject: "\(sender.address.domainKey) at \(name) in a check",
                summary: "\(name) rejects the sender \(sender.address) in a check", remoteReply: reply,
                effect: "it cannot take this sender's mail when it is needed", automaticAction: "keeps checking it",
                remedy: ["verify the address at the provider, or take \(name) off this sender's route"])
        }
    }
}

extension WallTime {
    /// The time of day, such as `11:58:10Z`.
    fileprivate var timeOfDayText: String { String(rfc3339.dropFirst(11).prefix(8)) + "Z" }
}
