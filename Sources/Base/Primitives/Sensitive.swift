/// A secret. Interpolation and reflection do not show it, so it cannot reach a log or an error by accident. It is encoded as its
/// plain value, for the records that store it.
package struct Sensitive<Value: Hashable & Sendable>: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
    package let revealed: Value

    package init(_ value: Value) { revealed = value }

    package var description: String { "(hidden)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

extension Sensitive: Codable where Value: Codable {
    package init(from decoder: any Decoder) throws { revealed = try decoder.singleValueContainer().decode(Value.self) }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(revealed)
    }
}
