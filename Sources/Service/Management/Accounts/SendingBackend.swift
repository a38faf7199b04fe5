package import Campaigns
package import MailAPI
package import MailEvents
package import NodeServices
package import Primitives
package import SendingAPI
package import Submission

/// Gives the sending API access to the cluster's services.
package struct SendingBackend: SendingCluster {
    package let requestCounts = RequestCounts()
    let services: NodeServices
    private let broadcastHost: BroadcastHost

    package init(_ services: NodeServices, _ broadcasts: BroadcastHost) {
        (self.services, self.broadcastHost) = (services, broadcasts)
    }

    package func account(of key: SendingKey, client: String) -> any Account {
        KeyAccount(services: services, broadcastHost: broadcastHost, key: key, clientAddress: client)
    }

    package func closedBatches(among ids: Set<String>, of user: String) async throws(RequestError) -> Set<String> {
        do throws(ServiceError) {
            return try await ClosedBatches.find(among: ids, of: user, in: services)
        } catch {
            throw RequestError(.notNow, error.text)
        }
    }

    package func record(_ events: [MailEvent]) async {
        let log = await services.state.eventServices().log
        // The result can be ignored, because the store logs any failure and `status` shows it.
        _ = await log.append(events, within: .zero)
    }

    package func deliveryStatus(of id: MessageID, user: String) async throws -> DeliveryStatus? {
        guard let message = try await services.sentMessage(id, user: user) else { return nil }
        let recipients = message.recipients.map { recipient in
            var one = DeliveryStatus.Recipient(
                address: recipient.address, state: recipient.state == .scheduled ? "waiting" : recipient.state.rawValue,
                changed: recipient.changedAt?.rfc3339, reply: recipient.reply)
            (one.confirmed, one.opens, one.clicks) = (
                recipient.deliveryConfirmedAt?.rfc3339, recipient.opens, recipient.clicks
            )
            (one.delayed, one.delayedReply) = (recipient.delay?.time.rfc3339, recipient.delay?.reply)
            return one
        }
        var status = DeliveryStatus(
            id: id.description, accepted: id.ulid.time.rfc3339, messageId: message.messageID, recipients: recipients)
        status.labels = message.labels.isEmpty ? nil : message.labels
        return status
    }
}
