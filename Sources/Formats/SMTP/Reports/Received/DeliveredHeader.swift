internal import Primitives

/// How a mail system's own reports are told from those that anybody can send to a mailbox in it.
package enum ReportOrigin: Hashable, Sendable {
    /// They come from `author`, whose domain the receiving `server` has verified. Both are in lower case.
    case verified(author: String, server: String)
    /// Exchange has written them inside the organization.
    case exchange
}

/// The header of a message in a mailbox, with the fields that the receiving system has added.
package struct DeliveredHeader: Sendable {
    /// The local parts of Exchange's own mail. The first is the same in every organization.
    private static let exchangeSenders = ["microsoftexchange329e71ec88ae4615bbc36ab6ce41109e", "postmaster"]

    private let fields: HeaderFields

    package init(_ bytes: [UInt8]) { fields = HeaderFields(bytes, in: bytes.indices) }

    package var subject: String { EncodedWordDecoder.decoded(fields.value("subject") ?? "") }
    package var messageID: String? { fields.value("message-id") }
    package var inReplyTo: String? { fields.value("in-reply-to") }
    package var hasNullSender: Bool { fields.value("return-path") == "<>" }

    /// The `From` address in lower case; nil unless there is exactly one.
    package var author: String? {
        let authors = fields.values("from").flatMap { MailboxList.entries(in: Array($0.utf8)[...]) }
        return authors.count == 1 ? String(decoding: authors[0].address, as: UTF8.self).lowercased() : nil
    }

    /// Whether the message answers another, whose subject it may repeat.
    package var isResponse: Bool {
        isDeclaredReport || hasNullSender || inReplyTo != nil
            || fields.value("auto-submitted")?.lowercased() == "auto-replied"
    }

    /// Whether the body may be a delivery report, and so is worth fetching.
    package var mayBeReport: Bool { isDeclaredReport || fields.isFromMailSystem }

    private var isDeclaredReport: Bool {
        ContentType(fields.value("content-type")).type == "multipart/report"
            || fields.value("x-failed-recipients") != nil || fields.value("x-ms-exchange-message-is-ndr") != nil
    }

    /// The receiver's result for `spf`, `dkim` or `dmarc`; nil if it gives none. One valid signature is enough.
    ///
    /// - Parameter server: The receiver's authserv-id. Without it, the topmost field is taken for the receiver's.
    package func authenticationResult(of method: String, by server: String? = nil) -> String? {
        let all = fields.values("authentication-results").map { AuthenticationResults($0) }
        // Some receivers add a field for each method, from hosts such as dmarc.icloud.com and spf.icloud.com.
        func site(_ field: AuthenticationResults?) -> ArraySlice<String>? { field?.server?.split(bytes: ".").suffix(2) }
        let topmost = site(all.first) == nil ? all.prefix(1) : all.prefix { site($0) == site(all.first) }
        for field in server == nil ? Array(topmost) : all.filter({ $0.server == server }) {
            let results = field.checks.filter { $0.method == method }.map(\.result)
            if let first = results.first { return method == "dkim" && results.contains("pass") ? "pass" : first }
        }
        return nil
    }

    package func isAuthentic(_ origin: ReportOrigin) -> Bool {
        guard fields.fields.count < HeaderFields.maximumFieldCount, claimsToBe(from: origin),
            let domain = author?.split(atLast: "@")?.after
        else { return false }
        switch origin {
        case .verified(_, let server):
            // The sender may have written any field below the topmost (RFC 8601 §7.1).
            let results = AuthenticationResults(fields.value("authentication-results") ?? "")
            return results.server == server
                && results.checks.contains { $0.provenDomain == domain }
        case .exchange:
            // Exchange's header firewall removes this field from outside mail.
            return Set(fields.values("x-ms-exchange-organization-authas")) == ["Internal"]
        }
    }

    package func claimsToBe(from origin: ReportOrigin) -> Bool {
        switch origin {
        case .verified(let expected, _): author == expected
        case .exchange: author?.split(atLast: "@").map { Self.exchangeSenders.contains($0.before) } ?? false
        }
    }
}
