internal import EventLoop
package import EventStore
internal import Feedback
internal import MailEvents
internal import MailHistory
internal import Primitives
internal import Routing
internal import SMTP
internal import Synchronization

package struct EventServices: Sendable {
    package let log: EventLog
    package let unsubscriptions: Unsubscriptions
    package let trackingKeys: TrackingKeyStore
}

extension RelayHandle {
    package var deliveryReportingUpstreams: Set<String> { host.eventSettings.withLock { $0.reportingUpstreams } }

    package func eventServices() async -> EventServices {
        await onLoop { [host] in
            // A command may have added a webhook just now.
            host.eventHost.syncWebhookSenders()
            return EventServices(
                log: host.eventHost.eventLog, unsubscriptions: Unsubscriptions(store: host.storeHost.store),
                trackingKeys: host.storeHost.trackingKeys)
        }
    }
}

extension NodeHost {
    /// Stores upstreams' reports in the event log .
    func record(_ reports: [MatchedReport], on node: String) async -> ReportStorage {
        let log = await loop.perform { self.eventHost.eventLog }
        let (policy, reporting) = eventSettings.withLock { ($0.recipientPolicy, $0.reportingUpstreams) }
        let events = reports.map { report in
            var event = MailEvent(report.record, user: report.user, node: node)
            // An application would stop writing to the whole group after a hard bounce.
            if event.kind == .bounced, report.concernsForwardedAddress { event.cause = .soft }
            // If the mail was first sent to an upstream without feedback, that `250` has already produced a delivery event.
            let interceptRepeat =
                event.kind == .delivered
                && report.notes.contains { $0.kind == .resent && !reporting.contains($0.upstream) }
            // Senders must not learn of the archive copy.
            let isArchive = policy.isArchive(Address(parsed: report.record.recipient))
            let isDoubtful = event.kind == .unsubscribed && !report.isRecipientVerified
            if event.kind == .complained { event.report?.source += MailNote.uncountedSuffix }
            if interceptRepeat || isDoubtful || isArchive || report.record.isSuperseded || report.isDuplicate
                || report.event.isBounceWithoutRecipient
            {
                event.kind = .relayed
            }
            return event
        }
        do throws(DatabaseError) {
            return try await log.commit(events) ? .onMajority : .onThisNode
        } catch {
            return .failed(error.description)
        }
    }

    /// Returns whether a majority has the reports that this node has stored so far.
    func confirmReports() async -> Bool { await loop.perform { self.eventHost.eventLog }.awaitMajority() }
}

extension MailEvent {
    init(_ record: FeedbackRecord, user: String, node: String) {
        let text = String(decoding: record.text, as: UTF8.self)
        let kind: Kind =
            switch record.kind {
            case .delivered: .delivered
            case .deferred: .deferred
            case .bounced: .bounced
            case .complained: .complained
            case .unsubscribed: .unsubscribed
            }
        self.init(
            kind, of: MessageFacts(record.message, user: user, flags: .partial),
            to: String(decoding: record.recipient, as: UTF8.self), at: record.receivedAt,
            serial: kind == .deferred ? MailEvent.serial(of: record.eventID + text) : 1)
        (upstream, code, enhanced, reply) = (
            record.upstream, record.code ?? 0, record.enhanced?.description ?? "", text
        )
        var report = UpstreamReportDetails(kind: kind.rawValue, at: record.occurredAt)
        (report.source, report.host, report.node) = (record.arrivalChannel, record.remoteHost, node)
        report.isSuperseded = record.isSuperseded
        self.report = report
        if kind == .unsubscribed { linkOrListName = MailingList.wildcardName }
        guard kind == .bounced else { return }
        cause = Cause(of: record)
        if record.cause?.isProviderSuppression == true { self.kind = .suppressed }
    }
}

extension MailEvent.Cause {
    fileprivate init(of bounce: FeedbackRecord) {
        let hasReply = bounce.cause?.dependsOnReplyText(hasCodes: bounce.code != nil || bounce.enhanced != nil) ?? true
        switch bounce.cause {
        case .earlierBounce: self = .suppression
        case .earlierComplaint: self = .complaint
        case .earlierUnsubscribe: self = .unsubscribe
        case let cause where hasReply && cause?.mayBeHardBounce != false:
            self.init(
                bounce: String(decoding: bounce.text, as: UTF8.self), code: bounce.code,
                enhanced: bounce.enhanced?.description ?? "",
                isCalledHard: cause == .address)
        case let cause: self = cause == .address ? .hard : .soft
        }
    }
}
