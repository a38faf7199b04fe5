package import HTTP
internal import Primitives

/// The HTTP service for operators. `AdminRoutes.swift` lists its routes.
///
/// Any node responds for the whole cluster: it sends the request to its peers, merges their responses, and names the nodes
/// that did not respond. `scope=local` limits a request to one node.
package struct AdminAPI: HTTPService {
    /// Where requests come from, which decides how they are authenticated.
    package enum Scope: Sendable {
        /// The Unix socket. Anyone who can open it has every permission.
        case local
        /// TCP. The dashboard's files, health checks and metrics need no token.
        case remote(users: AdminUsers)
        /// Another node, which gets local data only.
        case peer
    }

    /// The largest page of a listing.
    static let maximumListed = 10_000
    /// The most messages that one bulk action changes; the rest is reported as `remaining`.
    static let maximumActed = 100_000

    let services: NodeServices
    let scope: Scope
    /// Set for a request from the sending API, which reaches only the lists and broadcasts of this key.
    var apiKey: String?

    package init(_ services: NodeServices, scope: Scope) {
        self.services = services
        self.scope = scope
    }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        // This server does not read a rejected body, so a client of the socket would often miss an early response.
        guard case .remote = scope, head.path.hasPrefix(bytes: AdminAPI.routes.prefix) else { return nil }
        do throws(BadRequest) {
            _ = try AdminAPI.routes.route(for: head, from: caller(of: head))
            return nil
        } catch {
            return error.response
        }
    }

    package func isAuthenticated(_ head: HTTPRequest) -> Bool {
        guard case .remote(let users) = scope else { return true }
        return head.bearer.flatMap(users.user) != nil
    }

    package func immediateAnswer(to request: HTTPRequest) -> HTTPResponse? {
        HealthAPI(services).immediateAnswer(to: request)
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        if let response = await HealthAPI(services).response(at: request.path) ?? Dashboard.answer(request.path) {
            return response
        }
        guard request.path.hasPrefix(bytes: AdminAPI.routes.prefix) else {
            return .error(404, "no such route: \(request.method) \(request.path)")
        }
        do throws(BadRequest) {
            let caller = try caller(of: request)
            var request = request
            if case .remote = scope, case .user(let name, _) = caller { request.user = name }
            return await AdminAPI.routes.respond(to: request, from: caller, in: self)
        } catch {
            return error.response
        }
    }

    private func caller(of request: HTTPRequest) throws(BadRequest) -> RouteTable<AdminAPI>.Caller {
        switch scope {
        case .local: return .user(name: "socket", role: .administer)
        case .peer: return .peer
        case .remote(let users):
            guard let user = request.bearer.flatMap(users.user) else {
                let problem = request.bearer == nil ? "no token" : "wrong token"
                throw BadRequest(
                    "\(problem): expected Authorization: Bearer with a token from admin.tokenFile or admin.users",
                    status: 401)
            }
            return .user(name: user.name, role: user.role)
        }
    }

    func currentUser(_ request: HTTPRequest) throws(BadRequest) -> UserAnswer {
        guard case .user(let name, let role) = try caller(of: request) else {
            throw BadRequest("a peer is not a user", status: 404)
        }
        return UserAnswer(name: name, role: role.rawValue)
    }

    func isLocal(_ request: HTTPRequest) -> Bool {
        if case .peer = scope { return true }
        return request.isLocal
    }

    func queries(_ request: HTTPRequest) -> ClusterQueries { queries(isLocal(request) ? .local : .cluster) }

    func queries(_ reach: ClusterQueries.Reach) -> ClusterQueries { ClusterQueries(services: services, reach: reach) }
}
