package import MailHistory

package struct AuditAnswer: Codable, Hashable, Sendable {
    /// Newest first.
    package var entries: [AuditEntry]
    package var silent: [String]

    package init(entries: [AuditEntry], silent: [String]) { (self.entries, self.silent) = (entries, silent) }
}
