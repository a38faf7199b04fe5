package import MailHistory

package struct AuditAnswer: Codable, Hashable, Sendable {
    /// Newest first.
    package var entries: [AuditEntry]
    package var silent: [String]
    /// Pass this as `before` to get the next page; nil on the last page.
    package var next: String?

    package init(entries: [AuditEntry], silent: [String]) { (self.entries, self.silent) = (entries, silent) }
}
