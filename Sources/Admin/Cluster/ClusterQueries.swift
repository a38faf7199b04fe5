internal import EventStore
internal import MailAPI
package import MailEvents
package import Primitives
internal import Relay
package import SendingAPI

/// Typed queries about messages, which merge the results of all nodes. The admin API and the sending API share them. The
/// queries themselves are in the folders Accounts, Queue and History.
struct ClusterQueries: Sendable {
    enum Reach { case local, cluster }

    let services: NodeServices
    let reach: Reach
}

extension NodeServices: SendingCluster {
    package func record(_ events: [MailEvent]) async {
        guard let log = await eventServices()?.log else { return }
        // The store logs a failure, and `status` shows it.
        _ = await log.append(events, within: .zero)
    }

    package func deliveryStatus(of id: MessageID, user: String) async throws -> DeliveryStatus? {
        guard let message = try await ClusterQueries(services: self, reach: .cluster).sentMessage(id, user: user) else {
            return nil
        }
        let recipients = message.recipients.map { recipient in
            DeliveryStatus.Recipient(
                address: recipient.address, state: recipient.state == .scheduled ? "waiting" : recipient.state.rawValue,
                changed: recipient.changed?.rfc3339, reply: recipient.reply)
        }
        var status = DeliveryStatus(
            id: id.description, accepted: id.ulid.time.rfc3339, messageId: message.messageID, recipients: recipients)
        status.labels = message.labels.isEmpty ? nil : message.labels
        return status
    }
}
