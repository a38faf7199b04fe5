package import MailAPI
package import MailEvents
package import MailHistory
package import Primitives
package import Submission

/// The cluster operations that the sending API depends on.
package protocol SendingCluster: Sendable {
    /// Runs `work` while no other request in the cluster holds this idempotency key, and passes it any response that a peer has.
    /// Nil if another request did not finish in time.
    func withIdempotencyKeyClaim<Value>(on name: String, _ work: (StoredResponse?) async -> Value) async -> Value?
    /// Commits the entry to a journal, from which all nodes add it to their idempotency logs. Returns whether it could.
    func note(_ entry: StoredResponse) async -> Bool
    /// Waits until the other nodes have the entry, so that any of them answers a retry the same way.
    func replicate(_ entry: StoredResponse) async
    /// Looks up an entry of the idempotency log, on this node or on the nodes that store it.
    func findStoredResponse(_ name: String) async -> StoredResponse?
    /// Adds events that do not come from a journal to the event log, if the cluster has one.
    func record(_ events: [MailEvent]) async
    /// Nil if no node knows the message, or it belongs to another user. Throws if the history cannot be read.
    func deliveryStatus(of id: MessageID, user: String) async throws -> DeliveryStatus?
    /// Those of the user's batches that accept no more mail.
    func closedBatches(among ids: Set<String>, of user: String) async throws(RequestError) -> Set<String>
    /// - Parameter client: The address that the audit log records.
    func account(of key: SendingKey, client: String) -> any Account
    var requestCounts: RequestCounts { get }
}

/// The response to `GET /api/v1/messages/ID`.
package struct DeliveryStatus: Encodable, Sendable {
    package struct Recipient: Encodable, Sendable {
        var address: String
        var state: String
        var changed: String?
        var reply: String?
        package var confirmed, delayed, delayedReply: String?
        package var opens, clicks: Int?

        package init(address: String, state: String, changed: String? = nil, reply: String) {
            self.address = address
            self.state = state
            self.changed = changed
            self.reply = reply.isEmpty ? nil : reply
        }
    }

    var id: String
    var accepted: String
    var messageId: String
    var recipients: [Recipient]
    package var labels: [String]?

    package init(id: String, accepted: String, messageId: String, recipients: [Recipient]) {
        self.id = id
        self.accepted = accepted
        self.messageId = messageId
        self.recipients = recipients
    }
}
