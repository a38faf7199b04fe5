internal import EventLoop
internal import Feedback
internal import MailHistory
internal import Node
internal import Primitives
package import SMTP
internal import SQLiteDatabase
package import Submission

extension MatchedReport {
    /// Why the report unsubscribes the recipient from all lists of the sender; nil if it does not. Unlike a suppression, the
    /// unsubscribe never expires, and does not affect mail that belongs to no list.
    var optOutOrigin: OptOut.Origin? {
        guard isRecipientVerified else { return nil }
        if record.kind == .unsubscribed || record.cause == .earlierUnsubscribe { return .recipient }
        return (record.kind == .complained || record.cause == .earlierComplaint) && isListMail ? .complaint : nil
    }
}

extension NodeHost {
    /// Passes a report to the node. Thread-safe.
    func applyFeedback(_ event: FeedbackEvent) {
        guard event.cause?.isProviderSuppression == true, !event.isRecordedAsUnsubscribe else {
            return loop.post { _ in self.feed(.feedback(event)) }
        }
        loop.spawn { [self] _ in
            // If the provider remembers a complaint about list mail, other mail must stay possible.
            var event = event
            event.isRecordedAsUnsubscribe =
                await consent(of: event.recipient, toList: MailingList.wildcardName, user: event.user) == .complained
            feed(.feedback(event))
        }
    }

    /// Stores the opt-outs among these reports. Returns the reason for a failure, or nil.
    func unsubscribe(after reports: [MatchedReport]) async -> String? {
        var subjects: [Unsubscription: OptOut] = [:]
        for report in reports {
            guard let origin = report.optOutOrigin else { continue }
            let subject = Unsubscription(
                user: report.user, list: MailingList.wildcardName, address: report.noteSubject.address)
            subjects[subject] = OptOut(origin, at: Clock.wall()).merged(subjects[subject])
        }
        guard !subjects.isEmpty else { return nil }
        guard let unsubscriptions = await loop.perform({ self.unsubscriptions }) else {
            // Lists do not exist before cluster version 2.
            return await loop.perform { self.withNode { $0.mayWrite(2) } } ? "the store is not open" : nil
        }
        do throws(DatabaseError) {
            let known = try await unsubscriptions.find(Array(subjects.keys))
            let outcome = try await unsubscriptions.change(adding: subjects.map { ($0, $1.merged(known[$0])) })
            return outcome == .done ? nil : "too few nodes responded"
        } catch {
            return error.description
        }
    }

    package func consent(of address: Address, toList list: String, user: String) async -> ListConsent {
        let keys = withNode { $0.unsubscriptionKeys(of: [address.description], list: list, user: user) }
        let found = keys.isEmpty ? [] : await lookUpSuppressions(keys).values.compactMap(OptOut.init(stored:))
        return found.isEmpty ? .given : found.contains { $0.origin == .complaint } ? .complained : .unsubscribed
    }
}
