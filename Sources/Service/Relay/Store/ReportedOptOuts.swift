internal import EventLoop
internal import Feedback
internal import MailHistory
internal import Node
internal import Primitives
package import SMTP
internal import SQLiteDatabase
internal import Store
package import Submission

extension MatchedReport {
    /// Why the report unsubscribes the recipient from all lists of the sender; nil if it does not. Unlike a suppression, the
    /// unsubscribe does not affect mail that has neither a list nor `List-Unsubscribe`.
    var optOutOrigin: OptOut.Origin? {
        guard isRecipientVerified else { return nil }
        if record.kind == .unsubscribed || record.cause == .earlierUnsubscribe { return .recipient }
        return (record.kind == .complained || record.cause == .earlierComplaint) && isListMail ? .complaint : nil
    }
}

extension NodeHost {
    /// Passes reports to the node, and waits until it has tried to store the resulting suppressions. Returns false if there are
    /// none. Thread-safe.
    func applyFeedback(_ events: [FeedbackEvent]) async -> Bool {
        guard events.contains(where: { $0.kind == .bounced || $0.kind == .complained }) else {
            loop.post { _ in self.feed(events.map(NodeEvent.feedback)) }
            return false
        }
        return await loop.perform { [self] in
            for var event in events {
                // If the provider remembers a complaint about list mail, other mail must stay possible.
                if event.cause?.isProviderSuppression == true, !event.isRecordedAsUnsubscribe {
                    event.isRecordedAsUnsubscribe =
                        await consent(of: event.recipient, toList: MailingList.wildcardName, user: event.user)
                        == .complained
                }
                feed(.feedback(event))
            }
            guard storeHost.suppressions.hasPendingChanges else { return false }
            // `confirmSuppressions` reports a failure.
            _ = await storeHost.suppressions.flush()
            return true
        }
    }

    /// Returns whether this node's automatic suppressions so far reached a majority in time. Thread-safe.
    func confirmSuppressions() async -> Bool {
        // Shorter than providers wait for a response.
        let timeout = Duration.seconds(5)
        return await loop.perform { [self] in
            guard await storeHost.suppressions.flush() else { return false }
            // No sender waits for this response, so a distant node need not slow every report.
            return await storeHost.store.waitUntilDurable(within: timeout)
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
        let unsubscriptions = Unsubscriptions(store: await loop.perform { self.storeHost.store })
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
