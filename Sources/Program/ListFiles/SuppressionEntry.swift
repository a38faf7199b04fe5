internal import Primitives

/// A row of `suppressions import`.
package struct SuppressionEntry: Equatable, Sendable {
    package var line: Int
    package var address: String
    package var reason, cause, until, upstream, at: String?

    /// Nil for someone who has not opted out.
    package init?(_ row: ImportFile.Row) {
        guard row.consent ?? .unsubscribed == .unsubscribed else { return nil }
        (line, address, cause, reason) = (row.line, row.address, row.fields[.cause]?.lowercased(), row.fields[.reason])
        (until, upstream, at) = (row.fields[.until], row.fields[.upstream], row.fields[.at])
        // SES puts the cause into its `Reason` field.
        if cause == nil, let word = reason?.lowercased(), ["bounce", "complaint"].contains(word) {
            (cause, reason) = (word, nil)
        }
    }

    /// Sorts by address, so that consecutive entries go to the same page of the store's index; in random order, each would rewrite
    /// a different page. Repeated addresses keep their order.
    package static func sorted(_ entries: [SuppressionEntry]) -> [SuppressionEntry] {
        entries.enumerated().map { ($1.address.inLowerCase, $0) }.sorted(by: <).map { entries[$0.1] }
    }
}
