internal import FoundationEssentials
internal import Primitives

/// Reads the JSON of upstreams' events. Their fields vary in type, and most are irrelevant, so they have no `Codable` types.
extension JSON {
    /// The limit for a body that must be parsed before its signature can be checked. Such a body holds one event.
    static let maximumUnverifiedValues = 10_000

    /// Nil if the bytes are not JSON, or exceed the limits.
    init?(parsing bytes: [UInt8], maximumValues: Int = 200_000) {
        let decoded = JSON(bytes, maximumValues: maximumValues) { try JSONDecoder().decode($0, from: Data(bytes)) }
        guard let decoded else { return nil }
        self = decoded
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
