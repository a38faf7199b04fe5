internal import EventLoop
internal import Feedback
internal import MailHistory
internal import Node
internal import Primitives
internal import SMTP
internal import SQLiteDatabase
internal import Suppressions

extension MatchedReport {
    /// Why the report unsubscribes the recipient from all lists of the sender; nil if it does not. Unlike a suppression, the
    /// unsubscribe does not affect mail that has neither a list nor `List-Unsubscribe`.
    var optOutOrigin: OptOut.Origin? {
        guard isRecipientVerified else { return nil }
        if record.kind == .unsubscribed || record.cause == .earlierUnsubscribe { return .recipient }
        return (record.kind == .complained || record.cause == .earlierComplaint) && isListMail ? .complaint : nil
    }
}

extension FeedbackRecorder {
    /// Stores the opt-outs among these reports. Returns the reason for a failure, or nil.
    func unsubscribe(after reports: [MatchedReport], _ gateway: any FeedbackGateway) async -> String? {
        var subjects: [Unsubscription: OptOut] = [:]
        for report in reports {
            guard let origin = report.optOutOrigin else { continue }
            let subject = Unsubscription(
                user: report.user, list: MailingList.wildcardName, address: report.noteSubject.address)
            subjects[subject] = OptOut(origin, at: Clock.wall()).merged(subjects[subject])
        }
        guard !subjects.isEmpty else { return nil }
        let unsubscriptions = await gateway.unsubscriptions()
        do throws(DatabaseError) {
            let known = try await unsubscriptions.find(Array(subjects.keys))
            let outcome = try await unsubscriptions.change(adding: subjects.map { ($0, $1.merged(known[$0])) })
            return outcome == .done ? nil : "too few nodes responded"
        } catch {
            return error.description
        }
    }
}
