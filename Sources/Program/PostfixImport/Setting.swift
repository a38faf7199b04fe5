internal import Primitives

/// A key and its value, to be written into the configuration file as JSON5.
struct Setting: Hashable {
    var key: String
    var value: JSON

    init(_ key: String, _ value: JSON) { (self.key, self.value) = (key, value) }
    init(_ key: String, _ text: String) { self.init(key, .text(text)) }
    init(_ key: String, _ texts: [String]) { self.init(key, .texts(texts)) }

    func lines(indent: String) -> [String] { value.lines(after: formattedKey(key), indent: indent) }
}

extension JSON {
    static func object(_ settings: [Setting]) -> JSON { .members(settings.map { ($0.key, $0.value) }) }

    var isEmpty: Bool { self == .list([]) || self == .members([]) }

    private var singleLineText: String {
        switch self {
        case .text(let text): quoted(text)
        case .list(let items): "[" + items.map(\.singleLineText).joined(separator: ", ") + "]"
        case .members(let members):
            "{ " + members.map { formattedKey($0) + $1.singleLineText }.joined(separator: ", ") + " }"
        case .literal, .bool, .null, .absent: String(decoding: bytes, as: UTF8.self)
        }
    }

    /// The value on one line if that is short enough, and otherwise with each item on lines of its own.
    fileprivate func lines(after label: String, indent: String) -> [String] {
        let (line, inner) = (indent + label + singleLineText + ",", indent + "  ")
        switch self {
        case .list(let items) where line.count > 120:
            return [indent + label + "["] + items.flatMap { $0.lines(after: "", indent: inner) } + [indent + "],"]
        case .members(let members) where line.count > 120:
            let body = members.flatMap { Setting($0, $1).lines(indent: inner) }
            return [indent + label + "{"] + body + [indent + "},"]
        default: return [line]
        }
    }
}

private func formattedKey(_ key: String) -> String {
    (key.allSatisfy { $0.isASCII && $0.isLetter } ? key : quoted(key)) + ": "
}

private func quoted(_ text: String) -> String {
    text.doubleQuoted.escapingScalars { scalar in
        guard scalar.isTerminalControl else { return nil }
        return "\\u" + ("000" + String(scalar.value, radix: 16)).suffix(4)
    }
}
