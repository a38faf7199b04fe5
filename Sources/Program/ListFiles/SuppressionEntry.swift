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

extension ImportFile {
    /// Why `suppressions import` skips the row. A provider's table of invalid addresses may well have `@gmail.com`, which would
    /// stop all mail to that domain. So a table must say that an operator chose the entry, as Baton's export does.
    package func suppressionSkipReason(of row: Row) -> String? {
        guard row.skipReason == nil, row.isWholeDomain, columns.count > 1, row.fields[.cause]?.lowercased() != "hand"
        else { return row.skipReason }
        return "expected a name before the @ of \(row.address.prefix(100)); "
            + "to suppress the whole domain, use baton suppressions add"
    }
}

extension ImportFile.Row {
    package var isWholeDomain: Bool { address.hasPrefix(bytes: "@") }
}
