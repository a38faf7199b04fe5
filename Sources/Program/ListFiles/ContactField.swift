package import CommandSupport
internal import Contacts
package import Primitives

/// A column of an imported file, or an `ATTRIBUTE` on the command line.
package struct ContactField {
    let name: String
    private let consent: Consent.Column?

    package init(_ name: String) { (self.name, consent) = (name, Consent.Column(heading: name)) }

    /// Builds a contact's JSON for the API. Throws if it is unclear whether the contact may be mailed.
    package static func contact(_ address: String, _ values: [(ContactField, String)]) throws(CommandFailure) -> JSON {
        var (unsubscribed, unclear) = (JSON.absent, nil as String?)
        for (field, value) in values {
            switch field.consent.map({ Consent(value, in: $0) }) {
            case .withdrawn(let time?): unsubscribed = .text(time.rfc3339)
            case .withdrawn(nil): if case .absent = unsubscribed { unsubscribed = .literal("true") }
            case .unclear: unclear = "\(field.name) is \"\(value.prefix(100))\""
            case .notWithdrawn, nil: break
            }
        }
        if let unclear, case .absent = unsubscribed {
            throw CommandFailure(
                "\(unclear), so the contact may not want mail; write true or false, or rename the column")
        }
        let attributes = values.filter { $0.0.name != "unsubscribed" }.map { (name: $0.name, value: JSON.text($1)) }
        return .object(["email": .text(address), "attributes": .members(attributes), "unsubscribed": unsubscribed])
    }
}
