internal import EventLoop
package import EventStore
internal import Feedback
internal import MailEvents
internal import Primitives
internal import Routing
internal import SMTP
internal import Submission
internal import Synchronization

package struct EventServices: Sendable {
    package let log: EventLog
    package let unsubscriptions: Unsubscriptions
    package let trackingKeys: TrackingKeyStore
}

extension RelayHandle {
    /// Nil before cluster version 2.
    package func eventServices() async -> EventServices? {
        await onLoop { [host] in
            guard let store = host.store, let events = host.eventHost else { return nil }
            // A command may have added a webhook just now.
            events.followWebhooks()
            return EventServices(
                log: events.log, unsubscriptions: Unsubscriptions(store: store.store), trackingKeys: store.trackingKeys)
        }
    }
}

extension NodeHost {
    /// Stores upstreams' reports in the event log. Returns the reason for a failure, or nil.
    func recordEvents(_ reports: [(record: FeedbackRecord, user: String)]) async -> String? {
        guard let log = await loop.perform({ self.eventHost?.log }) else { return nil }
        let (isTracking, policy) = eventSettings.withLock { ($0.isTrackingOn, $0.recipients) }
        // Senders must not learn of the archive copy.
        let reports = reports.filter { !policy.isArchive(Address(parsed: $0.record.recipient)) }
        // Find messages that already have events, like tagged SMTP mail. Index errors must not block feedback; `status` shows them.
        let known = (try? await log.index.batches(of: Set(reports.map(\.record.message)))) ?? [:]
        let events = reports.filter { report in
            known[report.record.message] != nil || isTracking || keys.has(name: report.user)
                || log.webhooks.contains { $0.covers(user: report.user) }
        }.map { MailEvent($0.record, user: $0.user) }
        guard !events.isEmpty else { return nil }
        // A missing majority is not a failure: the events are on this node's disk, and replicate later.
        guard case .failure(let error) = await log.append(events, within: .seconds(2)) else { return nil }
        return error.description
    }
}

extension MailEvent {
    fileprivate init(_ record: FeedbackRecord, user: String) {
        let text = String(decoding: record.text, as: UTF8.self)
        let kind: Kind =
            switch record.kind {
            case .delivered: .delivered
            case .deferred: .deferred
            case .bounced: .bounced
            case .complained: .complained
            }
        self.init(
            kind, of: MessageFacts(record.message, user: user, flags: .partial),
            to: String(decoding: record.recipient, as: UTF8.self), at: record.heard,
            serial: kind == .deferred ? MailEvent.serial(of: record.eventID + text) : 1)
        (upstream, code, enhanced, reply) = (
            record.upstream, record.code ?? 0, record.enhanced?.description ?? "", text
        )
        if kind == .bounced {
            cause = Cause(bounce: text, code: record.code, enhanced: enhanced, isCalledHard: record.isHardBounce)
        }
    }
}
