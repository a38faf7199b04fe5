package import Node
internal import Primitives

/// One entry of the suppression list, as JSON. The keys are stable.
package struct SuppressionAnswer: Codable, Hashable, Sendable {
    /// `ann@example.net`, or `@example.net` for a whole domain.
    package var address: String
    /// `hand`, `bounce` or `complaint`.
    package var cause: String
    package var reason: String
    package var by: String
    package var upstream: String?
    /// The SMTP user or API key whose mail caused the entry.
    package var user: String?
    package var at: String
    /// Nil if it never expires.
    package var until: String?

    package init(_ entry: Suppression) {
        address = entry.address
        cause = entry.cause.rawValue
        reason = entry.reason
        by = entry.by
        upstream = entry.upstream.isEmpty ? nil : entry.upstream
        user = entry.user.isEmpty ? nil : entry.user
        at = entry.at.rfc3339
        until = entry.expiresAt?.rfc3339
    }
}

/// `GET /api/v1/suppressions`. The entries are sorted by address.
package struct SuppressionsAnswer: Codable, Hashable, Sendable {
    package var matched: Int
    package var suppressions: [SuppressionAnswer]
    /// The `after` of the next page; nil on the last one.
    package var next: String?

    package init(matched: Int, suppressions: [SuppressionAnswer], next: String?) {
        self.matched = matched
        self.suppressions = suppressions
        self.next = next
    }
}

/// The body of `POST /api/v1/suppressions`, which adds or replaces entries, and of its `/remove`, which reads only `address`.
package struct SuppressionsRequest: Codable, Hashable, Sendable {
    package enum CodingKeys: CodingKey { case suppressions, by, reason, until, dryRun }

    package struct Entry: Codable, Hashable, Sendable {
        enum CodingKeys: CodingKey { case address, reason, cause, until, upstream, at }

        package var address: String
        package var reason: String?
        package var cause: String?
        package var until: String?
        package var upstream: String?
        package var at: String?

        package init(address: String) { self.address = address }
    }

    package var suppressions: [Entry]
    package var by: String?
    /// The default for entries without a reason.
    package var reason: String?
    /// The default expiry for entries: a duration, date or time. Nil means that they never expire.
    package var until: String?
    package var dryRun: Bool?

    package init(_ suppressions: [Entry]) { self.suppressions = suppressions }
}

/// The result of a change. A refused entry does not keep the others from being written.
package struct SuppressionsChangeAnswer: Codable, Hashable, Sendable {
    package struct RefusedEntry: Codable, Hashable, Sendable {
        /// Its index in the request.
        package var index: Int
        package var address: String
        package var text: String
    }

    package var dryRun: Bool
    /// The number of new entries.
    package var added: Int
    /// The number of replaced entries.
    package var changed: Int
    package var removed: Int
    package var refused: [RefusedEntry]
    /// The number of entries that stay as they are, because they are stricter than the new ones; nil if there are none.
    package var kept: Int?
}

/// `GET /api/v1/suppressed-mail`.
package struct SuppressedMailAnswer: Codable, Hashable, Sendable {
    /// The number of queued messages that still have one of the addresses as a recipient.
    package var messages: Int
    /// The nodes whose messages are missing from the count.
    package var silent: [String]
}
