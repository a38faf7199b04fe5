internal import FoundationEssentials
internal import Primitives

/// Parses the input of `suppressions import`: a table with an address column, one address per line, or the JSON that
/// the APIs of SES and SendGrid return.
package struct SuppressionList {
    package struct Malformed: Error { package var text: String }

    package struct Entry: Equatable {
        package var address: String
        package var reason, cause, until, upstream, at: String?
    }

    package struct Bad: Equatable {
        package var line: Int
        package var address: String
        package var text: String
    }

    /// The entries of the current batch. A large table is parsed one batch at a time.
    package private(set) var entries: [(line: Int, entry: Entry)] = []
    package private(set) var bad: [Bad] = []
    private var table: SeparatedTable?

    package static let addressColumns = ["address", "email", "emailaddress", "recipient"]
    /// The names of each column in Baton's and the providers' exports.
    private static let columns = [
        "address": addressColumns, "cause": ["cause"], "reason": ["reason"],
        "upstream": ["upstream"], "at": ["at", "created", "createdat", "lastupdatetime"], "until": ["until"],
    ]

    package init(_ bytes: [UInt8], batch: Int = .max) throws(Malformed) {
        if let first = bytes.first(where: { $0 > 0x20 }), first == UInt8(ascii: "{") || first == UInt8(ascii: "[") {
            try readJSON(bytes)
            return
        }
        let table: SeparatedTable
        do throws(SeparatedTable.Malformed) {
            table = try SeparatedTable(bytes, batch: batch) { names in
                names.contains { SuppressionList.columns["address"]?.contains($0) == true }
            }
        } catch {
            throw Malformed(text: "line \(error.line): \(error.text)")
        }
        if table.header == nil, let first = table.rows.first, !first.fields.contains(where: { $0.contains(bytes: "@") })
        {
            throw Malformed(
                text: "line \(first.line): expected a header row with a column named address, or one address per line")
        }
        self.table = table
        add(table)
    }

    /// Replaces `entries` and `bad` with those of the next batch; false at the end.
    package mutating func readNext() throws(Malformed) -> Bool {
        guard var table, !table.isAtEnd else { return false }
        do { try table.readNext() } catch { throw Malformed(text: "line \(error.line): \(error.text)") }
        (self.table, entries, bad) = (table, [], [])
        add(table)
        return true
    }

    /// Sorts by address, so that consecutive entries go to the same page of the store's index; in random order, each would rewrite
    /// a different page. Repeated addresses keep their order.
    package static func sorted(_ entries: [(line: Int, entry: Entry)]) -> [(line: Int, entry: Entry)] {
        entries.enumerated().map { ($1.entry.address.lowercased(), $0) }.sorted(by: <).map { entries[$0.1] }
    }

    private mutating func add(_ table: SeparatedTable) {
        guard let header = table.header else {
            for row in table.rows { add(["address": row.fields[0]], width: 1, row) }
            return
        }
        for row in table.rows {
            var fields: [String: String] = [:]
            for (name, field) in zip(header.fields, row.fields) where fields[name] == nil { fields[name] = field }
            add(fields, width: header.fields.count, row)
        }
    }

    /// Adds a row, whose fields are keyed by column name, to `entries` or `bad`.
    private mutating func add(_ fields: [String: String], width: Int, _ row: SeparatedTable.Row) {
        func field(_ column: String) -> String? {
            let found = SuppressionList.columns[column]?.lazy.compactMap { fields[$0] }.first
            return found.flatMap { $0.isEmpty ? nil : $0 }
        }
        let address = field("address") ?? ""
        guard row.fields.count == width else {
            bad.append(
                Bad(
                    line: row.line, address: address.isEmpty ? row.fields[row.fields.count - 1] : address,
                    text: "expected \(width) columns, got \(row.fields.count)"))
            return
        }
        var entry = Entry(address: address)
        entry.cause = field("cause")?.lowercased()
        entry.reason = field("reason")
        // SES puts the cause into its `Reason` field.
        if entry.cause == nil, let word = entry.reason?.lowercased(), ["bounce", "complaint"].contains(word) {
            (entry.cause, entry.reason) = (word, nil)
        }
        entry.upstream = field("upstream")
        do throws(WrittenDate.Ambiguous) {
            entry.at = try field("at").map { text throws(WrittenDate.Ambiguous) in try WrittenDate.standard(text) }
            entry.until = try field("until").map { text throws(WrittenDate.Ambiguous) in try WrittenDate.standard(text)
            }
        } catch {
            bad.append(Bad(line: row.line, address: address, text: error.text))
            return
        }
        if entry.at?.utf8.count == 10 { entry.at? += "T00:00:00.000Z" }
        entries.append((row.line, entry))
    }

    // MARK: JSON

    private enum Value: Decodable {
        case text(String)
        case list([[String: Value]])
        case other

        init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            if let text = try? container.decode(String.self) {
                self = .text(text)
            } else if let number = try? container.decode(Int64.self) {
                self = .text(String(number))
            } else if let list = try? container.decode([[String: Value]].self) {
                self = .list(list)
            } else {
                self = .other
            }
        }
    }

    /// Reads an array of objects, or an object that contains one (SES's `SuppressedDestinationSummaries`). An element's
    /// position serves as its line number.
    private mutating func readJSON(_ bytes: [UInt8]) throws(Malformed) {
        let data = Data(bytes)
        var list = try? JSONDecoder().decode([[String: Value]].self, from: data)
        if list == nil, let whole = try? JSONDecoder().decode([String: Value].self, from: data) {
            for case .list(let found) in whole.values { list = found }
        }
        guard let list else {
            throw Malformed(text: "expected a JSON array of objects, each with an address or email key")
        }
        for (index, item) in list.enumerated() {
            var fields: [String: String] = [:]
            for case (let key, .text(let text)) in item { fields[key.lowercased().filter(\.isLetter)] = text }
            add(fields, width: 1, SeparatedTable.Row(line: index + 1, fields: [""]))
        }
    }
}
