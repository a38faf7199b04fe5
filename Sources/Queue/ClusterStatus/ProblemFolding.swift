internal import Node

extension [ProblemAnswer] {
    /// Shows each incident once: a problem that follows from another moves into that one's `includes`.
    var groupedByRootCause: [ProblemAnswer] {
        var problems = self
        for rank in Set(compactMap(\.traits.rank)).sorted() {
            var index = 0
            while index < problems.count {
                guard let cause = problems.firstIndex(where: { $0.traits.rank == rank && $0.explains(problems[index]) })
                else {
                    index += 1
                    continue
                }
                problems[cause].include(problems[index])
                problems.remove(at: index)
            }
        }
        return problems.filter { $0.past == nil || $0.includes != nil }
    }
}

extension ProblemAnswer {
    fileprivate mutating func include(_ effect: ProblemAnswer) {
        guard effect.past == nil else { return }
        var effect = effect
        if effect.traits.flags.contains(.lacksCause) {
            (effect.automaticAction, effect.remedy, effect.steps) = (automaticAction, remedy, steps)
        }
        includes = (includes ?? []) + [effect]
        if effect.isDegraded { severity = effect.severity }
        guard let mention = effect.traits.inCause else { return }
        let text = "\(effect.name): \(effect.summary)" + (mention == .effect ? "; \(effect.effect)" : "")
        consequences = (consequences ?? []) + [text]
    }

    fileprivate func explains(_ other: ProblemAnswer) -> Bool {
        guard let kind = other.kind else { return false }
        let facts: [(Problem.Traits.Conditions, Bool)] = [
            (.sameUpstream, upstream != nil && upstream == other.upstream),
            (.sameReply, says != nil && says?.replyCodes == other.says?.replyCodes),
            (.noUpstream, other.upstream == nil), (.noProvider, other.provider == nil), (.noReply, other.says == nil),
            (.causeHasReply, says != nil), (.causeIsDegraded, isDegraded),
        ]
        let met = Problem.Traits.Conditions(facts.filter(\.1).map(\.0))
        return traits.explains.contains { $0.kinds.contains(kind) && met.isSuperset(of: $0.conditions) }
    }
}
