package import HistoryRecording
internal import Node
internal import HTTP
package import MailHistory
package import NodeServices
package import Primitives
internal import SQLiteDatabase

extension NodeServices {
    package func requireHistory() throws(ServiceError) -> HistoryFollower {
        guard let history else {
            throw ServiceError("message history is disabled: history.retention is \"off\"", .notFound)
        }
        return history
    }
}

extension Result where Failure == DatabaseError {
    /// The value, or an error response for a history that cannot be read.
    package func unwrapHistoryRead() throws(ServiceError) -> Success {
        try mapError { ServiceError("cannot read the message history: \($0)", .failed) }.get()
    }

    /// Converts a failed update of the history to an HTTP 500 error.
    package func unwrapHistoryWrite() throws(ServiceError) -> Success {
        try mapError { ServiceError("cannot update the message history: \($0)", .failed) }.get()
    }
}

extension HistoryFollower {
    /// Finds rows by name: `ID.INDEX` for one recipient, or `ID` for all recipients of a message.
    package func find(named names: [String]) async throws(ServiceError) -> [MailSearchAnswer.Mail] {
        var recipients: [ULID: [UInt32]] = [:]
        for name in names {
            let (text, index) = name.split(atFirst: ".") ?? (name, "")
            guard let id = ULID(text: text) else { continue }
            recipients[id, default: []] += UInt32(index).map { [$0] } ?? []
        }
        return try await find(Array(recipients.keys), recipients: recipients).unwrapHistoryRead().map {
            MailSearchAnswer.Mail($0)
        }
    }
}

/// Searches, counts and erases the message history, and merges the results of all nodes.
package struct HistoryService: Sendable {
    let services: NodeServices
    let queryScope: QueryScope
    /// The nodes that searches skip and report as silent, so that a series of searches waits for each only once.
    package var unresponsiveNodes: [String] = []

    package init(_ services: NodeServices, queryScope: QueryScope = .cluster) {
        (self.services, self.queryScope) = (services, queryScope)
    }

    /// The history's rows for the messages whose id has this prefix.
    package func findMail(id prefix: String, limit: Int) async throws(ServiceError) -> MailSearchAnswer {
        var query = MailQuery()
        query.ids = try Parse.idRange(prefix)
        query.limit = limit
        return try await findMail(query, parameters: [.id: prefix, .limit: "\(limit)"])
    }

    /// All rows of one message.
    package func findRecipients(of id: ULID) async throws(ServiceError) -> MailSearchAnswer {
        var all = try await findMail(id: id.description, limit: RequestLimits.maximumPageSize)
        var query = MailQuery()
        (query.ids, query.limit) = (id...id, RequestLimits.maximumPageSize)
        while let next = all.next.take() {
            query.before = MailCursor(text: next)
            all.add(try await findMail(query, parameters: [.id: id.description, .before: next]))
        }
        return all
    }

    /// - Parameter parameters: The same query as it is sent to peers.
    package func findMail(_ query: MailQuery, parameters: Query<MailParameter>) async throws(ServiceError)
        -> MailSearchAnswer
    {
        let history = try services.requireHistory()
        let members =
            queryScope == .cluster ? await services.otherNodes().filter { !unresponsiveNodes.contains($0.name) } : []
        // One row more shows whether there is another page. Nodes on 0.5.0 do not say so themselves.
        var (wider, parameters) = (query, parameters)
        wider.limit += 1
        parameters[.limit] = "\(wider.limit)"
        let request = Endpoints.findMail.query(parameters).request()
        async let responses = services.askPeers(request, members, PeerTimeout.command)
        let own = try await history.find(wider).unwrapHistoryRead()
        let extent = try await history.storageSummary().unwrapHistoryRead()
        var answer = MailSearchAnswer(
            mail: own.rows.map { MailSearchAnswer.Mail($0) }, since: extent.begin?.rfc3339,
            endedAt: own.unsearchedBefore?.rfc3339)
        answer.damaged = MailSearchAnswer.mergedDates([extent.damaged])
        answer.completeUpTo = own.completeUpTo?.rfc3339
        answer.cut(to: query.limit)
        guard queryScope == .cluster else { return answer }
        var peers = await responses
        for (_, other) in peers.decodeMarkingFailures(as: MailSearchAnswer.self) { answer.add(other) }
        answer.cut(to: query.limit)
        answer.silent = (peers.unresponsiveNodes + unresponsiveNodes).sorted()
        try await refreshUnfinishedRows(
            &answer, query, history, from: members.filter { !peers.unresponsiveNodes.contains($0.name) })
        return answer
    }

    /// Fetches the newest state of unfinished rows. A node that was down when a message finished still reports it as unfinished,
    /// and the other nodes' newer rows may be missing from `answer` because they no longer match the query.
    private func refreshUnfinishedRows(
        _ answer: inout MailSearchAnswer, _ query: MailQuery, _ history: HistoryFollower,
        from members: [Membership.Member]
    )
        async throws(ServiceError)
    {
        let open: Set<String> = ["waiting", "deferred", "held"]
        let rows = answer.mail.filter { open.contains($0.state) }.map { "\($0.id).\($0.index)" }
        guard !rows.isEmpty else { return }
        var newest = try await history.find(named: rows)
        for start in stride(from: 0, to: rows.count, by: Self.rowsPerRequest) {
            let some = rows[start...].prefix(Self.rowsPerRequest)
            // A peer reads `rows` only if `ids` is present.
            let ids = Set(some.map { $0.prefix(ULID.textSize) })
            let peers = await services.gatherFromPeers(
                Endpoints.findMail.query(.ids, ids.joined(separator: ",")).query(.rows, some.joined(separator: ",")),
                from: members, timeout: PeerTimeout.command)
            newest += peers.responses.flatMap(\.answer.accepted.mail)
        }
        let known = Set(answer.mail.map { "\($0.id) \($0.index)" })
        let all = answer.mail + newest.filter { known.contains("\($0.id) \($0.index)") }
        answer.mail = MailSearchAnswer.merged(all).filter {
            query.state == nil || $0.state == query.state?.name
        }
    }

    private static let rowsPerRequest = 1000

    /// The id of the message in the history that has this prefix; nil if none has. Throws if several match.
    package func finishedMessageID(_ prefix: String) async throws(ServiceError) -> ULID? {
        guard services.history != nil else { return nil }
        let found = try await findMail(id: prefix, limit: 100)
        try await requireCertainty(of: found, forID: prefix)
        let ids = Set(found.mail.map(\.id))
        guard ids.count <= 1 else {
            throw ServiceError("\(prefix) matches several message ids; give more characters", .conflict)
        }
        return ids.first.flatMap { ULID(text: $0) }
    }

    /// Throws if a search by id found nothing, but the message may be in the part that the history has yet to record.
    package func requireCertainty(of found: MailSearchAnswer, forID prefix: String) async throws(ServiceError) {
        guard found.mail.isEmpty, let text = found.completeUpTo, let end = WallTime(rfc3339: text) else { return }
        // An id has the time of its node's clock, shortly before the commit.
        let (ids, now) = (try Parse.idRange(prefix), await services.state.time())
        guard ids.upperBound.time >= end + .seconds(-30), ids.lowerBound.time <= max(now, end) + .hours(1) else {
            return
        }
        throw ServiceError(
            "the history is complete only up to \(text), and has no message \(prefix) yet; try again", .unavailable)
    }

    /// The time up to which the history is complete; nil unless a node is behind.
    package func completeUpTo() async throws(ServiceError) -> WallTime? {
        guard services.history != nil else { return nil }
        return try await findMail(id: ULID.zero.description, limit: 1).completeUpTo.flatMap { WallTime(rfc3339: $0) }
    }

    /// The extent of this node's history. If a period is given, also how far the node has read each journal in it.
    package func localExtent(since: WallTime?, until: WallTime?) async throws(ServiceError) -> HistoryExtentAnswer {
        var answer = HistoryExtentAnswer(node: await services.state.processFacts().name, bytes: 0)
        guard let history = services.history else { return answer }
        if let since, let until {
            answer.completeUpTo = await history.completeUpToAfterWaiting()?.rfc3339
            answer.positions = try await history.runReportStep { files throws(DatabaseError) in
                try files.segmentPositions(since: since, until: until)
            }.unwrapHistoryRead()
        }
        let extent = try await history.storageSummary().unwrapHistoryRead()
        (answer.since, answer.bytes) = (extent.begin?.rfc3339, extent.size.bytes)
        answer.damaged = MailSearchAnswer.mergedDates([extent.damaged])
        return answer
    }
}

extension MailSearchAnswer {
    /// Adds the result of another node or search. The rows then need `cut`.
    package mutating func add(_ other: MailSearchAnswer) {
        mail += other.mail
        next = [next, other.next].compactMap { $0.flatMap(MailCursor.init) }.min()?.description
        damaged = MailSearchAnswer.mergedDates([damaged, other.damaged])
        since = [since, other.since].compactMap(\.self).min()
        endedAt = [endedAt, other.endedAt].compactMap(\.self).max()
        completeUpTo = [completeUpTo, other.completeUpTo].compactMap(\.self).min()
        silent = Set(silent + other.silent).sorted()
    }

    /// Merges the rows, and keeps one page. It ends where the first of the added results was cut, so that the next skips nothing.
    package mutating func cut(to limit: Int) {
        mail = MailSearchAnswer.merged(mail)
        if let end = next.flatMap(MailCursor.init) { mail.removeAll { $0.cursor > end } }
        guard mail.count > limit else { return }
        mail.removeLast(mail.count - limit)
        next = mail.last?.cursor.description
    }

    /// Merges lists of dates into one sorted list; nil if it is empty.
    static func mergedDates(_ dates: [[String]?]) -> [String]? {
        let all = Set(dates.compactMap(\.self).joined())
        return all.isEmpty ? nil : all.sorted()
    }

    /// Merges the nodes' rows. For each recipient the latest state wins.
    package static func merged(_ mail: [Mail]) -> [Mail] {
        struct Key: Hashable { var id: String, index: UInt32 }
        var latest: [Key: Mail] = [:]
        for one in mail {
            let key = Key(id: one.id, index: one.index)
            guard var known = latest[key] else {
                latest[key] = one
                continue
            }
            let isComplaint = known.complained || one.complained
            // A node that read the journal after its retirement lacks the subject.
            let subject = known.subject ?? one.subject
            if one.recencySortKey > known.recencySortKey { known = one }
            (known.complained, known.subject) = (isComplaint, subject)
            latest[key] = known
        }
        return latest.values.sorted { ($0.id, $1.index) > ($1.id, $0.index) }
    }
}
