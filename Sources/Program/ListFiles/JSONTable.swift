internal import FoundationEssentials
internal import Primitives

/// The JSON that providers' APIs return, as a table.
extension FileTable {
    private static let maximumCells = 100_000_000

    /// Reads an array, or an object that contains one with addresses (SES's `SuppressedDestinationSummaries`). An element's
    /// position serves as its line number. Nil if the text does not begin like JSON.
    init?(json bytes: [UInt8]) throws(Malformed) {
        let start = String(decoding: bytes.prefix(1000).filter { $0 > 0x20 && $0 < 0x80 }.prefix(2), as: UTF8.self)
        guard ["[{", "[]", "[\"", "{\""].contains(start) else { return nil }
        let document = JSON(bytes) { try JSONDecoder().decode($0, from: Data(bytes)) }
        let tables = (try? document?.tables()) ?? []
        let candidates = tables.filter { $0.contains { $0.values.contains(where: FileTable.isAddress) } }
        guard let list = candidates.first ?? tables.min(by: { $0.count < $1.count }), candidates.count <= 1 else {
            throw Malformed(line: 1, text: "expected one JSON array of objects, each with an address or email key")
        }
        let keys = Set(list.lazy.flatMap(\.keys)).sorted()
        guard keys.count <= Self.maximumColumns, keys.count * list.count <= Self.maximumCells else {
            throw Malformed(line: 1, text: "the JSON objects have too many different keys; convert the file to CSV")
        }
        let rows = list.enumerated().map { index, cells in Row(line: index + 1, fields: keys.map { cells[$0] ?? "" }) }
        self.init(headings: keys.isEmpty ? ["address"] : keys, batchRows: rows)
    }
}

extension JSON {
    /// Skipping such a value could lose an opt-out.
    private struct UndecodableValue: Error {}

    /// The rows of each list in the document.
    fileprivate func tables() throws -> [[[String: String]]] {
        switch self {
        case .text, .literal, .bool, .null: return []
        case .absent: throw UndecodableValue()
        case .members(let members): return try members.flatMap { try $0.value.tables() }
        case .list(let items):
            let rows = try items.map { item in
                var cells: [String: String] = [:]
                try item.flatten(as: "", into: &cells)
                return cells
            }
            return [rows]
        }
    }

    /// Nested members get headings such as `consent.email`, and the items of a list share one cell.
    private func flatten(as heading: String, into cells: inout [String: String]) throws {
        func append(_ text: String) {
            let separator = cells[heading] == nil ? "" : ", "
            cells[heading, default: ""] += separator + text
        }
        switch self {
        case .text(let text), .literal(let text): append(text)
        case .bool(let flag): append(String(flag))
        case .null: append("")
        case .absent: throw UndecodableValue()
        case .list(let items): for item in items { try item.flatten(as: heading, into: &cells) }
        case .members(let members):
            for (name, value) in members {
                try value.flatten(as: heading.isEmpty ? name : "\(heading).\(name)", into: &cells)
            }
        }
    }
}
