internal import HTTP
internal import Node
package import Primitives
package import SendingAPI

/// Typed queries about messages, which merge the results of all nodes. The admin API and the sending API share them. The
/// queries themselves are in the folders Queue and History.
struct ClusterQueries: Sendable {
    enum Reach { case local, cluster }

    let services: NodeServices
    let reach: Reach
}

extension NodeServices: SendingCluster {
    package func deliveryStatus(of id: MessageID, user: String) async throws -> DeliveryStatus? {
        let queries = ClusterQueries(services: self, reach: .cluster)
        var status: DeliveryStatus?
        var failure: BadRequest?
        do throws(BadRequest) {
            status = history == nil ? nil : try await queries.statusInHistory(id, user: user)
        } catch {
            failure = error
        }
        // The history lags a moment behind the queue, and may be disabled or unreadable.
        if status == nil { status = try await queries.statusInQueue(id, user: user) }
        guard var status else {
            if let failure { throw failure }
            return nil
        }
        status.labels = await queries.trace(id).trace?.labels
        return status
    }
}

extension ClusterQueries {
    fileprivate func statusInHistory(_ id: MessageID, user: String) async throws(BadRequest) -> DeliveryStatus? {
        let rows = try await mail(id: id.description, limit: AdminAPI.maximumListed).mail.filter { $0.user == user }
        guard let first = rows.first else { return nil }
        let recipients = rows.sorted { $0.index < $1.index }.map { row in
            let reply = [row.code.map { "\($0)" }, row.reply].compactMap(\.self).joined(separator: " ")
            return DeliveryStatus.Recipient(
                address: row.recipient, state: row.state, changed: row.changed, reply: reply)
        }
        return DeliveryStatus(
            id: first.id, accepted: first.accepted, messageId: first.messageId, recipients: recipients)
    }

    fileprivate func statusInQueue(_ id: MessageID, user: String) async throws(BadRequest) -> DeliveryStatus? {
        guard let message = try await list(.init(), ids: [id.description], limit: 1).messages.first,
            message.user == user
        else { return nil }
        return DeliveryStatus(
            id: message.id, accepted: message.accepted, messageId: message.messageId,
            recipients: message.recipients.map { .init(address: $0.address, state: "waiting", reply: $0.lastReply) })
    }
}
