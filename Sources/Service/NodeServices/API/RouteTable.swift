package import HTTP
internal import Primitives

/// Finds a request's route, enforces the route's policy, and runs its handler.
package struct RouteTable<Context: Sendable>: Sendable {
    /// The first match wins, so literal paths come before placeholders.
    package let routes: [HTTPRoute<Context>]
    private let pathPatterns: [[String]]

    package init(_ routes: [HTTPRoute<Context>]) {
        self.routes = routes
        pathPatterns = routes.map { $0.endpoint.path.split(bytes: "/") }
    }

    /// Finds the route from the request's head alone. Throws if there is none, or the caller may not use it.
    package func route(
        for head: some RoutableRequest, from principal: Principal
    ) throws(BadRequest) -> (route: HTTPRoute<Context>, parameter: String) {
        guard ["GET", "POST"].contains(head.method) else {
            throw BadRequest("expected GET or POST, got \(head.method)", status: 405)
        }
        let segments = head.routePath.removing(prefix: Endpoints.prefix)?.split(bytes: "/") ?? []
        for index in pathPatterns.indices {
            guard let parameter = RouteTable.match(segments, pathPatterns[index]),
                routes[index].endpoint.method == head.method
            else { continue }
            let route = routes[index]
            switch (route.endpoint.access, principal) {
            case (.peers, .user): continue
            case (.role(let needed), .user(let name, let role)) where role < needed:
                throw BadRequest("\(name) has the role \(role); this needs \(needed)", status: 403)
            default: return (route, parameter)
            }
        }
        throw BadRequest("no such route: \(head.method) \(head.routePath)", status: 404)
    }

    /// - Parameter user: The authenticated name, which overrides `by` in the body.
    package func respond(
        to request: some RoutableRequest, from principal: Principal, user: String? = nil, in context: Context
    ) async -> HTTPResponse {
        do {
            // Peers are exempt from the query limits, because they put long lists of ids into one parameter.
            if case .user = principal { try RequestLimits.checkQuery(of: request) }
            let bytes = request.bodyBytes
            try RequestLimits.checkBody(bytes)
            let (route, parameter) = try route(for: request, from: principal)
            let (attribution, warnings, handler) = try JSONBody.parse(bytes, for: route.endpoint.requestType) {
                body in
                let attribution = Attribution(body: body)
                try RequestLimits.check(user ?? attribution.by, "by", atMost: RequestLimits.maximumNameBytes)
                try RequestLimits.check(attribution.reason, "reason", atMost: RequestLimits.maximumReasonBytes)
                let warnings = try route.endpoint.checkFields(of: body, from: principal)
                try route.endpoint.checkDryRun(of: request, body)
                return (attribution, warnings, try route.decodeAndMakeHandler(body, request.query))
            }
            let routed = RoutedRequest(
                path: request.routePath, pathParameter: parameter, query: request.query, client: request.clientAddress,
                principal: principal,
                callerName: user ?? attribution.by ?? "admin", reason: attribution.reason ?? "",
                auditAction: route.endpoint.auditAction)
            return try await handler(context, routed).withShortError.adding(fieldWarnings: warnings)
        } catch {
            return ((error as? any HTTPError)?.response ?? .error(500, "\(error)")).withShortError
        }
    }

    /// The placeholder's value, empty if the pattern has none; nil if the path does not match.
    private static func match(_ segments: [String], _ pattern: [String]) -> String? {
        guard segments.count == pattern.count else { return nil }
        var parameter = ""
        for (segment, expected) in zip(segments, pattern) {
            if expected.utf8.first == UInt8(ascii: "{") {
                parameter = segment
            } else if segment != expected {
                return nil
            }
        }
        return parameter
    }
}
