internal import Contacts
package import Primitives

/// The contacts of a file that is to be imported, as JSON.
package struct ContactTable: Sendable {
    package struct Row: Sendable {
        package let line: Int
        package let id: String
        package let wantsMail: Bool
        /// The position of this contact's JSON in `json`.
        let jsonRange: Range<Int>
    }

    /// The rows sorted by id, because nodes store them fastest in that order. Rows with the same id keep their order in the file.
    package private(set) var rows: [Row] = []
    private var json: [UInt8] = []
    package private(set) var rejectedRows: [(line: Int, text: String)] = []
    package private(set) var attributeNames: [String] = []

    package init(_ file: ImportFile, key: String, subscribers: OptedInContacts? = nil) throws {
        let names = file.columns.map(\.attributeName)
        attributeNames = names.compactMap(\.self)
        try file.forEachRow { add($0, names, subscribers, key: key) }
        rows.sort { $0.id < $1.id }
    }

    /// Removes the rows that would bring mail to these contacts. Their opt-outs are still recorded.
    package mutating func excludeContacts(_ ids: Set<String>) { rows.removeAll { $0.wantsMail && ids.contains($0.id) } }

    /// Splits the rows into requests. The node limits a request's size and its number of values.
    package func batches(maximumCount: Int) -> [ArraySlice<Row>] {
        var (batches, rest) = ([ArraySlice<Row>](), rows[...])
        while !rest.isEmpty {
            var size = 0
            var batch = rest.prefix(maximumCount).prefix { row in
                size += row.jsonRange.count
                return size <= 1 << 20
            }
            // Keep a contact's rows in one batch, because an opt-out overrides other rows only within the same request.
            if let next = rest.dropFirst(batch.count).first, let last = batch.lastIndex(where: { $0.id != next.id }) {
                batch = batch[...last]
            }
            batches.append(batch)
            rest = rest.dropFirst(batch.count)
        }
        return batches
    }

    package func json(of rows: ArraySlice<Row>) -> JSON {
        .list(rows.map { .literal(String(decoding: json[$0.jsonRange], as: UTF8.self)) })
    }

    private mutating func add(
        _ row: ImportFile.Row, _ names: [String?], _ subscribers: OptedInContacts?, key: String
    ) {
        if let defect = row.skipReason { return rejectedRows.append((row.line, defect)) }
        var contact = ContactRequest(
            address: row.address, attributes: [], consent: row.consent ?? .unstated, optOutOrigin: row.optOutOrigin,
            optOutTime: row.fields[.at], hasExplicitNo: row.hasExplicitNo)
        subscribers?.unsubscribeIfWithdrawn(&contact, origin: "import")
        // An empty cell leaves the stored value as it is.
        for case (let name?, let value) in zip(names, row.cells) where !value.isEmpty {
            contact.attributes.append((name, value))
        }
        // Check the size before sending, because one oversized row would make the node reject its whole request.
        guard
            contact.attributes.reduce(row.address.utf8.count, { $0 + $1.value.utf8.count })
                <= Contact.maximumAttributeBytes
        else {
            let remark = contact.consent >= .neverSubscribed ? ImportFile.skippedOptOutWarning : ""
            return rejectedRows.append(
                (row.line, "the row has more than \(Contact.maximumAttributeBytes) bytes" + remark))
        }
        let start = json.count
        json += contact.json.bytes
        rows.append(
            Row(
                line: row.line, id: Contact.id(of: row.address, key: key),
                wantsMail: contact.consent < .neverSubscribed, jsonRange: start..<json.count))
    }
}
