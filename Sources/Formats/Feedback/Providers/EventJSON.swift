internal import FoundationEssentials
internal import Primitives

/// Reads the JSON of upstreams' events. Their fields vary in type, and most are irrelevant, so they have no `Codable` types.
extension JSON {
    /// The limit for a body that must be parsed before its signature can be checked. Such a body holds one event.
    static let maximumUnverifiedValues = 10_000
    private static let maximumDepth = 32

    /// Nil if the bytes are not JSON, or exceed the limits.
    init?(parsing bytes: [UInt8], maximumValues: Int = 200_000) {
        let size = JSONComplexity(of: bytes)
        guard size.valueCount <= maximumValues, size.depth <= JSON.maximumDepth,
            let decoded = try? JSONDecoder().decode(Decoded.self, from: Data(bytes))
        else { return nil }
        self = decoded.value
    }

    /// A private wrapper instead of making `JSON` decodable, so that no caller can bypass the size limits.
    private struct Decoded: Decodable {
        let value: JSON

        init(from decoder: any Decoder) throws {
            let container = try decoder.singleValueContainer()
            if let text = try? container.decode(String.self) {
                value = .text(text)
            } else if let number = try? container.decode(Double.self) {
                value = number.json
            } else if let object = try? container.decode([String: Decoded].self) {
                value = .members(object.map { ($0, $1.value) })
            } else if let items = try? container.decode([Decoded].self) {
                value = .list(items.map(\.value))
            } else {
                value = (try? container.decode(Bool.self)).map(JSON.bool) ?? .null
            }
        }
    }

    /// The elements of a list; empty for any other value.
    var elements: [JSON] { if case .list(let elements) = self { elements } else { [] } }

    /// A string, or the digits of a number; empty for any other value.
    var string: String {
        switch self {
        case .text(let text), .literal(let text): text
        default: ""
        }
    }

    /// A number, also one that is written as a string.
    var double: Double? { Double(string) }
}

extension JSON? {
    var string: String { self?.string ?? "" }
    var elements: [JSON] { self?.elements ?? [] }
}
