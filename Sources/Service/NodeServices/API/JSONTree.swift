internal import MailAPI

/// A parsed body as the route table's checks see it, whichever parser its request type uses. Each property is nil for a value of
/// another type.
protocol JSONTree {
    associatedtype Items: Sequence<Self>

    var members: [(name: String, value: Self)]? { get }
    /// A sequence, so that a long list is not held in memory a second time.
    var items: Items? { get }
    var boolean: Bool? { get }
    var text: String? { get }
    var isNull: Bool { get }
}

extension JSONTree {
    func text(of name: String) -> String? { members?.first { $0.name == name }?.value.text }
}

extension ParsedJSON: JSONTree {}

/// A value that `JSONDecoder` has parsed.
struct DecoderTree: JSONTree {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    let decoder: any Decoder

    var members: [(name: String, value: Self)]? {
        guard let object = try? decoder.container(keyedBy: Key.self) else { return nil }
        return try? object.allKeys.map { ($0.stringValue, Self(decoder: try object.superDecoder(forKey: $0))) }
    }

    var items: AnyIterator<Self>? {
        guard var list = try? decoder.unkeyedContainer() else { return nil }
        return AnyIterator { list.isAtEnd ? nil : try? Self(decoder: list.superDecoder()) }
    }

    var boolean: Bool? { try? Bool(from: decoder) }
    var text: String? { try? String(from: decoder) }
    var isNull: Bool { (try? decoder.singleValueContainer().decodeNil()) == true }
}
