package import HTTP
package import MailHistory

extension Endpoints {
    package static let storeAudit = Endpoint<[AuditEntry], DoneAnswer>.peerOnly("POST", "audit")
    package static let auditedMessages = Endpoint<Query<AuditedMessagesParameter>, HTTPResponse>.peerOnly(
        "GET", "audit/messages")
    package static let storeAuditedMessages = Endpoint<AuditedMessages, DoneAnswer>.peerOnly("POST", "audit/messages")
}

extension AuditedMessages: PeerRequest {}
extension AuditEntry: PeerRequest {}

package enum AuditedMessagesParameter: String, QueryParameter { case key, after }
