internal import Primitives
internal import Routing
internal import SMTP

/// The problems of an upstream that accepts connections, but fails or delays mail.
extension Node {
    /// Congestion is reported for this long after mail last moved because of it.
    private static let reportedCongestion = Duration.seconds(30)

    /// The upstream's current trouble; nil if it has none that is worth reporting.
    func trouble(of lane: Int, at now: Now) -> UpstreamStatus.Trouble? {
        let results = router.monitor.results[lane]
        let ejections = router.monitor.outliers[lane].active(at: now.instant)
        let stall = outbound.lanes[lane].open > 0 ? router.monitor.congestion[lane].stalledFor : nil
        let move = router.monitor.moves[lane].last
        let isFailing = results.isFailing(at: now.instant) || !ejections.isEmpty
        let isCongested =
            now.instant - router.monitor.congestion[lane].congestedUntil < Node.reportedCongestion
            && move.map { now.instant - $0.at < Node.reportedCongestion } == true
        guard isFailing || isCongested || stall ?? .zero >= router.settings.targetDelay else { return nil }
        let times = router.monitor.congestion[lane].responseTimes
        let recentMove = move.flatMap {
            isCongested || !ejections.isEmpty || now.instant - $0.at < .minutes(5) ? $0 : nil
        }
        return UpstreamStatus.Trouble(
            failureShare: isFailing ? results.rate.share : 0, reply: isFailing ? results.lastFailure?.reply : nil,
            delaySeconds: (stall ?? (router.monitor.isSlow(lane, among: router.peers(of: lane)) ? times.recent : nil))?
                .inSeconds,
            usualSeconds: times.usual?.inSeconds,
            ejectedFor: ejections.map(\.label),
            ejectedSeconds: ejections.map { max(.zero, $0.until - now.instant).inSeconds }.max(),
            movedTo: outbound.lanes.indices.filter { recentMove?.upstreams.has(upstream: $0) == true }
                .map { outbound.lanes[$0].upstream.name })
    }

    func failureProblem(_ lane: Int, at now: Now) -> Problem? {
        guard let trouble = trouble(of: lane, at: now) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        var symptoms: [String] = []
        let inRow = router.monitor.results[lane].run.failures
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
                $0 < delay / 2 ? " (usually \(Duration.seconds($0).short))" : nil
            }
            symptoms.append("takes \(Duration.seconds(delay).short) or more to reply\(usual ?? "")")
        }
        var baton = "tries other upstreams at once, and ejects this one if they do better"
        var effect = effect(of: trouble)
        if isLate { effect = "bounced mail is resent by another upstream if it was kept" }
        if router.monitor.authoritative.has(upstream: lane) {
            baton = "keeps using it, because it is authoritative; only the mail that it defers tries other upstreams"
            if isLate { effect = "that mail bounces, unless the account is at fault" }
            if trouble.reply == nil { effect = "its mail is delayed" }
        }
        if configuration.upstreams.count == 1 { baton = "has no other upstream, and retries deferred mail" }
        if let left = trouble.ejectedSeconds {
            let more = trouble.ejectedFor.count > 3 ? " and more" : ""
            baton =
                "has ejected it for \(trouble.ejectedFor.prefix(3).joined(separator: ", "))\(more); "
                + (left > 0 ? "tries it again in \(Duration.seconds(left).short)" : "is restoring its share")
        }
        let isStuck = inRow > 0 && trouble.failureShare > 0.9 && router.monitor.results[lane].isCurrent(at: now.instant)
        return Problem(
            .upstreamFailing, severity: trouble.movedTo.isEmpty && isStuck ? .degraded : .warning, subject: name,
            summary: "\(name) "
                + (symptoms.isEmpty ? "accepts less mail than is waiting" : symptoms.joined(separator: " and ")),
            says: trouble.reply, effect: effect, baton: baton,
            you: "check the provider's status page and your account: baton upstreams show \(name) · once it is fixed: "
                + "baton upstreams reset \(name)")
    }

    private func effect(of trouble: UpstreamStatus.Trouble?) -> String {
        guard let others = trouble?.movedTo, !others.isEmpty else {
            return "mail that no other upstream accepts is delayed or bounces"
        }
        return "the mail went to \(others.joined(separator: " and "))"
    }

    func refusalProblem(_ lane: Int, at now: Now) -> Problem? {
        guard router.monitor.health[lane].isRefusing else { return nil }
        let (name, run) = (outbound.lanes[lane].upstream.name, router.monitor.results[lane].run)
        let hasOthers = router.monitor.health.indices.contains {
            router.monitor.health[$0].isUsable && !router.monitor.health[$0].isRefusing
        }
        let prefersOthers = hasOthers && !router.monitor.authoritative.has(upstream: lane)
        return Problem(
            .upstreamRefusing,
            severity: hasOthers || !router.monitor.results[lane].isCurrent(at: now.instant) ? .warning : .degraded,
            subject: name,
            summary: "\(name) rejected the last \(run.failures) transactions", says: run.lastReply?.description,
            effect: effect(of: trouble(of: lane, at: now)),
            baton: (prefersOthers ? "prefers the route's other upstreams, and " : "")
                + "uses one connection to \(name) until it accepts a message",
            you: "check the account, its relay permission and its allowed senders; then: baton upstreams reset \(name)")
    }

    /// One problem for each of the few senders that the upstream rejects most.
    func rejectionProblems(_ lane: Int, at now: Now) -> [Problem] {
        let name = outbound.lanes[lane].upstream.name
        let isAuthoritative = router.monitor.authoritative.has(upstream: lane)
        // `bounces-dropped` reports the null sender.
        let senders = router.monitor.rejectedSenders[lane].notable(at: now.instant).filter { $0.name != "<>" }
        return senders.prefix(3).map { sender in
            let reason =
                switch sender.objection {
                case .forbiddenContent: "for forbidden content"
                case .spam: "as spam"
                case .policy: "by its policy"
                case .sender: "because of that address"
                }
            let baton =
                switch sender.objection {
                case .sender: "tries the route's other upstreams, if any"
                case .spam where !isAuthoritative:
                    "limits how much of it another upstream gets, while \(name) accepts other mail"
                case .spam, .forbiddenContent, .policy: "tries no other upstream"
                }
            return Problem(
                .senderRejected, severity: .warning, subject: "\(sender.name) at \(name) \(reason)",
                summary: "\(name) keeps rejecting mail from \(sender.name) \(reason)", says: sender.reply,
                messages: sender.count, effect: "attempts were rejected", baton: baton,
                you: (sender.objection == .sender
                    ? "verify the address at the provider, and check its SPF and DKIM records"
                    : "check what this sender sends") + ": baton explain sender-rejected")
        }
    }

    /// Reports a bounce storm that has held mail. The report stays while mail is held, up to a day after the storm's last hold.
    func stormProblem(_ lane: Int, hasHeldMail: Bool, at now: Now) -> Problem? {
        let results = router.monitor.results[lane]
        let isStorm = results.isBounceStorm(at: now.instant)
        guard let hold = results.lastHold, isStorm || hasHeldMail && now.instant - hold < .days(1) else { return nil }
        let name = outbound.lanes[lane].upstream.name
        return Problem(
            .bounceStorm, severity: hasHeldMail ? .degraded : .warning, subject: name,
            summary: isStorm
                ? "\(name) rejects nearly all mail: \(results.words) results are 5xx replies that do not clearly concern a recipient"
                : "\(name) rejected nearly all mail for a while, and that mail is still held",
            says: isStorm ? results.run.lastReply?.description : nil,
            effect: "mail rejected this way is held, not bounced",
            baton: "keeps sending, and stops holding mail once deliveries succeed again",
            you: "find the cause: baton upstreams show \(name) · once it is fixed: "
                + "baton upstreams reset \(name), baton queue release --upstream \(name) · if the rejections are "
                + "correct: baton queue bounce --upstream \(name)")
    }
}
