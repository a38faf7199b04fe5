internal import Primitives

/// JSON for event payloads. Every message has several, and `JSONEncoder` would cost as much as relaying the message.
package enum JSON: Sendable {
    case text(String)
    /// A number or a Boolean, as it is written.
    case literal(String)
    case list([JSON])
    case members([(name: String, value: JSON)])
    /// Omitted from an object, because some receivers fail on `null`.
    case absent

    package static func object(_ members: KeyValuePairs<String, JSON>) -> JSON { .members(members.map { ($0, $1) }) }

    static func optional(_ text: String) -> JSON { text.isEmpty ? .absent : .text(text) }

    static func number(_ number: some BinaryInteger) -> JSON { .literal(String(number)) }

    static func flag(_ flag: Bool) -> JSON { .literal(flag ? "true" : "false") }

    static func texts(_ texts: [String]) -> JSON { .list(texts.map(JSON.text)) }

    /// Of equal names, the last one counts.
    static func pairs(_ pairs: [MessageFacts.Pair], _ value: (String) -> JSON = JSON.text) -> JSON {
        var seen: Set<String> = []
        return .members(
            pairs.reversed().filter { seen.insert($0.name).inserted }.reversed().map { ($0.name, value($0.value)) })
    }

    /// An object with the members of both.
    func merging(_ other: JSON) -> JSON {
        guard case .members(let own) = self, case .members(let added) = other else { return self }
        return .members(own + added)
    }

    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        append(to: &bytes)
        return bytes
    }

    private func append(to bytes: inout [UInt8]) {
        switch self {
        case .text(let text): JSON.append(text, to: &bytes)
        case .literal(let text): bytes += text.utf8
        case .absent: bytes += "null".utf8
        case .list(let items):
            bytes.append(0x5b)
            for item in items {
                if bytes.last != 0x5b { bytes.append(0x2c) }
                item.append(to: &bytes)
            }
            bytes.append(0x5d)
        case .members(let members):
            bytes.append(0x7b)
            for (name, value) in members {
                if case .absent = value { continue }
                if bytes.last != 0x7b { bytes.append(0x2c) }
                JSON.append(name, to: &bytes)
                bytes.append(0x3a)
                value.append(to: &bytes)
            }
            bytes.append(0x7d)
        }
    }

    /// RFC 8259 §7.
    private static func append(_ text: String, to bytes: inout [UInt8]) {
        bytes.append(0x22)
        for byte in text.utf8 {
            if byte < 0x20 {
                bytes += [0x5c, 0x75, 0x30, 0x30, hexadecimalDigit(byte >> 4), hexadecimalDigit(byte & 15)]
            } else {
                if byte == 0x22 || byte == 0x5c { bytes.append(0x5c) }
                bytes.append(byte)
            }
        }
        bytes.append(0x22)
    }
}
