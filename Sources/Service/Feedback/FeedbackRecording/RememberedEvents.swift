internal import Feedback
internal import MailHistory
internal import Routing
internal import SMTP

/// A provider does not say which event it remembers, but the history may have it.
extension FeedbackRecorder {
    /// Keeps a remembered event from doing more than the original did.
    func reclassifyProviderSuppressions(_ reports: inout [MatchedReport]) async {
        let remembered = reports.indices.filter {
            [.earlierBounce, .earlierComplaint].contains(reports[$0].record.cause)
        }
        guard !remembered.isEmpty, historyFollower.isEnabled else { return }
        let queries = remembered.map { index in
            var query = MailQuery()
            query.to = reports[index].noteSubject.address
            return query
        }
        await historyFollower.catchUp()
        let found = await queryHistory { history throws(DatabaseError) in try history.find(each: queries) }
        for (index, rows) in zip(remembered, found ?? []) {
            reports[index].followsListComplaint = rows.contains {
                !$0.notes(.complained).isEmpty && $0.notes.contains(where: \.marksListMail)
            }
            guard reports[index].record.cause == .earlierBounce, !reports[index].followsListComplaint else { continue }
            let bounces = rows.flatMap { $0.notes(.bounced) }.filter { $0.upstream == reports[index].record.upstream }
            if bounces.first(where: { $0.isSuperseded || $0.code != 0 })?.isUnrelatedToAddress == true {
                (reports[index].event.cause, reports[index].record.cause) = (.provider, .provider)
            }
        }
    }
}

extension MailNote {

    /// Whether this bounce had a cause other than the address, such as a block or a full mailbox.
    fileprivate var isUnrelatedToAddress: Bool {
        guard !isSuperseded, let spoken = QuotedReply(reply.utf8) else { return isSuperseded }
        let meaning = ReplyClassifier.standard.classify(
            code: code, enhanced: spoken.enhanced?.description ?? "",
            text: String(decoding: spoken.text, as: UTF8.self), provider: nil, stage: nil)
        return !meaning.allowsHardBounce(status: spoken.enhanced)
    }
}
