package import Primitives

/// A contact's consent status, parsed from one cell of another service's export (`lists.md`, 'Lists').
package enum Consent: Sendable {
    case notWithdrawn
    /// Consent was withdrawn, at this time if the cell has one.
    case withdrawn(WallTime?)
    /// The value is ambiguous, so neither mailing the contact nor unsubscribing it permanently would be safe.
    case unclear

    /// The kinds of columns that are about consent.
    package enum Column: Sendable {
        case optOut, optIn, status

        /// Headings as Mailchimp, Shopify, HubSpot, Mailgun, Resend and others write them, without case and punctuation.
        private static let headings: [(Column, Set<String>)] = [
            (
                .optOut,
                [
                    "unsubscribed", "unsubscribedat", "unsubscribedon", "unsubscribedfromallemail", "unsubtime",
                    "cleantime", "optout", "optedout", "emailoptout", "donotemail", "blacklisted", "emailblacklisted",
                ]
            ),
            (.optIn, ["subscribed", "acceptsmarketing", "acceptsemailmarketing"]),
            (.status, ["status", "emailstatus", "subscriptionstatus"]),
        ]

        package init?(heading: String) {
            let name = Consent.word(heading)
            guard let (column, _) = Column.headings.first(where: { $1.contains(name) }) else { return nil }
            self = column
        }
    }

    private static let yes: Set = ["true", "t", "yes", "y", "1", "on", "x", "wahr", "ja"]
    private static let no: Set = ["false", "f", "no", "n", "0", "00", "off", "falsch", "nein"]
    private static let empty: Set = ["", "null", "none", "na"]
    private static let left: Set = [
        "unsubscribed", "unsubscribe", "optedout", "optout", "cleaned", "bounced", "complained", "spam", "blocklisted",
        "blacklisted",
    ]
    private static let unconfirmed: Set = ["pending", "unconfirmed", "nonsubscribed", "notsubscribed"]

    package init(_ value: String, in column: Column) {
        let word = Consent.word(value)
        // Exports write dates in many ways, but always with at least six digits.
        let isDate = word.count(where: \.isNumber) >= 6
        switch column {
        case _ where Consent.empty.contains(word): self = .notWithdrawn
        case _ where Consent.left.contains(word): self = .withdrawn(nil)
        case .status: self = Consent.unconfirmed.contains(word) ? .unclear : .notWithdrawn
        case .optOut where isDate || Consent.yes.contains(word): self = .withdrawn(WallTime(date: Array(value.utf8)))
        case .optOut: self = Consent.no.contains(word) ? .notWithdrawn : .unclear
        case .optIn where Consent.no.contains(word): self = .withdrawn(nil)
        case .optIn: self = isDate || Consent.yes.contains(word) || word == "subscribed" ? .notWithdrawn : .unclear
        }
    }

    private static func word(_ text: String) -> String { text.lowercased().filter { $0.isLetter || $0.isNumber } }
}
