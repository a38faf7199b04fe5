internal import Primitives
internal import Routing
internal import SMTP

/// The problems of an upstream that accepts connections, but fails or delays mail.
extension UpstreamSnapshot {
    func failureProblem(isOnlyUpstream: Bool) -> Problem? {
        guard let trouble else { return nil }
        var symptoms: [String] = []
        let inRow = router.monitor.results[lane].failureStreak.failures
        let percent = Int((trouble.failureShare * 100).rounded())
        let isLate = trouble.reply != nil && router.monitor.results[lane].lastFailure?.isLate == true
        if isLate {
            symptoms.append("accepts mail, but then reported \(percent) % of its recent mail as failed")
        } else if trouble.reply != nil, inRow > 1 {
            symptoms.append("failed its last \(inRow) transactions")
        } else if trouble.reply != nil {
            symptoms.append("failed \(percent) % of its recent transactions")
        }
        if let delay = trouble.delaySeconds {
            // Omit the usual time if the upstream has always been about this slow.
            let usual = trouble.usualSeconds.flatMap {
                $0 < delay / 2 ? " (usually \(Duration.seconds($0).shortDescription))" : nil
            }
            symptoms.append("takes \(Duration.seconds(delay).shortDescription) or more to reply\(usual ?? "")")
        }
        var automaticAction = "tries other upstreams at once, and ejects this one if they do better"
        var effect = effect(of: trouble)
        if isLate { effect = "bounced mail is resent by another upstream if it was kept" }
        if router.monitor.authoritativeUpstreams.has(upstream: lane) {
            automaticAction =
                "keeps using it, because it is authoritative; only the mail that it defers tries other upstreams"
            if isLate { effect = "that mail bounces, unless the account is at fault" }
            if trouble.reply == nil { effect = "its mail is delayed" }
        }
        if isOnlyUpstream { automaticAction = "has no other upstream, and retries deferred mail" }
        if let left = trouble.ejectedSeconds {
            let more = trouble.ejectedFor.count > 3 ? " and more" : ""
            automaticAction =
                "has ejected it for \(trouble.ejectedFor.prefix(3).joined(separator: ", "))\(more); "
                + (left > 0 ? "tries it again in \(Duration.seconds(left).shortDescription)" : "is restoring its share")
        }
        let isStuck =
            inRow > 0 && trouble.failureShare > 0.9 && router.monitor.results[lane].hasRecentFailure(at: now.instant)
        // A port that waits for a TLS handshake looks slow until the greeting times out.
        let isSilent = health.lastContact == nil && trouble.reply == nil && trouble.delaySeconds != nil
        let mistake =
            isSilent ? upstream.likelyMisconfiguration(behind: .init(stage: .greeting, text: "timed out")) : nil
        return Problem(
            .upstreamFailing, severity: trouble.movedTo.isEmpty && isStuck ? .degraded : .warning, subject: name,
            summary: "\(name) "
                + (symptoms.isEmpty ? "accepts less mail than is waiting" : symptoms.joined(separator: " and ")),
            remoteReply: trouble.reply, effect: effect, automaticAction: automaticAction,
            remedy: (mistake.map { [.step($0)] } ?? [])
                + failureRemedy)
    }

    /// Keeps the name of an outage through the pauses of a quiet relay.
    func pastFailureProblem() -> Problem? {
        let results = router.monitor.results[lane]
        guard let failure = results.unrepairedFailure else { return nil }
        var problem = Problem(
            .upstreamFailing, severity: .warning, subject: name,
            summary: "\(name) failed its last \(results.failureStreak.failures) transactions, the latest "
                + "\((now.instant - failure.at).shortDescription) ago",
            remoteReply: failure.reply, effect: effect(of: nil), automaticAction: "tries it again with the next mail",
            remedy: failureRemedy)
        problem.isPast = true
        return problem
    }

    private var failureRemedy: [Problem.Step] {
        [
            .step("check the provider's status page and your account", run: "baton upstreams show \(name)"),
            .step("once it is fixed", run: "baton upstreams reset \(name)"),
        ]
    }

    private func effect(of trouble: UpstreamStatus.Degradation?) -> String {
        guard let others = trouble?.movedTo, !others.isEmpty else {
            return "mail that no other upstream accepts is delayed or bounces"
        }
        return "the mail went to \(others.joined(separator: " and "))"
    }

    func refusalProblem() -> Problem? {
        guard health.isRefusing else { return nil }
        let run = router.monitor.results[lane].failureStreak
        let hasOthers = router.monitor.health.upstreamIDs.contains {
            router.monitor.health[$0].isUsable && !router.monitor.health[$0].isRefusing
        }
        let prefersOthers = hasOthers && !router.monitor.authoritativeUpstreams.has(upstream: lane)
        // An outage keeps the name under which it was reported first.
        return Problem(
            run.isGradual ? .upstreamFailing : .upstreamRefusing,
            severity: hasOthers || !router.monitor.results[lane].hasRecentResults(at: now.instant)
                ? .warning : .degraded,
            subject: name,
            summary: "\(name) rejected the last \(run.failures) transactions", remoteReply: run.lastReply?.description,
            effect: effect(of: trouble),
            automaticAction: (prefersOthers ? "prefers the route's other upstreams, and " : "")
                + "uses one connection to \(name) until it accepts a message",
            remedy: [
                .step(
                    "check the account, its relay permission and its allowed senders; then",
                    run: "baton upstreams reset \(name)")
            ])
    }

    /// One problem for each of the few senders that the upstream rejects most.
    func rejectionProblems() -> [Problem] {
        let isAuthoritative = router.monitor.authoritativeUpstreams.has(upstream: lane)
        // `bounces-dropped` reports the null sender.
        let senders = router.monitor.rejectedSenders[lane].reportableEntries(at: now.instant).filter { $0.name != "<>" }
        return senders.prefix(3).map { sender in
            let reason =
                switch sender.objection {
                case .forbiddenContent: "for forbidden content"
                case .spam: "as spam"
                case .policy: "by its policy"
                case .sender: "because of that address"
                }
            let automaticAction =
                switch sender.objection {
                case .sender: "tries the route's other upstreams, if any"
                case .spam where !isAuthoritative:
                    "limits how much of it any other upstream gets, unless \(name) rejects its usual senders too"
                case .spam, .forbiddenContent, .policy: "tries no other upstream"
                }
            return Problem(
                .senderRejected, severity: .warning, subject: "\(sender.name) at \(name) \(reason)",
                summary: "\(name) keeps rejecting mail from \(sender.name) \(reason)", remoteReply: sender.reply,
                affectedMessageCount: sender.count, effect: "attempts were rejected", automaticAction: automaticAction,
                remedy: [
                    .step(
                        sender.objection == .sender
                            ? "verify the address at the provider, and check its SPF and DKIM records"
                            : "check what this sender sends", run: "baton explain sender-rejected"),
                    .step("once it is fixed", run: "baton upstreams reset \(name)"),
                ])
        }
    }

    /// Nil unless a bounce storm has deferred mail, still lasts, and concerns most mail.
    var bounceStorm: (results: String, reply: String?)? {
        let results = router.monitor.results[lane]
        guard results.lastBounceStormDeferralAt != nil, results.isBounceStorm(at: now.instant), results.rejectsMostMail
        else { return nil }
        return (results.rejectionSummary, results.failureStreak.lastReply?.description)
    }

    /// The problem is reported while the upstream is silent, and afterwards while unconfirmed mail from that period is kept.
    func missingFeedbackProblem(_ queue: QueueStatus) -> Problem? {
        let state = router.monitor.confirmationWatches[lane].state
        let overdue = queue.overdue?[name] ?? 0
        guard let silence = state.silence, overdue > 0 || state.isSilent && !health.isDisabledOrRemoved else {
            return nil
        }
        let hasOther = router.upstreams.upstreamIDs.contains {
            router.monitor.health[$0].isUsable && !router.monitor.upstreamsWithOverdueReports.has(upstream: $0)
        }
        var routing =
            hasOther
            ? "prefers each route's other upstreams for such mail"
            : "moves no mail, because no other upstream does better"
        if router.monitor.authoritativeUpstreams.has(upstream: lane) {
            routing = "moves no mail, because it is authoritative"
        }
        if !state.isSilent { routing = "uses it again" }
        if silence.isDomainSpecific || router.monitor.confirmationWatches[lane].hasReportedInSilence {
            guard state.isSilent else { return nil }
            return Problem(
                .upstreamSilent, severity: .warning, subject: name,
                summary: "\(name) has not yet reported on its latest mail "
                    + (silence.isDomainSpecific
                        ? "to one domain, which may be deferring it" : "from one sender or to one domain"),
                affectedMessageCount: overdue, effect: "kept messages are unconfirmed; other mail is not affected",
                automaticAction: "\(routing), until a report on it arrives",
                remedy: [.step("see the mail", run: "baton queue list --state unconfirmed --upstream \(name)")])
        }
        let age = silence.end.map { " --older-than \(max(1, Int((now.wall - $0).inSeconds)))s" } ?? ""
        return Problem(
            .upstreamSilent, severity: state.isSilent ? .degraded : .warning, subject: name,
            summary: silence.end.map {
                "\(name) reports again, but was silent for up to \(($0 - silence.start).shortDescription)"
            }
                ?? "\(name) accepts mail, but has reported on none for up to \((now.wall - silence.start).shortDescription); "
                + "it usually takes \((state.usualReportDelay ?? .zero).shortDescription)",
            affectedMessageCount: overdue, effect: "kept messages are unconfirmed, and may not have arrived",
            automaticAction: "\(routing); never resends this mail by itself",
            remedy: [
                "check the account and its webhook at the provider",
                .step("if the mail was lost", run: "baton queue resend --unconfirmed --upstream \(name)\(age)"),
                .step("if it arrived", run: "baton upstreams reset \(name)"),
            ])
    }
}
