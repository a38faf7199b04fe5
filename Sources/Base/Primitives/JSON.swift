/// A generic JSON value, for documents without a `Codable` type: events, provider-compatible API responses, generated settings.
///
/// It has its own writer, because every message has several events, and `JSONEncoder` would cost as much as relaying the
/// message. Writing is recursive, so code that builds a value from outside data must limit its depth (see `JSONDecoding.swift`).
package enum JSON: Sendable {
    case text(String)
    /// A number, or other JSON that is already encoded. It is written unchanged.
    case literal(String)
    case bool(Bool)
    case null
    case list([JSON])
    case members([(name: String, value: JSON)])
    /// No value: the member is omitted from an object, because some receivers fail on `null`. Elsewhere it is written as `null`.
    case absent

    package static func object(_ members: KeyValuePairs<String, JSON>) -> JSON { .members(members.map { ($0, $1) }) }

    /// Absent if the text is empty.
    package static func textUnlessEmpty(_ text: String) -> JSON { text.isEmpty ? .absent : .text(text) }

    package static func number(_ number: some BinaryInteger) -> JSON { .literal(String(number)) }

    package static func texts(_ texts: [String]) -> JSON { .list(texts.map(JSON.text)) }

    /// This object, followed by the members of the other one. Unchanged unless both values are objects.
    package func merging(_ other: JSON) -> JSON {
        guard case .members(let own) = self, case .members(let added) = other else { return self }
        return .members(own + added)
    }

    /// This object with one more member, unless the value is nil.
    package func adding(_ name: String, _ value: (any JSONRepresentable)?) -> JSON {
        value.map { merging(.members([(name, $0.json)])) } ?? self
    }

    /// The first member with this name. The search is linear, so do not call it in a loop over untrusted input.
    package subscript(_ name: String) -> JSON? {
        guard case .members(let members) = self else { return nil }
        return members.first { $0.name == name }?.value
    }

    // MARK: Writing

    private enum Style { case asBuilt, sorted }

    /// The encoded value, with members in their given order and all control characters as `\u00XX`.
    package var bytes: [UInt8] { encoded(.asBuilt) }

    /// The encoded value as `JSONEncoder` writes it with `sortedKeys`, which includes short escapes such as `\n`.
    package var sortedBytes: [UInt8] { encoded(.sorted) }

    private func encoded(_ style: Style) -> [UInt8] {
        var bytes: [UInt8] = []
        append(to: &bytes, style)
        return bytes
    }

    private func append(to bytes: inout [UInt8], _ style: Style) {
        switch self {
        case .text(let text): JSON.append(text, to: &bytes, style)
        case .literal(let text): bytes += text.utf8
        case .bool(let flag): bytes += String(flag).utf8
        case .null, .absent: bytes += "null".utf8
        case .list(let items):
            bytes.append(0x5b)
            for item in items {
                if bytes.last != 0x5b { bytes.append(0x2c) }
                item.append(to: &bytes, style)
            }
            bytes.append(0x5d)
        case .members(var members):
            if style == .sorted { members.sort { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) } }
            bytes.append(0x7b)
            for (name, value) in members {
                if case .absent = value { continue }
                if bytes.last != 0x7b { bytes.append(0x2c) }
                JSON.append(name, to: &bytes, style)
                bytes.append(0x3a)
                value.append(to: &bytes, style)
            }
            bytes.append(0x7d)
        }
    }

    private static let shortEscapes: [UInt8: String] = [8: "\\b", 9: "\\t", 10: "\\n", 12: "\\f", 13: "\\r"]

    /// Appends a quoted string (RFC 8259 §7).
    private static func append(_ text: String, to bytes: inout [UInt8], _ style: Style) {
        bytes.append(0x22)
        for byte in text.utf8 {
            if byte >= 0x20 {
                if byte == 0x22 || byte == 0x5c { bytes.append(0x5c) }
                bytes.append(byte)
            } else if style == .sorted {
                bytes += (shortEscapes[byte] ?? "\\u00" + hexadecimal([byte])).utf8
            } else {
                bytes += [0x5c, 0x75, 0x30, 0x30, hexadecimalDigit(byte >> 4), hexadecimalDigit(byte & 15)]
            }
        }
        bytes.append(0x22)
    }
}

/// Two values are equal if their `bytes` are.
extension JSON: Hashable {
    package static func == (a: JSON, b: JSON) -> Bool { a.bytes == b.bytes }
    package func hash(into hasher: inout Hasher) { hasher.combine(bytes) }
}

/// A Swift value that can appear in a dictionary literal of type `JSON`.
package protocol JSONRepresentable {
    var json: JSON { get }
}

/// Lets a response be written as in the provider's documentation: `["id": id, "deleted": true]`. Nil becomes `null`.
extension JSON: ExpressibleByDictionaryLiteral, JSONRepresentable {
    package init(dictionaryLiteral members: (String, (any JSONRepresentable)?)...) {
        self = .members(members.map { ($0, $1?.json ?? .null) })
    }

    package var json: JSON { self }
}

extension String: JSONRepresentable { package var json: JSON { .text(self) } }
extension Bool: JSONRepresentable { package var json: JSON { .bool(self) } }
extension Int: JSONRepresentable { package var json: JSON { .number(self) } }
extension Int64: JSONRepresentable { package var json: JSON { .number(self) } }

extension Double: JSONRepresentable {
    /// A whole number is written without a fraction. The value must be finite.
    package var json: JSON { Int64(exactly: self).map(JSON.number) ?? .literal("\(self)") }
}

extension Array: JSONRepresentable where Element: JSONRepresentable {
    package var json: JSON { .list(map(\.json)) }
}

extension Dictionary: JSONRepresentable where Key == String, Value: JSONRepresentable {
    package var json: JSON { .members(sorted { $0.key < $1.key }.map { ($0, $1.json) }) }
}
