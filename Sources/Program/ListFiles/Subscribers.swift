internal import Contacts

/// The contacts of a list whose attributes show an opt-in. An explicit no from such a contact is stored as an unsubscribe and not
/// as never-subscribed, because reimporting an older file with the opt-in would undo a never-subscribed state.
package struct Subscribers {
    /// The consent rule of each attribute, by its name in lower case; nil for an attribute that is not about consent.
    private var rules: [String: ConsentRule?] = [:]
    private var ids: Set<String> = []

    /// - Parameter file: Each attribute is read with the consent rule of this file's column of the same name.
    package init(readLike file: ImportFile? = nil) {
        for column in file?.columns ?? [] {
            let name = column.attribute ?? Contact.attributeName(forHeading: column.profile.heading.text)
            rules[name.lowercased()] = .some(column.rule)
        }
    }

    /// Adds a contact that currently gets the list's mail, if its attributes show an opt-in.
    package mutating func add(_ address: String, _ attributes: [String: String]) {
        for (name, value) in attributes {
            let key = name.lowercased()
            if !rules.keys.contains(key) { rules[key] = .some(ConsentRule(Heading(name))) }
            if rules[key]??.consent(value) == .subscribed { ids.insert(Contact.id(of: address, key: "")) }
        }
    }

    package func isWithdrawal(_ row: ImportFile.Row) -> Bool {
        row.isRefusal && row.consent == .neverSubscribed && contains(row.address)
    }

    private func contains(_ address: String) -> Bool { ids.contains(Contact.id(of: address, key: "")) }

    package func markWithdrawal(_ contact: inout ContactRequest, origin: String) {
        guard contact.isRefusal, contact.consent == .neverSubscribed, contains(contact.address) else { return }
        (contact.consent, contact.origin) = (.unsubscribed, origin)
    }
}
