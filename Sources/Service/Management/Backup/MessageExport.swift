internal import FoundationEssentials
internal import Journal
package import NodeServices
internal import Primitives
internal import QueueControl
package import Submission

// An export carries a message's options, holds and stored fields in the form of a backup, but without the content.

extension NodeServices {
    /// `GET /api/v1/queue/ID/stored`. Any node with a copy of the message can respond.
    package func storedMessage(_ id: String, isLocal: Bool) async throws(ServiceError) -> BackupMessage {
        let id = MessageID(try Parse.id(id, "id"))
        if let (message, options) = await backup.queuedMessages([id])[0],
            let fields = await backup.storedFields(of: message)
        {
            return BackupMessage(message, options, fields: fields)
        }
        let peers = await gatherFromPeers(
            Endpoints.storedMessage[id.description], from: isLocal ? [] : otherNodes(), timeout: PeerTimeout.listing)
        if let found = peers.responses.first { return found.answer }
        throw await QueueService(self, reach: isLocal ? .local : .cluster)
            .absence("no node can read the message \(id)", silent: peers.silent)
    }
}

extension BackupMessage {
    package var withoutContent: BackupMessage {
        var copy = self
        copy.content = Data()
        return copy
    }

    /// Whether the labels have filled a template, which makes them content.
    package var hasTemplateData: Bool { StoredField.templated.occurs(in: StoredField.decodeFromExport(fields ?? [])) }
}

extension ImportedMessage {
    /// Recipients are matched by address, because the operator may have edited them in the exported file.
    package mutating func copyStoredState(_ exported: BackupMessage) throws(ServiceError) {
        var stored = exported
        let known = Dictionary(stored.recipients.map { ($0.address, $0) }) { first, _ in first }
        stored.recipients = recipients.map { known[$0] ?? .init(address: $0) }
        (options, storedFields, holds) = (stored.options, stored.fields ?? [], try stored.holds())
    }
}
