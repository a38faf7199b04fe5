internal import Contacts

/// The contacts of a list whose attributes show an opt-in. An explicit no from such a contact is stored as an unsubscribe and not
/// as never-subscribed, because reimporting an older file with the opt-in would undo a never-subscribed state.
package struct OptedInContacts {
    /// The consent rule of each attribute, by its name in lower case; nil for an attribute that is not about consent.
    private var consentRulesByAttribute: [String: ConsentRule?] = [:]
    private var ids: Set<String> = []

    /// - Parameter file: Each attribute is read with the consent rule of this file's column of the same name.
    package init(readLike file: ImportFile? = nil) {
        for column in file?.columns ?? [] {
            let name = column.attributeName ?? Contact.attributeName(forHeading: column.profile.heading.text)
            consentRulesByAttribute[name.lowercased()] = .some(column.consentRule)
        }
    }

    /// Adds a contact that currently gets the list's mail, if its attributes show an opt-in.
    package mutating func addIfOptedIn(_ address: String, _ attributes: [String: String]) {
        for (name, value) in attributes {
            let key = name.lowercased()
            if !consentRulesByAttribute.keys.contains(key) {
                consentRulesByAttribute[key] = .some(ConsentRule(ColumnHeading(name)))
            }
            if consentRulesByAttribute[key]??.consent(value) == .subscribed {
                ids.insert(Contact.id(of: address, key: ""))
            }
        }
    }

    package func withdrawsConsent(_ row: ImportFile.Row) -> Bool {
        row.hasExplicitNo && row.consent == .neverSubscribed && contains(row.address)
    }

    private func contains(_ address: String) -> Bool { ids.contains(Contact.id(of: address, key: "")) }

    package func unsubscribeIfWithdrawn(_ contact: inout ContactRequest, origin: String) {
        guard contact.hasExplicitNo, contact.consent == .neverSubscribed, contains(contact.address) else { return }
        (contact.consent, contact.optOutOrigin) = (.unsubscribed, origin)
    }
}
