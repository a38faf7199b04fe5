internal import Primitives

/// A parsed body that can be inspected before an `ObjectReader` consumes it.
package struct ParsedJSON {
    let node: JSONNode

    package var members: [(name: String, value: ParsedJSON)]? {
        guard case .object(let members) = node else { return nil }
        return members.map { ($0.name, ParsedJSON(node: $0.value)) }
    }

    package var items: [ParsedJSON]? { node.items?.map(ParsedJSON.init(node:)) }
    package var isNull: Bool { if case .null = node { true } else { false } }
    package var boolean: Bool? { if case .boolean(let flag) = node { flag } else { nil } }
    package var text: String? { if case .text(let text) = node { text.string } else { nil } }
}

extension ParsedJSON {
    /// An empty body counts as an empty object.
    package init(_ bytes: [UInt8]) throws(RequestError) {
        node = bytes.isEmpty ? .object([]) : try JSONReader.read(RequestBody(bytes))
    }
}
