package import NodeServices
internal import Primitives

package struct DrainRequest: EndpointRequest, Codable {
    package static let fields = BodyField.all(in: Self())

    /// Replaces `delivery.drainTimeout` for one drain.
    package var timeout: String?
    package var by: String?
    package var reason: String?

    package init(timeout: String? = nil, by: String? = nil, reason: String? = nil) {
        self.timeout = timeout
        self.by = by
        self.reason = reason
    }

    package init(body: JSONBody) throws(ServiceError) {
        struct Presence: Decodable { var timeout: IgnoredValue? }
        struct Timeout: Decodable { var timeout: String }
        // The body is optional, and only its timeout has to be valid.
        guard body.decodeIfValid(Presence.self)?.timeout != nil else { return }
        guard let text = body.decodeIfValid(Timeout.self)?.timeout, text.utf8.count <= 32,
            let duration = Duration(text: text),
            (Duration.seconds(1)...Duration.hours(24)).contains(duration)
        else { throw ServiceError("timeout: expected a duration from 1s to 24h, such as 5m") }
        timeout = text
    }
}

package struct NodeRemovalRequest: EndpointRequest, Codable {
    package static let fields = BodyField.all(in: Self())

    /// The nodes that will be removed after this one.
    package var with: [String]?
    package var by: String?
    package var reason: String?

    package init(with: [String]? = nil, by: String? = nil, reason: String? = nil) {
        self.with = with
        self.by = by
        self.reason = reason
    }

    package init(body: JSONBody) throws(ServiceError) {
        self = body.isEmpty ? Self() : try body.decode(like: #"{"with": ["b"], "reason": "too many hosts"}"#)
    }
}

package struct ForgetNodeRequest: EndpointRequest, Codable {
    package static let fields = BodyField.all(in: Self())

    /// Forgets a node even without a majority, or if mail needs it.
    package var acceptLoss: Bool?
    package var by: String?
    package var reason: String?

    package init(acceptLoss: Bool? = nil, by: String? = nil, reason: String? = nil) {
        self.acceptLoss = acceptLoss
        self.by = by
        self.reason = reason
    }

    package init(body: JSONBody) throws(ServiceError) {
        // Released clients may send any body.
        self = body.decodeIfValid(Self.self) ?? Self()
    }
}

package struct FinalizeVersionRequest: EndpointRequest, Codable {
    package static let fields = BodyField.all(in: Self())

    package var version: Int?
    package var by: String?
    package var reason: String?

    package init(version: Int? = nil, by: String? = nil, reason: String? = nil) {
        self.version = version
        self.by = by
        self.reason = reason
    }

    package init(body: JSONBody) throws(ServiceError) {
        // The handler rejects a missing version.
        self = body.decodeIfValid(Self.self) ?? Self()
    }
}
