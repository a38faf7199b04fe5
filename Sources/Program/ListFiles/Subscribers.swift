internal import Contacts

/// The contacts of a list whose attributes show an opt-in. A no from one of them is an unsubscribe: as never-subscribed, it would end
/// when the older file is imported again.
package struct Subscribers {
    /// By the attribute's name in lower case; nil for one that is not about consent.
    private var rules: [String: ConsentRule?] = [:]
    private var ids: Set<String> = []

    /// - Parameter file: Its columns say how to read the attributes with their names.
    package init(readLike file: ImportFile? = nil) {
        for column in file?.columns ?? [] {
            rules[Contact.attributeName(forHeading: column.survey.heading.text).lowercased()] = .some(column.rule)
        }
    }

    /// Examines a contact who gets the list's mail.
    package mutating func add(_ address: String, _ attributes: [String: String]) {
        for (name, value) in attributes {
            let key = name.lowercased()
            if !rules.keys.contains(key) { rules[key] = .some(ConsentRule(Heading(name))) }
            if rules[key]??.consent(value) == .subscribed { ids.insert(Contact.id(of: address, key: "")) }
        }
    }

    package func markWithdrawal(_ contact: inout ContactRequest, origin: String) {
        guard contact.isRefusal, contact.consent == .neverSubscribed,
            ids.contains(Contact.id(of: contact.address, key: ""))
        else { return }
        (contact.consent, contact.origin) = (.unsubscribed, origin)
    }
}
