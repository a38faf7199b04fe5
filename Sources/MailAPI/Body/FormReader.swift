internal import Primitives

/// The fields of a form, asked for by name, as `ObjectReader` is. A name may stand there more than once.
struct FormReader {
    private var fields: [FormField]
    private var left: Set<String>

    init(_ fields: [FormField]) {
        self.fields = fields
        left = Set(fields.map(\.name))
    }

    mutating func all(_ name: String) -> [FormField] { all { $0 == name } }

    mutating func all(_ isWanted: (String) -> Bool) -> [FormField] {
        let found = fields.filter { isWanted($0.name) }
        left.subtract(found.map(\.name))
        return found
    }

    mutating func text(_ name: String) throws(RequestError) -> String? {
        guard let field = all(name).last else { return nil }
        return try FormReader.text(field)
    }

    mutating func texts(_ name: String) throws(RequestError) -> [String] { try texts { $0 == name } }

    mutating func texts(_ isWanted: (String) -> Bool) throws(RequestError) -> [String] {
        var texts: [String] = []
        for field in all(isWanted) { texts.append(try FormReader.text(field)) }
        return texts
    }

    /// What follows the prefix in each name, with its value.
    mutating func pairs(prefix: String) throws(RequestError) -> [(name: String, value: String)] {
        var pairs: [(name: String, value: String)] = []
        for field in all({ $0.hasPrefix(bytes: prefix) }) {
            pairs.append((field.name.removing(prefix: prefix) ?? "", try FormReader.text(field)))
        }
        return pairs
    }

    func end() throws(RequestError) {
        if let name = left.sorted().first { throw RequestError(.malformed, name, "is not a known field") }
    }

    private static func text(_ field: FormField) throws(RequestError) -> String {
        guard let text = field.value.string else { throw RequestError(.malformed, field.name, "expected UTF-8") }
        return text
    }
}
