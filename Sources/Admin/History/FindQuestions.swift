internal import FoundationEssentials
internal import MailHistory
internal import Node
internal import Primitives

/// What became of mail, asked of the history on every node's disk.
extension AdminAPI {
    private static let isOff = "no history is kept: history.retention is \"off\""

    func findMail(_ request: HTTPRequest) async throws(BadRequest) -> FindAnswer {
        if let ids = request.value("ids"), isLocal(request) {
            let rows = await source.find(ids.split(separator: ",").compactMap { ULID(text: String($0)) })
            return FindAnswer(mail: rows.map { FindAnswer.Mail($0) }, since: nil, endedAt: nil, silent: [])
        }
        let query = try await mailQuery(request)
        guard let found = await source.find(query) else { throw BadRequest(AdminAPI.isOff, status: 404) }
        let own: MailFindings
        switch found {
        case .success(let findings): own = findings
        case .failure(let error): throw BadRequest("the history can't be read: \(error)", status: 500)
        }
        let begin = await source.historyExtent().begin?.rfc3339
        var answer = FindAnswer(
            mail: own.rows.map { FindAnswer.Mail($0) }, since: begin, endedAt: own.endedAt?.rfc3339, silent: [])
        guard !isLocal(request) else { return answer }
        var peers = await askPeers(request, timeout: PeerTimeout.command)
        for (_, other) in peers.decoded(as: FindAnswer.self) {
            answer.mail += other.mail
            answer.since = [answer.since, other.since].compactMap { $0 }.min()
            answer.endedAt = [answer.endedAt, other.endedAt].compactMap { $0 }.max()
        }
        answer.silent = peers.silent
        answer.mail = FindAnswer.merged(answer.mail, limit: query.limit)
        await update(&answer, query)
        return answer
    }

    /// A node that was away when a message ended may still call it unfinished, and the others, asked for such mail, had nothing to say.
    private func update(_ answer: inout FindAnswer, _ query: MailQuery) async {
        let open: Set<String> = ["waiting", "deferred", "held"]
        let ids = Set(answer.mail.filter { open.contains($0.state) }.map(\.id)).sorted()
        guard !ids.isEmpty else { return }
        var newest = await source.find(ids.compactMap { ULID(text: $0) }).map { FindAnswer.Mail($0) }
        for start in stride(from: 0, to: ids.count, by: AdminAPI.idsAtOnce) {
            var question = HTTPRequest(method: "GET", path: "/api/v1/mail")
            let some = ids[start..<min(start + AdminAPI.idsAtOnce, ids.count)]
            question.query = [(name: "ids", value: some.joined(separator: ","))]
            var peers = await askPeers(question, timeout: PeerTimeout.command)
            newest += peers.decoded(as: FindAnswer.self).flatMap(\.answer.mail)
        }
        let known = Set(answer.mail.map { "\($0.id) \($0.index)" })
        let all = answer.mail + newest.filter { known.contains("\($0.id) \($0.index)") }
        answer.mail = FindAnswer.merged(all, limit: query.limit).filter {
            query.state == nil || $0.state == query.state?.name
        }
    }

    private static let idsAtOnce = 1000

    private func mailQuery(_ request: HTTPRequest) async throws(BadRequest) -> MailQuery {
        var query = MailQuery()
        let now = await source.time()
        for (name, value) in request.query {
            switch name {
            case "to": query.to = value
            case "from": query.from = value
            case "subject": query.subject = value
            case "messageId": query.messageID = value
            case "user": query.user = value
            case "upstream": query.upstream = value
            case "reply": query.reply = value
            case "complained": query.isComplaint = value != "0" && value != "false"
            case "state":
                guard let state = MailRow.State(name: value) else {
                    let names = MailRow.State.allCases.map(\.name).joined(separator: ", ")
                    throw BadRequest("state: expected one of \(names), got \(value)")
                }
                query.state = state
            case "late":
                guard let duration = Duration(text: value) else {
                    throw BadRequest("late: expected a duration such as 1h, got \(value)")
                }
                query.laterThan = duration
            case "since": query.since = try AdminAPI.past(value, name, now)
            case "until": query.until = try AdminAPI.past(value, name, now)
            case "id":
                guard let range = ULID.range(prefix: value) else {
                    throw BadRequest("\(value) is not the beginning of a message id")
                }
                query.ids = range
            case "limit", "scope": break
            default: throw BadRequest("unknown parameter \(name)")
            }
        }
        query.limit = limit(request, otherwise: 100)
        return query
    }

    /// `2d` ago, or a date.
    static func past(_ text: String, _ name: String, _ now: WallTime) throws(BadRequest) -> WallTime {
        guard let time = TimeText.past(text, before: now) else {
            throw BadRequest("\(name): expected \(TimeText.expectation), got \(text)")
        }
        return time
    }

    /// The one finished message whose id begins so; nil when none is remembered.
    func findFinished(_ prefix: String, _ request: HTTPRequest) async throws(BadRequest) -> ULID? {
        var question = HTTPRequest(method: "GET", path: "/api/v1/mail")
        question.query = [(name: "id", value: prefix)]
        if isLocal(request) { question.query.append((name: "scope", value: "local")) }
        guard await source.historyExtent().isKept else { return nil }
        let ids = Set(try await findMail(question).mail.map(\.id))
        guard ids.count <= 1 else { throw BadRequest("\(prefix) begins several ids: give more of it", status: 409) }
        return ids.first.flatMap { ULID(text: $0) }
    }

    func historyHere(_ request: HTTPRequest? = nil) async -> HistoryAnswer {
        let extent = await source.historyExtent()
        var answer = HistoryAnswer(
            node: await source.facts().name, since: extent.begin?.rfc3339, bytes: extent.size.bytes)
        if let since = request?.value("since").flatMap({ WallTime(rfc3339: $0) }),
            let until = request?.value("until").flatMap({ WallTime(rfc3339: $0) })
        {
            answer.positions = await source.historyPositions(since: since, until: until)
        }
        return answer
    }

    // MARK: Erasing

    func eraseMail(_ request: HTTPRequest) async throws(BadRequest) -> EraseAnswer {
        guard let asked = try? JSONDecoder().decode(EraseRequest.self, from: Data(request.body)) else {
            throw BadRequest("expected JSON such as {\"address\": \"ann@example.net\"}")
        }
        let address = try AdminAPI.mailbox(asked.address, "address")
        var answer = EraseAnswer(removed: 0, remains: [], silent: [])
        switch await source.erase(address) {
        case nil: break
        case .success(let count): answer.removed = count
        case .failure(let error): throw BadRequest("the history can't be changed: \(error)", status: 500)
        }
        if !isLocal(request) {
            var peers = await askPeers(request, timeout: PeerTimeout.command)
            for (_, other) in peers.decoded(as: EraseAnswer.self) {
                answer.removed = max(answer.removed, other.removed)
            }
            answer.silent = peers.silent
            answer.remains = await remains(of: address)
        }
        // The audit log must not keep the erased address.
        let domain = address.utf8.split(separator: UInt8(ascii: "@")).last.map { String(decoding: $0, as: UTF8.self) }
        await audit(.init("erase", "an address @\(domain ?? "")", count: answer.removed), request)
        return answer
    }

    private func remains(of address: String) async -> [String] {
        var remains: [String] = []
        var question = HTTPRequest(method: "GET", path: "/api/v1/queue")
        for (name, command) in [("to", "baton queue list --to"), ("from", "baton queue list --from")] {
            question.query = [(name: name, value: address), (name: "limit", value: "1")]
            guard let matched = try? await list(question).matched, matched > 0 else { continue }
            remains.append("\(matched) unfinished messages \(name) it: \(command) \(address)")
        }
        if (try? await suppression(address)) != nil {
            remains.append("an entry of the suppression list: baton suppressions remove \(address.shellQuoted)")
        }
        remains.append("what baton trace reads, without contents: for 7 days at most")
        remains.append("the log, wherever it is kept")
        return remains
    }
}

extension FindAnswer {
    /// Each node tells what its copies hold: of the same recipient the latest word counts.
    static func merged(_ mail: [Mail], limit: Int) -> [Mail] {
        struct Key: Hashable { var id: String, index: UInt32 }
        var latest: [Key: Mail] = [:]
        for one in mail {
            let key = Key(id: one.id, index: one.index)
            guard var known = latest[key] else {
                latest[key] = one
                continue
            }
            let isComplaint = known.complained || one.complained
            if one.changed > known.changed || one.changed == known.changed && one.tries > known.tries { known = one }
            known.complained = isComplaint
            latest[key] = known
        }
        let sorted = latest.values.sorted { ($0.id, $1.index) > ($1.id, $0.index) }
        return Array(sorted.prefix(limit))
    }
}
