package import HTTP

/// What a handler knows about a request, apart from its decoded body.
package struct RoutedRequest: Sendable {
    package let path: String
    /// The path segment that matched the endpoint's `{placeholder}`.
    package let pathParameter: String
    package let query: [(name: String, value: String)]
    package let client: String
    package let principal: Principal
    /// The authenticated user, or on the Unix socket the name that the body claims.
    package let callerName: String
    package let reason: String
    package let auditAction: String?

    /// Whether the request asks for this node's data only.
    package var hasLocalScope: Bool { Query<CommonParameter>(items: query)[.scope] == "local" }

    package func limit(otherwise: Int) throws(ServiceError) -> Int {
        let text = Query<CommonParameter>(items: query)[.limit] ?? "\(otherwise)"
        guard let limit = Int(text) else { throw ServiceError("limit: expected a number, got \(text)") }
        return min(max(1, limit), RequestLimits.maximumPageSize)
    }

}

/// Who was authenticated.
package enum Principal: Sendable {
    case user(name: String, role: AdminRole)
    /// Another node of the cluster. That node has already authorized the user for whom it sends the request.
    case peer
}

extension Caller {
    package init(of request: RoutedRequest, origin: String?) {
        self.init(
            name: request.callerName, reason: request.reason, clientAddress: origin, auditAction: request.auditAction)
    }
}
