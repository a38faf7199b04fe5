internal import CommandSupport

/// Writes a list's contacts as CSV. The rows are buffered as text, because the header needs the names of all attributes.
package struct ContactExport {
    /// The heading of the origin column. It contains a space, so it cannot collide with an attribute's name.
    static let unsubscribeOriginHeading = "unsubscribe origin"

    private var attributeNames: [String] = []
    /// The index in `attributeNames` of each attribute, by its name in lower case.
    private var attributeIndices: [String: Int] = [:]
    private var rows: [(text: String, attributes: Int)] = []

    package init() {}

    package mutating func add(_ email: String, unsubscribed: String?, origin: String?, attributes: [String: String]) {
        for name in attributes.keys.sorted() where attributeIndices[name.lowercased()] == nil {
            attributeIndices[name.lowercased()] = attributeNames.count
            attributeNames.append(name)
        }
        var values = attributeNames.map { _ in "" }
        for (name, value) in attributes { attributeIndices[name.lowercased()].map { values[$0] = value } }
        rows.append(
            (
                ([email, unsubscribed ?? "", origin ?? ""] + values).map(CSV.encodeField).joined(separator: ","),
                values.count
            ))
    }

    package var csv: [UInt8] {
        var output = Array(
            ((["email", "unsubscribed", Self.unsubscribeOriginHeading] + attributeNames).joined(separator: ",") + "\n")
                .utf8)
        for row in rows.sorted(by: { $0.text < $1.text }) {
            output += row.text.utf8
            output += repeatElement(0x2c, count: attributeNames.count - row.attributes) + [0x0a]
        }
        return output
    }
}
