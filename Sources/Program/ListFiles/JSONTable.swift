internal import FoundationEssentials

/// The JSON that providers' APIs return, as a table.
extension FileTable {
    private static let maximumCells = 100_000_000

    private enum Value: Decodable {
        case text(String)
        case list([Value])
        case object([String: Value])

        init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            if container.decodeNil() {
                self = .text("")
            } else if let text = try? container.decode(String.self) {
                self = .text(text)
            } else if let flag = try? container.decode(Bool.self) {
                self = .text(String(flag))
            } else if let number = (try? container.decode(Int64.self).description)
                ?? (try? container.decode(Double.self).description)
            {
                self = .text(number)
            } else if decoder.codingPath.count > 20 {
                throw DecodingError.dataCorruptedError(in: container, debugDescription: "nested too deeply")
            } else if let list = try? container.decode([Value].self) {
                self = .list(list)
            } else {
                self = .object(try container.decode([String: Value].self))
            }
        }

        /// Nested members get headings such as `consent.email`, and the items of a list share one cell.
        func flatten(as heading: String, into cells: inout [String: String]) {
            switch self {
            case .text(let text):
                let separator = cells[heading] == nil ? "" : ", "
                cells[heading, default: ""] += separator + text
            case .list(let items): for item in items { item.flatten(as: heading, into: &cells) }
            case .object(let members):
                for (name, value) in members {
                    value.flatten(as: heading.isEmpty ? name : "\(heading).\(name)", into: &cells)
                }
            }
        }

        /// The rows of each list in the document.
        var tables: [[[String: String]]] {
            switch self {
            case .text: return []
            case .object(let members): return members.values.flatMap(\.tables)
            case .list(let items):
                let rows = items.map { item in
                    var cells: [String: String] = [:]
                    item.flatten(as: "", into: &cells)
                    return cells
                }
                return [rows]
            }
        }
    }

    /// Reads an array, or an object that contains one with addresses (SES's `SuppressedDestinationSummaries`). An element's
    /// position serves as its line number. Nil if the text does not begin like JSON.
    init?(json bytes: [UInt8]) throws(Malformed) {
        let start = String(decoding: bytes.prefix(1000).filter { $0 > 0x20 && $0 < 0x80 }.prefix(2), as: UTF8.self)
        guard ["[{", "[]", "[\"", "{\""].contains(start) else { return nil }
        let tables = (try? JSONDecoder().decode(Value.self, from: Data(bytes)))?.tables ?? []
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
