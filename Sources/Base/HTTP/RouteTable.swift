internal import Primitives

/// One endpoint, with its access, audit and dry-run policy. `Context` is the state that is passed to its handler.
package struct HTTPRoute<Context: Sendable>: Sendable {
    package enum Access: Hashable, Sendable {
        case role(Role)
        /// Other nodes of the cluster only. For everyone else the route does not exist.
        case peers
    }

    package enum DryRun: Hashable, Sendable {
        /// The handler honours `"dryRun": true`.
        case supported
        /// The handler rejects every field that it does not know, so the body need not be searched for a misplaced `dryRun`.
        case checkedByHandler
        /// A request for a dry run is rejected before it reaches the handler.
        case rejected
    }

    package typealias Handler<Body> = @Sendable (Context, HTTPRequest) async throws -> Body

    package let method: String
    /// Relative to the table's prefix. One segment may be a `{placeholder}`.
    package let path: String
    package let access: Access
    /// For the manual: the equivalent command, such as `baton queue list`, or else what the route returns.
    package let summary: String
    /// For the manual: the query parameters of a GET, or the keys in the body of a POST.
    package let inputs: String
    /// The action that the audit log records. Nil for queries and for routes between nodes.
    package let audit: String?
    /// How the route treats a dry run. Nil for queries and for routes between nodes.
    package let dryRun: DryRun?
    /// Whether the route writes a whole record from what this node knows, which on a stale node would undo a removal or a
    /// rotation. Removals and rules do not, so that an operator can always stop mail.
    package private(set) var needsMajority = false
    fileprivate let handler: Handler<HTTPResponse>

    /// A query with a JSON response.
    package static func get(
        _ path: String, _ role: Role, _ summary: String = "", takes inputs: String = "",
        _ handler: @escaping Handler<any Encodable>
    ) -> Self {
        get(path, role, summary, takes: inputs, response: { .json(try await handler($0, $1)) })
    }

    package static func get(
        _ path: String, _ role: Role, _ summary: String = "", takes inputs: String = "",
        response: @escaping Handler<HTTPResponse>
    ) -> Self {
        Self(
            method: "GET", path: path, access: .role(role), summary: summary, inputs: inputs, audit: nil, dryRun: nil,
            handler: response)
    }

    /// A route that changes state, and so must name an audit action. The summary defaults to `baton` followed by that action.
    package static func post(
        _ path: String, _ role: Role, _ summary: String? = nil, audit: String, dryRun: DryRun = .rejected,
        needsMajority: Bool = false, takes inputs: String = "", _ handler: @escaping Handler<any Encodable>
    ) -> Self {
        Self(
            method: "POST", path: path, access: .role(role), summary: summary ?? "baton \(audit)", inputs: inputs,
            audit: audit, dryRun: dryRun, needsMajority: needsMajority, handler: { .json(try await handler($0, $1)) })
    }

    /// A route that only other nodes may use, for replication.
    package static func peer(_ method: String, _ path: String, _ handler: @escaping Handler<HTTPResponse>) -> Self {
        Self(
            method: method, path: path, access: .peers, summary: "", inputs: "", audit: nil, dryRun: nil,
            handler: handler)
    }
}

/// Finds a request's route, enforces the route's policy, and runs its handler.
package struct RouteTable<Context: Sendable>: Sendable {
    package enum Caller: Sendable {
        case user(name: String, role: Role)
        /// Another node of the cluster. That node has already authorized the user for whom it sends the request.
        case peer
    }

    package let prefix: String
    /// The first match wins, so literal paths come before placeholders.
    package let routes: [HTTPRoute<Context>]
    private let patterns: [[String]]

    package init(prefix: String, _ routes: [HTTPRoute<Context>]) {
        self.prefix = prefix
        self.routes = routes
        patterns = routes.map { $0.path.split(bytes: "/") }
    }

    /// Finds the route from the request's head alone. Throws if there is none, or the caller may not use it.
    package func route(
        for head: HTTPRequest, from caller: Caller
    ) throws(BadRequest) -> (route: HTTPRoute<Context>, parameter: String) {
        guard ["GET", "POST"].contains(head.method) else {
            throw BadRequest("expected GET or POST, got \(head.method)", status: 405)
        }
        let segments = head.path.removing(prefix: prefix)?.split(bytes: "/") ?? []
        for index in patterns.indices {
            guard let parameter = RouteTable.match(segments, patterns[index]), routes[index].method == head.method
            else { continue }
            let route = routes[index]
            switch (route.access, caller) {
            case (.peers, .user): continue
            case (.role(let needed), .user(let name, let role)) where role < needed:
                throw BadRequest("\(name) has the role \(role); this needs \(needed)", status: 403)
            default: return (route, parameter)
            }
        }
        throw BadRequest("no such route: \(head.method) \(head.path)", status: 404)
    }

    package func respond(to request: HTTPRequest, from caller: Caller, in context: Context) async -> HTTPResponse {
        do {
            let (route, parameter) = try route(for: request, from: caller)
            if let dryRun = route.dryRun, try request.isDryRun(readingBody: dryRun != .checkedByHandler),
                dryRun == .rejected
            {
                throw BadRequest(
                    "dryRun: \(request.path) has no dry run, so nothing was done; omit it to make the change")
            }
            var request = request
            (request.parameter, request.auditAction) = (parameter, route.audit)
            return try await route.handler(context, request)
        } catch {
            return (error as? any HTTPError)?.response ?? .error(500, "\(error)")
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
