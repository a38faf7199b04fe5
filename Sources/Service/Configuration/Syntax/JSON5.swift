/// A parsed JSON5 value. Unlike the general `JSON`, every value and key has its line and column, for error messages.
///
/// Foundation also parses JSON5, but reports no positions: its syntax errors say only 'not valid', and its type errors give
/// only a path.
struct JSON5: Sendable {
    enum Kind: Sendable {
        case null
        case boolean(Bool)
        case number(Double)
        case string(String)
        case array([JSON5])
        case object([Member])
    }

    struct Member: Sendable {
        var key: String
        var position: TextPosition
        var value: JSON5
    }

    /// A position in the text. Lines and columns are counted from 1, and columns are in bytes.
    struct TextPosition: Hashable, Sendable {
        var line: Int
        var column: Int
    }

    /// Byte offsets in the text, for `ConfigurationText`.
    struct Extent: Sendable {
        var valueRange = 0..<0
        /// The range of the whole entry: key, value and trailing comma.
        var entryRange = 0..<0
    }

    var kind: Kind
    var position: TextPosition
    var extent = Extent()

    var isList: Bool {
        if case .array = kind { true } else { false }
    }

    var text: String? {
        if case .string(let text) = kind { text } else { nil }
    }

    func member(_ key: String) -> Member? {
        if case .object(let members) = kind { members.first { $0.key == key } } else { nil }
    }

    /// The value in words, for an error message of the form 'expected …, got …'.
    var diagnosticDescription: String {
        switch kind {
        case .null: "null"
        case .boolean(let value): value ? "true" : "false"
        case .number(let value): value == value.rounded() && abs(value) < 1e15 ? "\(Int(value))" : "\(value)"
        case .string(let value): "\"\(value)\""
        case .array(let items): items.isEmpty ? "an empty list" : "a list of \(items.count)"
        case .object: "an object {…}"
        }
    }
}

struct JSON5Error: Error, Hashable, Sendable {
    var position: JSON5.TextPosition
    var text: String
}
