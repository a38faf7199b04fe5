internal import EventLoop
internal import Feedback
internal import MailHistory
internal import Node
internal import Primitives
package import SMTP
internal import SQLiteDatabase
package import Submission

extension MatchedReport {
    /// Whether this is a complaint about list mail, which unsubscribes the recipient from all lists of the sender. Unlike a
    /// suppression, the unsubscribe never expires, and does not affect mail that belongs to no list.
    var endsListMail: Bool { record.kind == .complained && isCertain && hasList }
}

extension NodeHost {
    /// Unsubscribes recipients who complained about list mail. Returns the reason for a failure, or nil.
    func unsubscribeComplainants(of reports: [MatchedReport]) async -> String? {
        let subjects = reports.filter(\.endsListMail).map {
            Unsubscription(user: $0.user, list: MailingList.all, address: $0.subject.address)
        }
        guard !subjects.isEmpty else { return nil }
        guard let unsubscriptions = await loop.perform({ self.unsubscriptions }) else { return "the store is not open" }
        do throws(DatabaseError) {
            let (known, optOut) = (try await unsubscriptions.find(subjects), OptOut(.complaint, at: Clock.wall()))
            let outcome = try await unsubscriptions.change(adding: subjects.map { ($0, optOut.following(known[$0])) })
            return outcome == .done ? nil : "too few nodes responded"
        } catch {
            return error.description
        }
    }

    package func consent(of address: Address, toList list: String, user: String) async -> ListConsent {
        let keys = borrow { $0.unsubscriptionKeys(of: [address.description], list: list, user: user) }
        let found = keys.isEmpty ? [] : await lookUpSuppressions(keys).values.compactMap(OptOut.init(stored:))
        return found.isEmpty ? .given : found.contains { $0.origin == .complaint } ? .complained : .unsubscribed
    }
}
