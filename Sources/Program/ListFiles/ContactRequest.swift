package import CommandSupport
internal import Contacts
package import Primitives

/// A contact in the request format of `POST /api/v1/lists/NAME/contacts`.
package struct ContactRequest {
    let address: String
    var attributes: [(name: String, value: String)]
    var consent = Consent.unstated
    var optOutOrigin: String
    var optOutTime: String?
    /// Whether one of the contact's values is an explicit no, which withdraws an earlier opt-in.
    package var hasExplicitNo = false

    package var json: JSON {
        let isExcluded = consent >= .neverSubscribed
        return .object([
            "email": .text(address), "attributes": .members(attributes.map { ($0, .text($1)) }),
            "unsubscribed": isExcluded ? optOutTime.map(JSON.text) ?? .literal("true") : .absent,
            "origin": isExcluded ? .text(optOutOrigin) : .absent,
            "optIn": consent == .subscribed ? .literal("true") : .absent,
        ])
    }
}

extension ContactRequest {
    /// A contact from the command line. Throws if it is unclear whether the contact may be mailed.
    package init(_ address: String, _ values: [(name: String, value: String)]) throws(CommandFailure) {
        self.init(address: address, attributes: values.filter { $0.name != "unsubscribed" }, optOutOrigin: "operator")
        for (name, value) in values {
            guard let rule = ConsentRule(ColumnHeading(name)) else { continue }
            guard let stated = rule.consent(value) ?? (name.lowercased() == "status" ? .unstated : nil) else {
                throw CommandFailure(
                    "\(name) is \"\(value.prefix(100))\", so the contact may not want mail; write true or false")
            }
            consent = max(consent, stated)
            if stated == .neverSubscribed, rule.isExplicitNo(value) { hasExplicitNo = true }
            if stated == .unsubscribed { optOutTime = optOutTime ?? WallTime(date: Array(value.utf8))?.rfc3339 }
        }
        if consent == .neverSubscribed { optOutOrigin = consent.name }
    }
}
