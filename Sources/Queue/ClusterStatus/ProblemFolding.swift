internal import Node

extension [ProblemAnswer] {
    /// Shows each incident once: a problem that follows from another moves into that one's `includes`.
    var groupedByRootCause: [ProblemAnswer] {
        var problems = self
        for kind in ProblemAnswer.rootCauseKinds {
            var index = 0
            while index < problems.count {
                guard let cause = problems.firstIndex(where: { $0.kind == kind && $0.explains(problems[index]) }) else {
                    index += 1
                    continue
                }
                problems[cause].include(problems[index])
                problems.remove(at: index)
            }
        }
        return problems
    }
}

extension ProblemAnswer {
    /// The problems that can explain others, the most fundamental first. None explains itself or an earlier one.
    fileprivate static let rootCauseKinds: [Problem.Kind] = [
        .noUpstream, .tooFewNodes, .noMajority, .diskBroken, .diskStalled, .diskLow, .queueFull,
        .oauthFailed, .upstreamLoginFailed, .upstreamDown, .bounceStorm, .upstreamRefusing, .upstreamFailing,
        .upstreamOff, .upstreamQuotaSpent, .upstreamBudgetSpent, .upstreamBlocked, .sourceBlocked,
        .upstreamUnreachableHere,
        .senderRejected,
        .upstreamSaturated, .checkFailed, .journalOwnerless, .destinationDeferred,
    ]

    /// The ways in which nodes see one upstream's outage, the most telling first.
    private static let upstreamOutageKinds: [Problem.Kind?] = [
        .oauthFailed, .upstreamLoginFailed, .upstreamDown, .bounceStorm, .upstreamRefusing, .upstreamFailing,
    ]

    fileprivate mutating func include(_ effect: ProblemAnswer) {
        var effect = effect
        // These say that no cause is known.
        if [.deliveryStalled, .deliveryLate, .submissionsDeferred].contains(effect.kind) {
            (effect.automaticAction, effect.remedy) = (automaticAction, remedy)
        }
        includes = (includes ?? []) + [effect]
        if effect.isDegraded { severity = effect.severity }
    }

    fileprivate func explains(_ other: ProblemAnswer) -> Bool {
        let isDelay = other.kind == .deliveryStalled || other.kind == .deliveryLate
        // Nodes of 0.3.0 name the upstream only in the subject.
        let isSameUpstream = (upstream ?? subject) == (other.upstream ?? other.subject)
        let isSameReply = says != nil && says?.prefix(9) == other.says?.prefix(9)
        switch kind {
        case .noUpstream: return isDelay || other.kind == .submissionsDeferred
        case .tooFewNodes: return isDelay || [.submissionsDeferred, .versionSkew].contains(other.kind)
        case .noMajority: return isDelay || [.submissionsDeferred, .nodeDown, .storeBehind].contains(other.kind)
        case .diskBroken, .diskStalled:
            return isDelay && other.upstream == nil || [.submissionsDeferred, .noneMayFail].contains(other.kind)
        case .diskLow: return [.submissionsDeferred, .noneMayFail].contains(other.kind)
        case .queueFull: return other.kind == .submissionsDeferred
        case .journalOwnerless: return isDelay && other.upstream == nil
        case .checkFailed: return isDelay && upstream != nil && isSameUpstream
        case .upstreamOff: return isDelay && (isSameUpstream || other.kind == .deliveryStalled && other.says == nil)
        case .senderRejected: return isSameReply && (isDelay && isSameUpstream || other.kind == .bouncesDropped)
        case .destinationDeferred: return isDelay && other.says.map { summary.contains($0.prefix(9)) } == true
        // Without a reply, the storm is over and only its mail is still held.
        case .bounceStorm where says == nil: return false
        default: break
        }
        guard let rank = Self.upstreamOutageKinds.firstIndex(of: kind) else { return isDelay && isSameUpstream }
        if isSameReply, other.kind == .bouncesDropped || other.kind == .senderRejected && isSameUpstream { return true }
        // Mail that is only slow has no reply.
        if other.kind == .deliveryLate, other.says == nil, kind == .upstreamFailing { return true }
        // A degraded outage lets nothing through, so its deferrals are not the fault of the recipients' domains.
        if isDegraded, other.kind == .destinationDeferred || isDelay && other.upstream == nil { return true }
        // A bounce storm stays apart, because its held mail needs the operator even after the outage.
        let isLesserOutage =
            Self.upstreamOutageKinds.dropFirst(rank + 1).contains(other.kind) && other.kind != .bounceStorm
        // An upstream that is only slow may need the advice of `upstream-saturated`.
        let isBacklog = other.kind == .upstreamSaturated && (kind != .upstreamFailing || says != nil)
        // A canary's problem names a provider only if the canary got past the upstream.
        let isFailedTest = other.kind == .checkFailed || other.kind == .canaryFailed && other.subject == other.upstream
        return isSameUpstream && (isDelay || isLesserOutage || isBacklog || isFailedTest)
    }
}
