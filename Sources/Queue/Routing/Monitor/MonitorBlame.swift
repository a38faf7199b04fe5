package import Primitives
internal import SMTP

/// Counts the failures that an upstream is known to have caused, and ejects it for the mail that they explain.
extension UpstreamMonitor {
    /// The sender and the destination of some mail, as an operator knows them.
    package typealias MailDisplayNames = (sender: String, destination: String)
    package typealias EjectionSummary = (label: String, period: Duration)

    /// The retry budget: the minimum time between two failovers to an upstream that is refusing mail.
    private static let minimumFailoverInterval = Duration.seconds(1)

    /// Counts a failure against its upstream. Ejects the upstream if it fails much more often than one of `alternatives`.
    ///
    /// - Parameter witness: The upstream that has accepted the same mail, if any.
    package mutating func blame(
        _ failure: TransactionFailure, for mail: SenderDestinationKey, _ names: MailDisplayNames, witness: UpstreamID?,
        alternatives: Router.UpstreamMask, at now: Instant
    ) -> EjectionSummary? {
        let upstream = failure.upstream
        let deliversOthers = deliversOtherMail(upstream, to: mail.provider, at: now)
        if failure.cause == .spam, deliversOthers { return nil }
        if let witness {
            reroutedMail[upstream].add(to: witness, at: now)
            if failure.isUnexplainedRejection, mail.provider != .other, !deliversOthers {
                lowerReputation(of: upstream, for: mail, failure.reply.description, isReported: false, at: now)
            }
        }
        // Such failures of an MX site pause only that site or source address.
        if directUpstreams.has(upstream: upstream), !failure.reply.isPermanent || failure.cause == .permission {
            return nil
        }
        if failure.cause != .overdue { results[upstream].recordFailure(failure.reply, at: now) }
        return recordOutlierFailure(failure, for: mail, names, alternatives: alternatives, at: now)
    }

    /// Like `blame`, for a failure that the upstream reported after its 250. `recipient` is a hash of the address.
    package mutating func blame(
        reported failure: TransactionFailure, for mail: SenderDestinationKey, _ names: MailDisplayNames,
        recipient: UInt64, alternatives: Router.UpstreamMask,
        at now: Instant
    ) -> EjectionSummary? {
        // The complement keeps this apart from the same report's effect on the reputation.
        guard recordReportIfNew(on: ~recipient, by: failure.upstream, at: now),
            let ejected = recordOutlierFailure(failure, for: mail, names, alternatives: alternatives, at: now)
        else { return nil }
        // `status` needs the reason, also if that is a deferral, or if another node records the report.
        results[failure.upstream].recordLateFailure(failure.reply, at: now)
        return ejected
    }

    private mutating func recordOutlierFailure(
        _ failure: TransactionFailure, for mail: SenderDestinationKey, _ names: MailDisplayNames,
        alternatives: Router.UpstreamMask, at now: Instant
    ) -> EjectionSummary? {
        let upstream = failure.upstream
        // A block by a known mailbox provider is left to `Reputation`, which probes the block more carefully.
        guard failure.cause != .block || mail.provider == .other, !authoritativeUpstreams.has(upstream: upstream),
            let scope = outliers[upstream].recordFailure(in: scopes(explaining: failure, mail), at: now)
        else { return nil }
        let share = outliers[upstream].failureShare(in: scope)
        let hasBetter = outliers.upstreamIDs.contains {
            $0 != upstream && alternatives.has(upstream: $0)
                && outliers[$0].trafficFraction(of: mail.outlierScope, at: now) > 0
                && outliers[$0].failureShare(in: scope) * 2 <= share
        }
        guard hasBetter else { return nil }
        // The ejection may cover only some of the mail, and a wider one needs new failures.
        if failure.cause == .spam { faultChecks[mail.provider] = nil }
        let from = scope.sender == 0 ? "" : " from \(names.sender)"
        let to = scope.destination == 0 ? "" : " to \(names.destination)"
        let label = scope == .all ? "all mail" : "mail\(from)\(to)"
        return (
            label,
            outliers[upstream].eject(scope, label: label, reply: String(failure.reply.description.prefix(256)), at: now)
        )
    }

    private func scopes(explaining failure: TransactionFailure, _ mail: SenderDestinationKey) -> [OutlierDetector.Scope]
    {
        // A failure at MAIL cannot depend on the destination, as no recipient was sent yet. With direct delivery, or if a known
        // provider may have rejected the content, the failure counts only for mail to the same destination.
        let isLocal =
            directUpstreams.has(upstream: failure.upstream)
            || failure.isUnexplainedRejection && failure.stage != .mail && mail.provider != .other
        return mail.outlierScope.enclosingScopes.filter {
            $0.destination == 0 ? !isLocal : isLocal || failure.stage != .mail
        }
        .filter { $0.sender != 0 || failure.cause != .sender }
    }

    /// Whether the upstream is known to reject good mail, so that its calling this mail spam proves nothing.
    package func rejectsGoodMail(_ upstream: UpstreamID, like mail: SenderDestinationKey, at now: Instant) -> Bool {
        guard !deliversOtherMail(upstream, to: mail.provider, at: now) else { return false }
        return reputation.trust(upstream: upstream, provider: mail.provider, at: now).state != .open
            || outliers[upstream].wasRecentlyEjected(for: mail.outlierScope)
    }

    /// Reserves a second opinion that could show that the upstream calls all mail spam. Returns false if it is known not to, or if
    /// this node has asked for enough of them.
    package mutating func reserveFaultCheck(of upstream: UpstreamID, for provider: ProviderID, at now: Instant) -> Bool
    {
        guard !deliversOtherMail(upstream, to: provider, at: now) else { return false }
        return faultChecks[provider, default: FaultCheckAllowance()].reserve(at: now)
    }

    package func deliversOtherMail(_ upstream: UpstreamID, to provider: ProviderID, at now: Instant) -> Bool {
        if let watch = rejections[upstream].dropFirst(Int(provider.number)).first, watch.hasAcceptedSenders {
            return watch.deliversOtherMail(at: now)
        }
        // Spam also goes to providers that ordinary mail does not. A relay host's filter is the same for all.
        return !directUpstreams.has(upstream: upstream)
            && rejections[upstream].contains { $0.isRejectingSelectively(at: now) }
    }

    /// Allows one failover per second to an upstream that is refusing mail and has refused this sender, so that a general outage
    /// does not multiply the traffic. A fallback that has deferred only a few domains' mail may take any other.
    package func allowsFailover(to upstream: UpstreamID, for sender: UInt64, domain: UInt64, at now: Instant) -> Bool {
        !isRefusing(upstream, sender, at: now) || !results[upstream].mayDefer(domain: domain)
            || now >= results[upstream].nextFailoverAllowedAt
    }

    mutating func countFailover(to upstream: UpstreamID, for sender: UInt64, at now: Instant) {
        if isRefusing(upstream, sender, at: now) {
            results[upstream].nextFailoverAllowedAt = now + UpstreamMonitor.minimumFailoverInterval
        }
    }

    private func isRefusing(_ upstream: UpstreamID, _ sender: UInt64, at now: Instant) -> Bool {
        results[upstream].isRefusing && refusedSenders.contains(sender, at: .upstream(upstream), now)
    }
}
