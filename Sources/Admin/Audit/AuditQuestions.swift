internal import FoundationEssentials
internal import MailHistory
internal import Node
internal import Primitives

/// `GET /api/v1/audit`
package struct AuditAnswer: Codable, Hashable, Sendable {
    package struct Entry: Codable, Hashable, Sendable {
        package var id: String
        package var time: String
        package var by: String
        /// The client's address, or `socket`.
        package var from: String
        /// The node that was told.
        package var node: String
        package var action: String
        package var subject: String
        package var count: Int?
        package var reason: String
    }

    /// The newest first.
    package var entries: [Entry]
    package var silent: [String]
}

/// Who changed what. Each node keeps all of it: what one is told, it tells the others before it answers, and who was away asks for
/// what it missed.
extension AdminAPI {
    /// In one answer of another node.
    private static let page = 5000

    /// Records a command after it was carried out.
    func audit(_ change: AuditedChange, _ request: HTTPRequest) async {
        let from: String
        switch scope {
        case .local: from = "socket"
        case .remote: from = request.client
        case .health, .peer: return
        }
        let (by, reason) = request.attribution
        let now = await source.time()
        let id = ULID(
            high: UInt64(max(0, now.milliseconds)) << 16 | .random(in: 0..<1 << 16), low: .random(in: 0 ... .max))
        let entry = AuditEntry(
            id: id, by: by, from: from, node: await source.facts().name, action: change.action,
            subject: change.subject, count: change.count, reason: reason)
        _ = await source.keep([entry])
        var question = HTTPRequest(method: "POST", path: "/api/v1/audit")
        question.body = Array((try? JSONEncoder().encode([entry])) ?? Data())
        _ = await askPeers(question, timeout: PeerTimeout.glance)
    }

    /// Keeps entries that another node sends.
    func keepAudit(_ request: HTTPRequest) async throws(BadRequest) -> HTTPResponse {
        guard case .peer = scope, let entries = try? JSONDecoder().decode([AuditEntry].self, from: Data(request.body))
        else { throw BadRequest("nothing to post to at \(request.path)", status: 404) }
        if let error = await source.keep(entries) { throw BadRequest("\(error)", status: 500) }
        return .json(DoneAnswer(done: true, text: "", silent: []))
    }

    func auditEntries(_ request: HTTPRequest) async throws(BadRequest) -> AuditAnswer {
        var query = AuditLog.Query()
        let now = await source.time()
        for (name, value) in request.query {
            switch name {
            case "since": query.since = try AdminAPI.past(value, name, now)
            case "by": query.by = value
            case "text": query.text = value
            case "limit", "scope": break
            default: throw BadRequest("unknown parameter \(name)")
            }
        }
        query.limit = limit(request, otherwise: 100)
        let own: [AuditEntry]
        switch await source.audit(query) {
        case .success(let entries): own = entries
        case .failure(let error): throw BadRequest("the audit log can't be read: \(error)", status: 500)
        }
        var answer = AuditAnswer(entries: own.map { AuditAnswer.Entry($0) }, silent: [])
        guard !isLocal(request) else { return answer }
        var peers = await askPeers(request, timeout: PeerTimeout.listing)
        var known = Set(answer.entries.map(\.id))
        for (_, other) in peers.decoded(as: AuditAnswer.self) {
            answer.entries += other.entries.filter { known.insert($0.id).inserted }
        }
        answer.entries = Array(answer.entries.sorted { $0.id > $1.id }.prefix(query.limit))
        answer.silent = peers.silent
        return answer
    }

    /// Asks the others for what this node has missed: it was away, or has a new disk.
    package func completeAudit() async {
        var query = AuditLog.Query()
        query.limit = 1
        guard case .success(let newest) = await source.audit(query) else { return }
        // Entries that it missed may be older than the newest one that it has.
        let since = newest.first.flatMap { WallTime(rfc3339: $0.time) }.map { $0 + .days(-1) }
        var question = HTTPRequest(method: "GET", path: "/api/v1/audit")
        question.query = [(name: "limit", value: "\(AdminAPI.page)"), (name: "scope", value: "local")]
        if let since { question.query.append((name: "since", value: since.rfc3339)) }
        var peers = await askPeers(question, timeout: PeerTimeout.listing)
        let entries = peers.decoded(as: AuditAnswer.self).flatMap(\.answer.entries).compactMap { AuditEntry($0) }
        if !entries.isEmpty { _ = await source.keep(entries) }
    }
}

extension AuditAnswer.Entry {
    init(_ entry: AuditEntry) {
        self.init(
            id: entry.id, time: entry.time, by: entry.by, from: entry.from, node: entry.node, action: entry.action,
            subject: entry.subject, count: entry.count, reason: entry.reason)
    }
}

extension AuditEntry {
    fileprivate init?(_ entry: AuditAnswer.Entry) {
        guard let id = ULID(text: entry.id) else { return nil }
        self.init(
            id: id, by: entry.by, from: entry.from, node: entry.node, action: entry.action, subject: entry.subject,
            count: entry.count, reason: entry.reason)
    }
}
