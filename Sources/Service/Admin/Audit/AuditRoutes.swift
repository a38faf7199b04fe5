internal import AdminTypes
internal import FoundationEssentials
internal import HTTP
internal import MailHistory
internal import NodeServices
internal import Primitives

/// The audit log. Every node stores all of it: a node sends each new entry to its peers before it responds, and a node that
/// was down fetches what it missed.
extension AdminAPI {
    /// The most entries in one response of another node.
    private static let page = 5000

    /// Stores entries that another node sends.
    func storeAudit(_ request: HTTPRequest) async throws -> HTTPResponse {
        let entries = try JSONDecoder().decode([AuditEntry].self, from: Data(request.body))
        if let error = await services.audit.add(entries) { throw ServiceError("\(error)", .failed) }
        return .json(DoneAnswer(text: ""))
    }

    func auditEntries(_ request: HTTPRequest) async throws(ServiceError) -> AuditAnswer {
        var query = AuditLog.Query()
        let now = await services.state.time()
        for (name, value) in request.query {
            switch name {
            case "since": query.since = try Parse.past(value, name, now)
            case "before": query.before = value
            case "by": query.by = value
            case "text": query.text = value
            case "limit", "scope": break
            default: throw ServiceError("unknown parameter \(name)")
            }
        }
        query.limit = try request.limit(otherwise: 100)
        var answer = AuditAnswer(entries: try await services.audit.find(query).fromAudit(), silent: [])
        guard !isLocal(request) else { return answer }
        var peers = await services.askPeers(request, timeout: PeerTimeout.listing)
        var known = Set(answer.entries.map(\.id))
        for (_, other) in peers.decoded(as: AuditAnswer.self) {
            answer.entries += other.entries.filter { known.insert($0.id).inserted }
        }
        answer.entries = Array(answer.entries.sorted { $0.id > $1.id }.prefix(query.limit))
        answer.silent = peers.silent
        return answer
    }

    /// Fetches the entries that this node missed while it was down, or lost with its disk.
    func catchUpAudit() async {
        var query = AuditLog.Query()
        query.limit = 1
        guard case .success(let newest) = await services.audit.find(query) else { return }
        // Entries that it missed may be older than the newest one that it has.
        let since = newest.first.flatMap { WallTime(rfc3339: $0.time) }.map { $0 + .days(-1) }
        var question = HTTPRequest(method: "GET", path: "/api/v1/audit")
        question.query = [(name: "limit", value: "\(AdminAPI.page)"), (name: "scope", value: "local")]
        if let since { question.query.append((name: "since", value: since.rfc3339)) }
        var peers = await services.askPeers(question, timeout: PeerTimeout.listing)
        let entries = peers.decoded(as: AuditAnswer.self).flatMap(\.answer.entries).compactMap(\.validated)
        if !entries.isEmpty { await services.audit.add(entries) }
        await catchUpAuditedMessages(since: since ?? WallTime(milliseconds: 0))
    }
}
