/// The names of an endpoint's query parameters, as an enum that its callers, its handler and the manual share.
package protocol QueryParameter: RawRepresentable<String>, CaseIterable, Hashable, Sendable {}

/// The request of a GET endpoint with parameters. It keeps their order, repetitions and unknown names, to forward them unchanged.
package struct Query<Name: QueryParameter>: ExpressibleByDictionaryLiteral, Sendable {
    package private(set) var items: [(name: String, value: String)] = []

    package init(items: [(name: String, value: String)]) { self.items = items }

    /// Omits the parameters whose value is nil.
    package init(dictionaryLiteral elements: (Name, String?)...) {
        for (name, value) in elements { self[name] = value }
    }

    /// The first value. Setting it replaces all values.
    package subscript(name: Name) -> String? {
        get { self[all: name].first }
        set { self[all: name] = newValue.map { [$0] } ?? [] }
    }

    package subscript(all name: Name) -> [String] {
        get { items.filter { $0.name == name.rawValue }.map(\.value) }
        set { items = items.filter { $0.name != name.rawValue } + newValue.map { (name.rawValue, $0) } }
    }

    /// All parameters but `scope`, which every endpoint has. Throws for an unknown one, because it may be a misspelt filter.
    package func validated() throws(ServiceError) -> [(name: Name, value: String)] {
        try items.filter { $0.name != CommonParameter.scope.rawValue }.map { item throws(ServiceError) in
            guard let name = Name(rawValue: item.name) else { throw ServiceError("unknown parameter \(item.name)") }
            return (name, item.value)
        }
    }
}

extension Query: EndpointRequest, Encodable {
    package static var fields: [BodyField] { [] }

    package init(body: JSONBody) { self.init(items: []) }
    package init(body: JSONBody, query: [(name: String, value: String)]) { self.init(items: query) }

    package func encode(to encoder: any Encoder) { preconditionFailure("a query is no body; use Endpoint.query") }
}

/// The parameters that mean the same at every endpoint.
enum CommonParameter: String, QueryParameter { case scope, limit }
