internal import FoundationEssentials

/// The JSON that the suppression APIs of SES and SendGrid return, as a table.
extension SeparatedTable {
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
            } else if let flag = try? container.decode(Bool.self) {
                self = .text(String(flag))
            } else if let list = try? container.decode([[String: Value]].self) {
                self = .list(list)
            } else {
                self = .other
            }
        }
    }

    /// Reads an array of objects, or an object that contains one (SES's `SuppressedDestinationSummaries`). An element's
    /// position serves as its line number. Nil if the text does not begin like JSON.
    init?(json bytes: [UInt8]) throws(Malformed) {
        guard let first = bytes.first(where: { $0 > 0x20 }), "[{".utf8.contains(first) else { return nil }
        let data = Data(bytes)
        var list = try? JSONDecoder().decode([[String: Value]].self, from: data)
        if list == nil, let whole = try? JSONDecoder().decode([String: Value].self, from: data) {
            for case .list(let found) in whole.values { list = found }
        }
        let keys = Set((list ?? []).lazy.flatMap(\.keys)).sorted()
        guard let list, keys.count <= 100 else {
            throw Malformed(line: 1, text: "expected a JSON array of objects, each with an address or email key")
        }
        let rows = list.enumerated().map { index, item in
            Row(line: index + 1, fields: keys.map { if case .text(let text) = item[$0] { text } else { "" } })
        }
        self.init(headings: keys.isEmpty ? ["address"] : keys, rows: rows)
    }
}
