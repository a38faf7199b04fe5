package import Node

/// Who calls a service, and why.
package struct Caller: Sendable {
    package let name: String
    package let reason: String
    /// The client's address, or `socket`. Nil if another node forwarded the request; that node writes the audit entry.
    package let clientAddress: String?
    /// The action name under which the audit log records the caller's changes.
    package let auditAction: String?

    package init(name: String, reason: String, clientAddress: String?, auditAction: String?) {
        (self.name, self.reason, self.clientAddress, self.auditAction) = (name, reason, clientAddress, auditAction)
    }
}

/// Whether a query covers only this node's data, or merges the results of all nodes.
package enum QueryScope: Sendable { case local, cluster }

/// A feature's operations on behalf of one caller. Both HTTP APIs create one for each request.
package protocol Service: Sendable {
    var services: NodeServices { get }
    var caller: Caller { get }
}

extension Service {
    package func audit(_ change: AuditedChange) async { await services.audit(change, by: caller) }

    package func auditAndRequireMajority(_ outcome: RecordOutcome, as change: AuditedChange) async throws(ServiceError)
    {
        try await services.auditAndRequireMajority(outcome, as: change, by: caller)
    }
}

/// The result of a command.
package struct DoneAnswer: Codable, Hashable, Sendable {
    package var done: Bool
    package var text: String
    /// The nodes that did not respond.
    package var silent: [String]

    package init(done: Bool = true, text: String, silent: [String] = []) {
        (self.done, self.text, self.silent) = (done, text, silent)
    }
}
