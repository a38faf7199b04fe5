package import Cluster
package import Node
package import Primitives
package import Relay

/// What `baton backup` and `baton restore` read on one node, apart from the history and the store.
package protocol BackupAccess: Sendable {
    /// The cluster records of one kind, including tombstones, in no particular order.
    func records(ofKind kind: String) async -> [ClusterRecord]
    /// Allocates ids that are higher than those of all messages that this node has accepted.
    func allotMessageIDs(_ count: Int) async -> [MessageID]
    func storedFields(of message: MessageStatus) async -> [String]?
    func finishedAddresses(of ids: Set<MessageID>) async throws -> [MessageID: Set<String>]
    /// Returns the status and options of each message, or nil for one that is not queued.
    func queuedMessages(_ ids: [MessageID]) async -> [(status: MessageStatus, options: EnvelopeOptions)?]
}

extension RelayHandle: BackupAccess {
    package func records(ofKind kind: String) async -> [ClusterRecord] {
        await read { node, _ in node.allRecords(ofKind: kind) }
    }

    package func allotMessageIDs(_ count: Int) async -> [MessageID] {
        await read { node, now in (0..<count).map { _ in node.allotMessageID(at: now) } }
    }

    package func queuedMessages(_ ids: [MessageID]) async -> [(status: MessageStatus, options: EnvelopeOptions)?] {
        await read { node, now in
            ids.map { id in
                guard let status = node.message(id, at: now), let options = node.envelopeOptions(of: id) else {
                    return nil
                }
                return (status, options)
            }
        }
    }
}
