internal import Node
internal import Primitives
internal import Relay

/// Answers requests: what each path means. Knows nothing of sockets (`HTTPServer` carries it).
///
/// Any node answers for the whole cluster: it asks the others the same (`PeerQuestion`), puts the answers together, and
/// names those that were silent. `scope=local` asks for one node's own knowledge.
package struct AdminAPI: Sendable {
    /// Who may ask what.
    package enum Scope: Sendable {
        /// The Unix socket: whoever may open it may do all.
        case local
        /// TCP: what the role of a token's owner allows; the page, health and metrics without one.
        case remote(users: AdminUsers)
        /// Only `/healthz`, `/readyz` and `/metrics`.
        case health
        /// Another node of the cluster, for its own people: this node's own knowledge.
        case peer
    }

    /// One page of a listing at most.
    static let maximumListed = 10_000
    /// One bulk action at most; the rest is told as `remaining`.
    static let maximumActed = 100_000

    static let prefix = "/api/v1/"

    let source: any NodeSource
    let scope: Scope

    package init(_ source: any NodeSource, scope: Scope) {
        self.source = source
        self.scope = scope
    }

    package func refusal(of head: HTTPRequest) -> HTTPResponse? {
        guard head.path.hasPrefix(bytes: AdminAPI.prefix) else { return nil }
        switch scope {
        case .local, .peer: return nil
        case .health: return .error(404, "only /healthz, /readyz and /metrics are here")
        case .remote(let users):
            guard let user = head.bearer.flatMap(users.user) else {
                return .error(401, "expected Authorization: Bearer and a token of admin.tokenFile or admin.users")
            }
            guard user.role >= head.neededRole else {
                return .error(403, "\(user.name) has the role \(user.role); this needs \(head.neededRole)")
            }
            return nil
        }
    }

    package func answer(_ request: HTTPRequest) async -> HTTPResponse {
        var request = request
        if case .remote(let users) = scope { request.person = request.bearer.flatMap(users.user)?.name }
        do throws(BadRequest) {
            return try await route(request)
        } catch {
            return .error(error.status, error.text)
        }
    }

    private func whoAsks(_ request: HTTPRequest) -> UserAnswer {
        if case .remote(let users) = scope, let user = request.bearer.flatMap(users.user) {
            return UserAnswer(name: user.name, role: user.role.rawValue)
        }
        return UserAnswer(name: "socket", role: Configuration.Admin.Role.administer.rawValue)
    }

    func isLocal(_ request: HTTPRequest) -> Bool {
        if case .peer = scope { return true }
        return request.isLocal
    }

    private func route(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        switch request.path {
        case "/healthz": return .text("ok\n")
        case "/readyz": return await readiness()
        case "/metrics":
            let (status, facts) = await (source.status(), source.facts())
            let view = AdminAPI.ownView(status, facts)
            let text = await Metrics.render(status, facts, view, clocks: clockOffsets(status, facts))
            return HTTPResponse(contentType: "text/plain; version=0.0.4; charset=utf-8", body: Array(text.utf8))
        default: break
        }
        if case .health = scope { throw BadRequest("only /healthz, /readyz and /metrics are here", status: 404) }
        // The page itself holds no data: it asks for the token and sends it with each question.
        if let page = Dashboard.answer(request.path) { return page }
        guard request.path.hasPrefix(bytes: AdminAPI.prefix) else {
            throw BadRequest("nothing is at \(request.path)", status: 404)
        }
        if let refusal = refusal(of: request) { return refusal }
        let parts = request.path.removing(prefix: AdminAPI.prefix)?.split(bytes: "/") ?? []
        switch request.method {
        case "GET": return try await get(parts, request)
        case "POST": return try await post(parts, request)
        default: throw BadRequest("expected GET or POST, got \(request.method)", status: 405)
        }
    }

    private func get(_ parts: [String], _ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        switch (parts.first, parts.count) {
        case ("me", 1): return .json(whoAsks(request))
        case ("time", 1): return await .text(source.time().rfc3339 + "\n")
        case ("status", 1): return await .json(status(request))
        case ("nodes", 1): return await .json(NodesAnswer(status(request)))
        case ("nodes", 3) where parts[2] == "drain": return .json(try await drainCheck(parts[1], request))
        case ("leases", 1): return await .json(LeasesAnswer(status(request)))
        case ("journals", 1): return await .json(JournalsAnswer(status(request)))
        case ("upstreams", 1): return await .json(upstreams(request))
        case ("upstreams", 2) where parts[1] == "explain": return .json(try await explain(request))
        case ("upstreams", 3) where parts[2] == "trust": return .json(try await trust(parts[1], request))
        case ("upstreams", 2):
            guard let found = await upstreams(request).upstreams.first(where: { $0.name == parts[1] }) else {
                throw BadRequest("no upstream is named \(parts[1])", status: 404)
            }
            return .json(found)
        case ("events", 1): return .json(try await events(request))
        case ("rules", 1): return await .json(rules())
        case ("bans", 1): return await .json(bans())
        case ("keys", 1): return await .json(keys())
        case ("requests", 1): return try await requests(request)
        case ("suppressions", 1): return .json(try await suppressions(request))
        case ("suppressions", 2): return .json(try await suppression(parts[1]))
        case ("sending", 1): return .json(try await sending(request))
        case ("examination", 1): return await .json(examination(request))
        case ("trace", 2): return .json(try await trace(parts[1], request))
        case ("trace", 3) where parts[2] == "dialogue": return .json(try await dialogue(parts[1], request))
        case ("mail", 1): return .json(try await findMail(request))
        case ("report", 1): return .json(try await report(request))
        case ("audit", 1): return .json(try await auditEntries(request))
        case ("history", 1): return await .json(historyHere(request))
        case ("salvage", 1): return .json(await salvagePlan(request))
        case ("queue", 1): return .json(try await list(request))
        case ("queue", 2) where parts[1] == "summary": return .json(try await summary(request))
        case ("queue", 2): return .json(try await find(parts[1], request))
        case ("queue", 3) where parts[2] == "raw": return try await raw(parts[1], request)
        default: throw BadRequest("nothing is at \(request.path)", status: 404)
        }
    }

    private func post(_ parts: [String], _ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        // Replication between nodes; these routes do not exist for clients.
        switch parts {
        case ["audit"]: return try await keepAudit(request)
        case ["requests"]: return try await keepRequests(request)
        case ["feedback"]: return try await answerFeedback(request)
        default: break
        }
        let isDryRun = try request.isDryRun()
        // Only routes that honour `dryRun` belong here. All others are in `change`, which a dry run never reaches.
        switch parts {
        case ["queue", "actions"], ["queue", "exact-actions"]: return .json(try await act(request))
        case ["suppressions"]: return .json(try await addSuppressions(request))
        case ["suppressions", "remove"]: return .json(try await removeSuppressions(request))
        case _ where isDryRun:
            throw BadRequest("dryRun: \(request.path) has no dry run, so nothing was done; omit it to make the change")
        default: return try await change(parts, request)
        }
    }

    private func change(_ parts: [String], _ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        switch (parts.first, parts.count) {
        case ("queue", 2) where parts[1] == "import": return .json(try await importMessage(request))
        case ("mail", 2) where parts[1] == "erase": return .json(try await eraseMail(request))
        case ("salvage", 1): return .json(try await salvage(request))
        case ("rules", 1): return .json(try await setRule(request))
        case ("rules", 2) where parts[1] == "remove": return .json(try await removeRule(request))
        case ("bans", 2) where parts[1] == "lift": return .json(try await liftBans(request))
        case ("keys", 1): return .json(try await addKey(request))
        case ("keys", 2) where parts[1] == "remove": return .json(try await removeKey(request))
        case ("upstreams", 3) where parts[2] == "enable" || parts[2] == "disable":
            return .json(try await switchUpstream(parts[1], isOn: parts[2] == "enable", request))
        case ("upstreams", 2) where parts[1] == "reset": return .json(try await resetTrust(nil, request))
        case ("upstreams", 3) where parts[2] == "reset": return .json(try await resetTrust(parts[1], request))
        case ("nodes", 3) where parts[2] == "drain": return .json(try await drain(parts[1], request))
        case ("nodes", 3) where parts[2] == "resume": return .json(try await resume(parts[1], request))
        case ("nodes", 3) where parts[2] == "forget": return .json(try await forget(parts[1], request))
        case ("reload", 1): return .json(try await reload(request))
        case ("cluster", 2) where parts[1] == "finalize": return .json(try await finalize(request))
        default: throw BadRequest("nothing to post to at \(request.path)", status: 404)
        }
    }

    /// For balancers: 200 only while mail may come, 404 while draining (HAProxy takes it for 'no new sessions'), else 503.
    /// It is asked twice a second by each balancer, and asks nobody.
    private func readiness() async -> HTTPResponse {
        let status = await source.status()
        let isDraining = status.state == .draining || status.state == .drained
        var text = isDraining ? "draining\n" : status.isReady ? "ready\n" : "not ready\n"
        for problem in await AdminAPI.ownView(status, source.facts()).problems {
            text += "\(problem.name)  \(problem.summary)\n"
            if let says = problem.says { text += "  it says \(says)\n" }
            text += "  effect  \(problem.effect)\n"
            text += "  baton   \(problem.baton)\n  you     \(problem.you)\n"
        }
        return .text(text, status: isDraining ? 404 : status.isReady ? 200 : 503)
    }
}
