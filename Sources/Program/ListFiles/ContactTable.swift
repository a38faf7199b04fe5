internal import CommandSupport
internal import Contacts
package import Primitives

/// The contacts of a file that is to be imported, as JSON.
package struct ContactTable: Sendable {
    package struct Row: Sendable {
        package let line: Int
        package let id: String
        /// The position of this contact's JSON in `json`.
        let range: Range<Int>
    }

    private enum Column {
        case address
        case field(ContactField)
    }

    /// Headings of the address column, in order of preference. `address` is last because it may be a postal address.
    private static let addressColumns = ["email", "emailaddress", "emailadresse", "mail", "recipient", "address"]

    /// Sorted by id, the order in which nodes store them fastest. Duplicates keep the order of the file.
    package private(set) var rows: [Row] = []
    private var json: [UInt8] = []
    package private(set) var refused: [(line: Int, text: String)] = []
    package private(set) var attributes: [String] = []

    /// - Parameter addressColumn: The heading of the address column, if it is none of `addressColumns`.
    package init(_ bytes: [UInt8], addressColumn: String?, key: String) throws(SeparatedTable.Malformed) {
        let wanted = addressColumn.map { [SeparatedTable.name($0)] } ?? ContactTable.addressColumns
        var table = try SeparatedTable(bytes, batch: 10_000) { $0.contains(where: wanted.contains) }
        let columns = try columns(of: table, addressColumns: wanted, isHeaderRequired: addressColumn != nil)
        while true {
            for row in table.rows { add(row, columns, key: key) }
            if table.isAtEnd { break }
            try table.readNext()
        }
        rows.sort { $0.id < $1.id }
    }

    /// Splits the rows into requests. The node limits a request's size and its number of values.
    package func batches(maximumCount: Int) -> [ArraySlice<Row>] {
        var (batches, rest) = ([ArraySlice<Row>](), rows[...])
        while !rest.isEmpty {
            var size = 0
            let batch = rest.prefix(maximumCount).prefix { row in
                size += row.range.count
                return size <= 1 << 20
            }
            batches.append(batch)
            rest = rest.dropFirst(batch.count)
        }
        return batches
    }

    package func json(of rows: ArraySlice<Row>) -> JSON {
        .list(rows.map { .literal(String(decoding: json[$0.range], as: UTF8.self)) })
    }

    private mutating func columns(of table: SeparatedTable, addressColumns: [String], isHeaderRequired: Bool)
        throws(SeparatedTable.Malformed) -> [Column]
    {
        guard let header = table.header else {
            guard let first = table.rows.first,
                isHeaderRequired || first.fields.count > 1 || !first.fields[0].contains(bytes: "@")
            else { return [.address] }
            throw .init(
                line: first.line,
                text: "expected a header with a column named \(addressColumns[0]); name another one with --email-column"
            )
        }
        let position = addressColumns.lazy.compactMap(header.fields.firstIndex).first
        var columns: [Column] = []
        for (index, heading) in table.headings.enumerated() {
            if index == position || header.fields[index] == "unsubscribed" {
                columns.append(index == position ? .address : .field(ContactField("unsubscribed")))
                continue
            }
            var name = Contact.attributeName(forHeading: heading)
            if name.isEmpty { name = "column_\(index + 1)" }
            do { try Contact.check(attributeName: name) } catch {
                throw .init(line: header.line, text: error.description)
            }
            guard !attributes.contains(where: { $0.lowercased() == name.lowercased() }) else {
                throw .init(line: header.line, text: "two columns are named \(name); rename one")
            }
            attributes.append(name)
            columns.append(.field(ContactField(name)))
            guard attributes.count <= Contact.maximumAttributes else {
                throw .init(
                    line: header.line, text: "expected at most \(Contact.maximumAttributes) columns besides the address"
                )
            }
        }
        return columns
    }

    private mutating func add(_ row: SeparatedTable.Row, _ columns: [Column], key: String) {
        guard row.fields.count <= columns.count else {
            return refused.append((row.line, "expected \(columns.count) columns, got \(row.fields.count)"))
        }
        // Checked here, because one huge row would fail its whole request.
        guard row.fields.reduce(0, { $0 + $1.utf8.count }) <= Contact.maximumSize else {
            return refused.append((row.line, "the row has more than \(Contact.maximumSize) bytes"))
        }
        var (address, values) = ("", [(ContactField, String)]())
        // An empty cell leaves the stored value as it is.
        for (column, value) in zip(columns, row.fields) where !value.isEmpty {
            if case .field(let field) = column { values.append((field, value)) } else { address = value }
        }
        let start = json.count
        do { json += try ContactField.contact(address, values).bytes } catch {
            return refused.append((row.line, error.text))
        }
        rows.append(Row(line: row.line, id: Contact.id(of: address, key: key), range: start..<json.count))
    }
}
