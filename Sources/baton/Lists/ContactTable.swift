internal import Contacts
internal import MailEvents
internal import Primitives

/// The contacts of a file that is to be imported, as JSON.
struct ContactTable {
    struct Row {
        let line: Int
        let id: String
        /// In `json`.
        let range: Range<Int>
    }

    private enum Column {
        case address, unsubscribed
        case attribute(String)
        /// An attribute whose value can also say that the contact has unsubscribed.
        case consent(String, unsubscribed: Set<String>)
    }

    /// In order of preference: `address` may be a postal one.
    private static let addressColumns = ["email", "emailaddress", "emailadresse", "mail", "recipient", "address"]
    private static let no: Set = ["false", "no", "n", "0"]
    /// As the exports of Mailgun and of newsletter services have them.
    private static let consentColumns = [
        "subscribed": no, "status": ["unsubscribed", "cleaned", "bounced", "complained", "blocklisted"],
    ]

    /// Sorted by id, the order in which nodes store them fastest. Duplicates keep the order of the file.
    private(set) var rows: [Row] = []
    private(set) var json: [UInt8] = []
    private(set) var refused: [(line: Int, text: String)] = []
    private(set) var attributes: [String] = []

    /// - Parameter addressColumn: Its heading, if it is none of the usual ones.
    init(_ bytes: [UInt8], addressColumn: String?, key: String) throws(SeparatedTable.Malformed) {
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
                columns.append(index == position ? .address : .unsubscribed)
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
            columns.append(
                ContactTable.consentColumns[header.fields[index]].map { .consent(name, unsubscribed: $0) }
                    ?? .attribute(name))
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
        var (address, values, unsubscribed) = ("", [(name: String, value: JSON)](), JSON.absent)
        // An empty cell leaves the stored value as it is.
        for (column, field) in zip(columns, row.fields) where !field.isEmpty {
            switch column {
            case .address: address = field
            case .attribute(let name): values.append((name, .text(field)))
            case .consent(let name, let words):
                values.append((name, .text(field)))
                if case .absent = unsubscribed, words.contains(field.lowercased()) { unsubscribed = .literal("true") }
            // An unclear value is no reason to keep mailing someone.
            case .unsubscribed where !ContactTable.no.contains(field.lowercased()):
                unsubscribed = WallTime(rfc3339: field) == nil ? .literal("true") : .text(field)
            case .unsubscribed: break
            }
        }
        let start = json.count
        json +=
            JSON.object(["email": .text(address), "attributes": .members(values), "unsubscribed": unsubscribed]).bytes
        rows.append(Row(line: row.line, id: Contact.id(of: address, key: key), range: start..<json.count))
    }
}
