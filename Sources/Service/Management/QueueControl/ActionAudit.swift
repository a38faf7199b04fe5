internal import NodeServices

extension QueueService {
    /// Audits what an action has changed, or the content that its dry run has revealed.
    func audit(_ asked: QueueActionRequest, _ answer: QueueActionAnswer, by caller: Caller) async {
        if let change = AuditedChange(asked, answer) { await services.audit(change, by: caller) }
        guard let ids = answer.groups?.revealedMessageIDs, !ids.isEmpty else { return }
        await services.auditContentAccess(of: ids, as: "author", by: caller)
    }
}

extension AuditedChange {
    /// The audit entry for a queue action; nil if the action certainly changed nothing.
    fileprivate init?(_ asked: QueueActionRequest, _ answer: QueueActionAnswer) {
        let (done, unknown) = (QueueActionAnswer.doneOutcomes, QueueActionAnswer.unknownOutcomes)
        func sum(_ names: [String]) -> Int { names.reduce(0) { $0 + answer.outcomes[$1, default: 0] } }
        let isBulk = (asked.ids ?? []).isEmpty
        // A node that did not respond may have acted.
        let silent = isBulk ? answer.silent : []
        guard !answer.dryRun, sum(done + unknown) > 0 || answer.notResent != nil || !silent.isEmpty else { return nil }
        var parts = (asked.filter?.query.items ?? []).map { "\($0.name) \($0.value)" }.sorted()
        // A request that names only sent messages has discarded their copies.
        let ids = answer.affectedIDs.isEmpty ? asked.ids ?? [] : answer.affectedIDs
        if !isBulk { parts.insert(AuditedChange.abbreviatedList(ids, of: max(ids.count, sum(done + unknown))), at: 0) }
        var subject = parts.isEmpty ? "every message" : parts.joined(separator: ", ")
        if answer.verb == "redirect" { subject += " to \(asked.upstream ?? "")" }
        if answer.verb == "cancel", asked.now == true { subject += ", permanently" }
        if let count = answer.notResent { subject += ", \(count) sent and not to be resent" }
        if sum(unknown) > 0 { subject += ", \(sum(unknown)) unconfirmed" }
        if !silent.isEmpty { subject += ", no response from \(AuditedChange.abbreviatedList(silent))" }
        self.init(subject, count: sum(done), actionSuffix: answer.verb)
        if isBulk || ids.count > AuditedChange.maximumListedNames { messageIDs = ids }
    }
}
