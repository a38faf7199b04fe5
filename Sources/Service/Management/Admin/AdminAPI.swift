internal import Accounts
internal import AdminTypes
internal import Alerts
internal import Backup
package import Campaigns
internal import ClusterHistory
internal import EventAPI
package import HTTP
internal import Node
package import NodeServices
internal import Primitives
internal import QueueControl

/// The HTTP service for operators. `AdminRoutes.swift` lists its routes.
///
/// Any node responds for the whole cluster: it sends the request to its peers, merges their responses, and names the nodes
/// that did not respond. `scope=local` limits a request to one node.
package struct AdminAPI: HTTPService {
    /// Where requests come from, which decides how they are authenticated.
    package enum RequestOrigin: Sendable {
        /// The Unix socket. Anyone who can open it has every permission.
        case unixSocket
        /// TCP. The dashboard's files, health checks and metrics need no token.
        case tcp(users: AdminUsers)
        /// Another node, which gets local data only.
        case peer
    }

    let subsystems: NodeSubsystems
    let requestOrigin: RequestOrigin

    package init(_ features: NodeSubsystems, requestOrigin: RequestOrigin) {
        self.subsystems = features
        self.requestOrigin = requestOrigin
    }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        // Reject before reading the body only over TCP. A Unix socket client that is still sending often misses the response.
        guard case .tcp = requestOrigin, head.path.hasPrefix(bytes: Endpoints.prefix) else { return nil }
        do throws(BadRequest) {
            _ = try AdminAPI.routes.route(for: head.withoutEnsurePrefix, from: authenticate(head))
            return nil
        } catch {
            return error.response
        }
    }

    package func isAuthenticated(_ head: HTTPRequest) -> Bool {
        guard case .tcp(let users) = requestOrigin else { return true }
        return head.bearerToken.flatMap(users.user) != nil
    }

    package func immediateAnswer(to request: HTTPRequest) -> HTTPResponse? {
        HealthAPI(subsystems).immediateAnswer(to: request)
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        let isLocal = if case .unixSocket = requestOrigin { true } else { false }
        if let response = await HealthAPI(subsystems, describesProblems: isLocal).response(to: request)
            ?? Dashboard.fileResponse(request.path)
        {
            return response
        }
        guard request.path.hasPrefix(bytes: Endpoints.prefix) else {
            return .error(404, "no such route: \(request.method) \(request.path)")
        }
        do throws(BadRequest) {
            let principal = try authenticate(request)
            let path = request.path
            var request = request.withoutEnsurePrefix
            if case .tcp = requestOrigin, case .user(let name, _) = principal { request.user = name }
            // Catch up first: changes are checked against this node's cluster records, for example whether a key exists.
            let isCurrent = request.method == "POST" && !isPeer ? await services.records.catchUpRecords() : true
            if !isCurrent, try AdminAPI.routes.route(for: request, from: principal).route.endpoint.needsMajority {
                return .error(
                    503, "nothing was changed, because this node cannot catch up with a majority; see baton status")
            }
            func respond() async -> HTTPResponse {
                await AdminAPI.routes.respond(to: request, from: principal, user: request.user, in: self)
            }
            let response: HTTPResponse
            if request.path == path {
                response = await respond()
            } else {
                let route = try AdminAPI.routes.route(for: request, from: principal).route
                let isDryRun = path.hasPrefix(bytes: EnsureMode.dryRunPathPrefix)
                guard !isDryRun || AdminAPI.pathsWithEnsureDryRun.contains(route.endpoint.path) else {
                    throw BadRequest("\(route.endpoint.path) has no dry run with ensure, so nothing was done")
                }
                let isRemoval = ["/remove", "/lift", "/forget", "rules/release"].contains(
                    where: route.endpoint.path.hasSuffix)
                response = await services.respondIdempotently(
                    isRemoval: isRemoval, isDryRun: isDryRun, isCurrent: isCurrent, respond)
            }
            guard response.status == 404, !isPeer else { return response }
            // An unknown route is unknown on any node.
            _ = try AdminAPI.routes.route(for: request, from: principal)
            if isCurrent, await services.records.hasConfirmedChanges() { return response }
            return .error(503, "not found on this node, which has not caught up with a majority: try again")
        } catch {
            return error.response
        }
    }

    private func authenticate(_ request: HTTPRequest) throws(BadRequest) -> Principal {
        switch requestOrigin {
        case .unixSocket: return .user(name: "socket", role: .administer)
        case .peer: return .peer
        case .tcp(let users):
            guard let user = request.bearerToken.flatMap(users.user) else {
                if request.bearerToken != nil {
                    subsystems.wrongTokens.record(from: request.clientAddress, in: services.process.log)
                }
                let problem = request.bearerToken == nil ? "no token" : "wrong token"
                throw BadRequest(
                    "\(problem): expected Authorization: Bearer with a token from admin.tokenFile or admin.users",
                    status: 401)
            }
            return .user(name: user.name, role: user.role)
        }
    }

    func hasOperateRole(_ request: RoutedRequest) -> Bool {
        if case .user(_, let role) = request.principal { role >= .operate } else { false }
    }

    func currentUser(_ request: RoutedRequest) throws(BadRequest) -> CurrentUserAnswer {
        guard case .user(let name, let role) = request.principal else {
            throw BadRequest("a peer is not a user", status: 404)
        }
        return CurrentUserAnswer(name: name, role: role.rawValue)
    }
}

extension HTTPRequest {
    /// The request with the prefix that marks an idempotent POST, or its dry run, replaced by the API's usual path prefix.
    fileprivate var withoutEnsurePrefix: HTTPRequest {
        var plain = self
        let rest = path.removing(prefix: EnsureMode.dryRunPathPrefix) ?? path.removing(prefix: EnsureMode.pathPrefix)
        if method == "POST", let rest { plain.path = Endpoints.prefix + rest }
        return plain
    }
}

/// The services, set up for one request.
extension AdminAPI: CampaignAPI {
    var services: NodeServices { subsystems.services }
    var isPeer: Bool { if case .peer = requestOrigin { true } else { false } }

    func hasLocalScope(_ request: RoutedRequest) -> Bool { isPeer || request.hasLocalScope }

    func queryScope(_ request: RoutedRequest) -> QueryScope { hasLocalScope(request) ? .local : .cluster }

    func caller(_ request: RoutedRequest) -> Caller {
        switch requestOrigin {
        case .unixSocket: Caller(of: request, origin: "socket")
        case .tcp: Caller(of: request, origin: request.client)
        case .peer: Caller(of: request, origin: nil)
        }
    }

    func queue(_ request: RoutedRequest) -> QueueService { .init(services, reach: queryScope(request)) }
    func history(_ request: RoutedRequest) -> HistoryService {
        .init(services, queryScope: queryScope(request))
    }
    func suppressions(_ request: RoutedRequest) -> SuppressionService { .init(services, for: caller(request)) }
    func credentials(_ request: RoutedRequest) -> CredentialService {
        .init(services, subsystems.broadcasts, for: caller(request))
    }
    func templates(_ request: RoutedRequest) -> TemplateService { .init(services, for: caller(request)) }
    func webhooks(_ request: RoutedRequest) -> WebhookService { .init(services, for: caller(request)) }
    func alerts(_ request: RoutedRequest) -> AlertService { .init(services, for: caller(request)) }
    func unsubscribes(_ request: RoutedRequest) -> UnsubscribeService { .init(services, for: caller(request)) }
    func backups(_ request: RoutedRequest) -> BackupService { .init(services, for: caller(request)) }
    package func campaignService(_ request: RoutedRequest) -> CampaignService {
        .init(subsystems.broadcasts, for: caller(request))
    }

    func audit(_ change: AuditedChange, _ request: RoutedRequest) async {
        await services.audit(change, by: caller(request))
    }

    func auditAndRequireMajority(_ outcome: RecordOutcome, as change: AuditedChange, _ request: RoutedRequest)
        async throws(ServiceError)
    {
        try await services.auditAndRequireMajority(outcome, as: change, by: caller(request))
    }
}
