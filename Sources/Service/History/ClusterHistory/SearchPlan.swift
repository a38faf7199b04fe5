package import NodeServices
internal import Primitives

/// Translates a free-text search into searches by single fields, which use the indexes .
package enum SearchPlan {
    /// Searches whose results are merged.
    package typealias Stage = [Query<MailParameter>]

    /// An id begins with 10 characters of time, so a shorter prefix would match unrelated mail.
    private static let minimumIDPrefixLength = 10
    private static let maximumTextBytes = 500

    /// The stages in order: exact matches, then the partial ones that need a scan. The first stage with a result ends the search.
    package static func stages(for parameters: Query<MailParameter>, hasSubjects: Bool) throws(ServiceError) -> [Stage]
    {
        var filters = parameters
        filters[.text] = nil
        func searches(by fields: [MailParameter], for value: String?) -> Stage {
            guard let value else { return [] }
            // A filter that the caller gave must not be replaced.
            return fields.filter { filters[$0] ?? value == value }.map { field in
                var search = filters
                search[field] = value
                return search
            }
        }
        guard let given = parameters[.text] else {
            // Baton's own 250 says "queued as" too.
            guard let id = parameters[.queueId], ULID(text: id) != nil else { return [[parameters]] }
            filters[.queueId] = nil
            return [[parameters], searches(by: [.id], for: id)]
        }
        let text = try searchText(in: given)
        let hasAtSign = text.contains(bytes: "@")
        let hasAddressFilter = filters[.to] != nil || filters[.from] != nil
        var exact = searches(by: [.messageId, .queueId], for: text) + searches(by: [.id], for: messageID(in: text))
        if hasAtSign, !text.hasSuffix("@") { exact += searches(by: [.to, .from], for: text) }
        var partial = searches(by: hasAtSign || hasAddressFilter ? [.addressPart] : [.to, .from], for: text)
        if hasSubjects, !hasAtSign { partial += searches(by: [.subject], for: text) }
        if IPAddress(client: text) != nil { exact += searches(by: [.user], for: text) }
        return [exact, partial]
    }

    /// Removes what is usually copied with an address or id: spaces, a display name and angle brackets.
    private static func searchText(in given: String) throws(ServiceError) -> String {
        try RequestLimits.check(given, "text", atMost: maximumTextBytes)
        let text = given.trimmingScalars { $0.properties.isWhitespace || $0.properties.isDefaultIgnorableCodePoint }
        guard !text.isEmpty else { throw ServiceError("text: expected an id or a part of an address, got nothing") }
        guard let inner = text.removing(suffix: ">")?.split(atLast: "<")?.after, !inner.isEmpty else { return text }
        return inner
    }

    /// Baton's id or its prefix, alone or in the form `ID@host`.
    private static func messageID(in text: String) -> String? {
        if let local = text.split(atLast: "@")?.before { return ULID(text: local)?.description }
        return text.utf8.count >= minimumIDPrefixLength && ULID.range(prefix: text) != nil ? text : nil
    }
}
