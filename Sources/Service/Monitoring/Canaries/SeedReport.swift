internal import Configuration
internal import Node
internal import Primitives
internal import Routing
internal import SMTP

/// What one upstream's canaries to one seed show in `status`.
struct SeedReport {
    private static let unknownResultsToReport = 3

    let upstream: Upstream
    let isFallback: Bool
    let seed: Configuration.Seed
    let settings: Configuration.Canary
    let ledger: CanaryLedger
    /// Set if mail is being moved.
    let verdict: PlacementVerdict?

    private var history: [CanaryResult] { ledger.history(of: upstream.name, at: seed) }

    var status: CanaryStatus? {
        var status = history.first?.status(seeds: [seed])
        status?.keptShare = verdict?.share
        return status
    }

    /// A refusal or a DMARC failure counts at once. Anything else can happen to a single message, and must repeat.
    var failureProblem: Problem? {
        let known = history.filter { verdict == nil ? $0.outcome != .unknown : $0.showsPlacement }
        let failures = known.prefix { !$0.hasPassed }
        let isUnproven = isFallback && failures.count == known.count
        guard let last = failures.first, failures.count > 1 || last.outcome == .refused || last.failsDMARC || isUnproven
        else { return nil }
        let isUpstreamsOwn = last.outcome == .unsent || last.sent.attempt?.state == .loginRefused
        let (finding, advice) = description(of: last)
        var problem = Problem(
            .canaryFailed, severity: .warning,
            subject: isUpstreamsOwn ? upstream.name : "\(upstream.name) at \(seed.providerOrDomain)",
            summary: (isFallback
                ? "the fallback \(upstream.name) is unproven: its canary" : "the canary of \(upstream.name)")
                + " to \(seed.address) \(finding)",
            remoteReply: last.reason, effect: effect(of: last), automaticAction: automaticAction(after: last),
            remedy: [.step("\(advice), then", run: "baton upstreams test \(upstream.name)")])
        if !isUpstreamsOwn { problem.provider = seed.providerOrDomain }
        return problem.concerning(upstream: upstream.name)
    }

    /// Results that stay unknown could hide any failure.
    var ignoranceProblem: Problem? {
        let unknown = history.prefix { $0.outcome == .unknown }
        guard unknown.count >= Self.unknownResultsToReport else { return nil }
        var problem = Problem(
            .canaryFailed, severity: .warning, subject: "\(upstream.name) at \(seed.providerOrDomain)",
            summary:
                "the results of the last \(unknown.count) canaries of \(upstream.name) to \(seed.address) are unknown",
            remoteReply: unknown[0].reason, effect: "nothing shows that its mail arrives",
            automaticAction: "moves no mail because of this, and tries again in the next round",
            remedy: [.step("check the seed's mailbox, then", run: "baton upstreams test \(upstream.name)")])
        problem.provider = seed.providerOrDomain
        return problem.concerning(upstream: upstream.name)
    }

    private var senderDomain: String { settings.from?.domainKey ?? "" }

    private func description(of result: CanaryResult) -> (finding: String, advice: String) {
        switch result.outcome {
        case _ where result.failsDMARC: ("failed DMARC", "fix what baton domain check \(senderDomain) finds")
        case .spam: ("landed in the spam folder", "read the filter's reasons in the canary's header, and fix them")
        case .missing:
            ("was accepted, but has not arrived", "look for \(result.sent.id) in the subjects of the provider's log")
        case .unconfirmed: ("was accepted, but not confirmed", "check that the provider's webhook reports deliveries")
        case .refused: ("was refused", "check the account, and that it may send from \(senderDomain) to the seed")
        default: ("could not be sent", "check the upstream and its limits")
        }
    }

    private func effect(of result: CanaryResult) -> String {
        guard ![.unsent, .unconfirmed].contains(result.outcome) else { return "nothing shows that its mail arrives" }
        return "real mail through \(upstream.name) to \(seed.providerOrDomain) may fare the same"
    }

    private func automaticAction(after result: CanaryResult) -> String {
        if let verdict {
            let amount = verdict.share == 0 ? "all" : "\(Int(100 - verdict.share * 100)) % of"
            let senders = verdict.isLimitedToSenderDomain ? " from \(senderDomain)" : ""
            return
                "moves \(amount) its mail\(senders) for \(seed.providerOrDomain) to \(verdict.alternatives.joinedAsList("or")) "
                + "where routes and limits allow, until a canary reaches the inbox"
        }
        if ledger.isPaused(upstream.name, at: seed) { return "moves no mail, and sends this canary only once a day" }
        if !result.showsPlacement { return "moves no mail because of this, and tries again in the next round" }
        if settings.policy == .warn { return "moves no mail, because canary.policy is warn" }
        if upstream.isAuthoritative == true { return "moves no mail, because \(upstream.name) is authoritative" }
        return
            "moves no mail now; that needs \(PlacementPolicy.roundsBeforeMoving) such rounds, no seed of this provider "
            + "that passes, and another upstream on the route that passes, is enabled and is not authoritative"
    }
}
