package import MailAPI

/// The body of a request to an endpoint.
package protocol EndpointRequest: Sendable {
    /// The known fields, usually from `BodyField.all(in:)`.
    static var fields: [BodyField] { get }
    /// Whether unknown fields are left to `init(body:)`, which rejects them all.
    static var checksOwnFields: Bool { get }

    init(body: JSONBody) throws(ServiceError)
    init(body: JSONBody, query: [(name: String, value: String)]) throws(ServiceError)
}

extension EndpointRequest {
    package static var checksOwnFields: Bool { false }

    package init(body: JSONBody, query: [(name: String, value: String)]) throws(ServiceError) {
        try self.init(body: body)
    }
}

/// A body that is read field by field, and rejects the fields that it does not read.
package protocol StrictRequest: EndpointRequest {
    init(_ fields: inout ObjectReader) throws(RequestError)
}

extension StrictRequest {
    package init(body: JSONBody) throws(ServiceError) {
        self = try body.readFields { fields throws(RequestError) in try Self(&fields) }
    }
}

/// A body with a long list, which is read in one pass if nothing is wrong with it.
package protocol BulkRequest: EndpointRequest {
    /// Nil if a field is unknown, repeated or of the wrong type. The usual checks and `init(body:)` then say what is wrong.
    init?(wellFormed json: ParsedJSON)
}

/// A body that several endpoints share, each with some of its fields.
package protocol MultiEndpointRequest: EndpointRequest {
    associatedtype CodingKeys: CodingKey
}

/// A body that only nodes send. Its fields are not checked, because the sender may be newer.
package protocol PeerRequest: EndpointRequest, Codable {}

extension PeerRequest {
    package static var fields: [BodyField] { [] }

    package init(body: JSONBody) throws(ServiceError) { self = try body.decode(like: "\(Self.self)") }
}

extension Array: EndpointRequest, PeerRequest where Element: PeerRequest {}

package struct NoBody: EndpointRequest, Encodable {
    package static let fields: [BodyField] = []

    package init(body: JSONBody) {}
}

/// Who makes a change, and why. Every body may have these fields, and some have no others.
package struct Attribution: EndpointRequest, Codable {
    private enum CodingKeys: CodingKey { case by, reason }

    package static let fields = BodyField.all(in: Self())

    let by: String?
    let reason: String?

    package init(by: String? = nil, reason: String? = nil) {
        self.by = by
        self.reason = reason
    }

    /// Ignores what is invalid, so that one field does not hide the other.
    package init(body: JSONBody) {
        by = body.tree?.text(of: CodingKeys.by.stringValue)
        reason = body.tree?.text(of: CodingKeys.reason.stringValue)
    }
}
