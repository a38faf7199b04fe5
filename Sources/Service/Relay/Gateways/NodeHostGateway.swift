package import Authentication
internal import EventLoop
package import Node
internal import Platform
package import Primitives
package import SMTP
package import Submission
internal import Suppressions
package import Tracking

/// The node's interface for SMTP sessions and the submission pipeline. The methods that wait for the node are in
/// `NodeHost.swift`.
extension NodeHost: NodeGateway {
    package func readinessRefusal() -> Reply? { withNode { $0.readinessRefusal(at: Clock.now()) } }

    package func admission(for need: Admission.Need) -> Admission {
        withNode { $0.admission(for: need, at: Clock.now()) }
    }

    package func suspensionReply(forSender sender: Address?, user: String) -> Reply? {
        withNode { $0.suspensionReply(forSender: sender, user: user, at: Clock.now()) }
    }

    package func blockedRecipientReply(for address: Address, stored: SuppressionLookupResult) -> Reply? {
        withNode { $0.blockedRecipientReply(for: address, stored: stored, at: Clock.now()) }
    }

    package func suspensionReply(to address: Address) -> Reply? {
        withNode { $0.suspensionReply(to: address, at: Clock.now()) }
    }

    package func suppression(of address: Address, stored: SuppressionLookupResult) -> Suppression? {
        withNode { $0.suppression(atSubmissionTo: address, stored: stored, at: Clock.now()) }
    }

    package func suppressionKeys(of address: Address) -> [String] { withNode { $0.keysToCheck(atRCPT: address) } }

    package func lookUpSuppressions(_ keys: [String]) async -> SuppressionLookupResult {
        await storeHost.suppressions.lookUp(keys)
    }

    package func consent(of address: Address, toList list: String, user: String) async -> ListConsent {
        let keys = withNode { $0.unsubscriptionKeys(of: [address.description], list: list, user: user) }
        let found = keys.isEmpty ? [] : await lookUpSuppressions(keys).values.compactMap(OptOut.init(stored:))
        return found.isEmpty ? .given : found.contains { $0.origin == .complaint } ? .complained : .unsubscribed
    }

    package func allotMessageID() -> MessageID { withNode { $0.allotMessageID(at: Clock.now()) } }

    package func reportClientMissedReply(_ id: MessageID) { feed(.submitterGone(id)) }

    package func check(_ quota: Quota) -> HourlyUserQuota.ReservationResult { hourlyLimits?.check(quota) ?? .granted }

    package func charge(_ quota: Quota, messages: Int, recipients: Int) async -> HourlyUserQuota.ReservationResult {
        await hourlyLimits?.charge(quota, messages: messages, recipients: recipients) ?? .granted
    }

    package func withClientUsage<Result>(_ body: (inout ClientUsage) -> Result) -> Result {
        withNode { body(&$0.clients) }
    }

    package func ban(of network: String) -> Ban? { withNode { $0.ban(of: network, at: Clock.now()) } }

    package func add(_ ban: Ban) {
        guard withNode({ $0.banCount(at: Clock.now()) }) < Ban.maximumCount else { return }
        log(
            "banned", .warning,
            [.init("client", ban.address), .init("until", ban.until.rfc3339), .init("reason", ban.reason)])
        // The ban applies here at once and elsewhere with the next heartbeat, without waiting for a majority.
        feed(.writeRecords(takeTicket(), [ban.write]))
    }

    package func hasBounceWebhook(of user: String) -> Bool {
        eventHost.syncWebhookSenders()
        return eventHost.eventLog.webhooks.contains { $0.covers(user: user) && $0.events.contains(.bounced) }
    }

    package var trackingKeys: TrackingKeys { storeHost.trackingKeys.keys ?? TrackingKeys() }

    package var sendsDSNs: Bool { self.withNode { $0.sendsReports } }

    package var reportDomain: String? { feedbackRecorder?.reportDomain }

    package func reportAddressRefusal(for address: Address) -> Reply? {
        EnvelopeTagKeys.tag(in: address, on: self) == nil ? .noSuchReportAddress : nil
    }

    package func receive(report content: [UInt8], _ envelope: Envelope) async -> Reply {
        guard let address = envelope.recipients.first, let recorder = feedbackRecorder else {
            return .onlyReportsAccepted
        }
        guard let tag = EnvelopeTagKeys.tag(in: address, on: self) else { return .noSuchReportAddress }
        // Parsed off the loop, because the client controls how long that takes.
        let report = await readerThread.run {
            ReceivedReport(message: DotStuffing.unstuffed(content), hasNullSender: envelope.reversePath == nil)
        }
        guard let report else { return .onlyReportsAccepted }
        return await recorder.receive(report, about: tag)
    }
}
