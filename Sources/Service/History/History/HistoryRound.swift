internal import EventLoop
internal import HTTP
internal import MailHistory
internal import Node
internal import NodeServices
internal import Platform
internal import Primitives
internal import Relay
internal import SQLiteDatabase

/// The requests of one round of `HistoryReplicator`.
struct HistoryRound: Sendable {
    /// The most segments per request. The source node finds their rows in one pass over its file.
    private static let segmentsPerPass = 64
    private static let rowsPerSecond = 10_000.0

    private let services: NodeServices
    private let history: HistoryFollower
    private let me: String
    private let condition: HistoryCondition
    private let today = MailHistory.day(of: Clock.wall())
    /// The peers in this round. Excludes peers that are down, keep no history, or run a release that cannot copy history.
    private var peers: [String: Membership.Member] = [:]
    private var overviews: [String: HistoryOverview] = [:]
    private var copies = 1
    private(set) var isEveryoneHere = false

    init(
        _ services: NodeServices, _ history: HistoryFollower, me: String, _ members: [Membership.Member], replicas: Int
    ) async throws(ServiceError) {
        self.services = services
        self.history = history
        self.me = me
        condition = history.condition
        overviews[me] = try await history.overview().fromHistory()
        let request = HTTPRequest(method: "GET", path: "/api/v1/history/overview")
        var responses = await services.askPeers(request, members.filter(\.isReachable), PeerTimeout.listing)
        for (node, overview) in responses.decoded(as: HistoryOverview.self) {
            overviews[node] = overview
            peers[node] = members.first { $0.name == node }
        }
        guard responses.silent.isEmpty else {
            throw ServiceError(
                "no overview of the history from \(responses.silent.joined(separator: ", "))", .unavailable)
        }
        isEveryoneHere = members.count == peers.count
        copies = CopyPlan.copies(replicas: replicas, responding: overviews.count, unknown: members.count - peers.count)
    }

    /// The days that any node has, newest first.
    var days: [Int] {
        guard copies > 1 else { return [] }
        return Set(overviews.values.flatMap(\.stamps.keys)).filter { $0 > today - MailHistory.sumsFor }.sorted(by: >)
    }

    /// Everything that decides whether a day has enough copies.
    struct DayState: Equatable {
        var stamps: [String: String]
        var copies: Int
    }

    func state(of day: Int) -> DayState {
        DayState(stamps: overviews.compactMapValues { $0.stamps[day] }, copies: copies)
    }

    func plan(_ day: Int, earlierNotes: [String: Int]) async throws(ServiceError) -> CopyPlan {
        let results = await withTaskGroup(of: Result<CopyPlan.Inventory, ServiceError>.self) { group in
            for node in overviews.keys { group.addTask { await inventory(of: node, day) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
        let inventories = try results.map { result throws(ServiceError) in try result.get() }
        return CopyPlan(day: day, me: me, inventories: inventories, copies: copies, earlierNotes: earlierNotes)
    }

    private func inventory(of node: String, _ day: Int) async -> Result<CopyPlan.Inventory, ServiceError> {
        var inventory = CopyPlan.Inventory(node: node, segments: [:], reading: overviews[node]?.reading ?? [:])
        do throws(ServiceError) {
            if node == me {
                inventory.segments = try await history.export { files throws(DatabaseError) in
                    try files.segments(of: day)
                }.fromHistory()
            } else if overviews[node]?.stamps[day] != nil {
                inventory.segments = try await ask(node, "segments", ["day": "\(day)"])
            }
            return .success(inventory)
        } catch {
            return .failure(error)
        }
    }

    /// - Parameter copied: Called with the number of rows of each page.
    func copy(_ journals: [String], of day: Int, from node: String, _ sleeper: Sleeper, copied: (Int) -> Void)
        async throws(ServiceError)
    {
        var rest = journals[...]
        while !rest.isEmpty {
            var query = ["day": "\(day)", "journals": rest.prefix(HistoryRound.segmentsPerPass).joined(separator: ",")]
            let totals: [SegmentTotals] = try await ask(node, "totals", query)
            guard let last = totals.last.flatMap({ rest.firstIndex(of: $0.journal) }) else {
                throw ServiceError("\(node) no longer has the history of \(MailHistory.date(of: day))", .unavailable)
            }
            rest = rest[(last + 1)...]
            query["journals"] = totals.map(\.journal).joined(separator: ",")
            var hasRows = true
            var next: Int64? = -1
            while let after = next {
                hasRows = await history.wantsRows(of: day)
                guard hasRows else { break }
                query["after"] = "\(after)"
                let began = Clock.instant()
                let page: SegmentRows = try await ask(node, "rows", query)
                try await history.store(page, day: day).intoHistory()
                copied(page.count)
                next = page.next
                let least = Double(page.count) / HistoryRound.rowsPerSecond
                await sleeper.sleep(seconds: least - (Clock.instant() - began).inSeconds)
                guard !Task.isCancelled else { throw ServiceError("the node is stopping", .unavailable) }
            }
            try await history.store(totals, day: day, hasRows: hasRows, quarantines: condition.quarantines)
                .intoHistory()
        }
    }

    /// Marks each damaged file as replaced if all nodes took part and a peer has the file's day. Call it when copying is done.
    func releaseQuarantine() async throws(ServiceError) {
        guard copies > 1, isEveryoneHere else { return }
        for file in condition.quarantined {
            guard file.day.map({ day in peers.keys.contains { overviews[$0]?.stamps[day] != nil } }) ?? true else {
                continue
            }
            try await history.markReplaced(file).intoHistory()
        }
    }

    private func ask<Body: Decodable>(
        _ node: String, _ what: String, _ query: [String: String]
    ) async throws(ServiceError) -> Body {
        guard let member = peers[node], let body: Body = try await services.askHistory(member, what, query) else {
            throw ServiceError("\(node) no longer keeps a history", .unavailable)
        }
        return body
    }
}

extension NodeServices {
    /// Calls a history route on a peer. Returns nil if the peer lacks the route, as older releases do.
    func askHistory<Body: Decodable>(
        _ member: Membership.Member, _ what: String, _ query: [String: String]
    ) async throws(ServiceError) -> Body? {
        let request = HTTPRequest(
            method: "GET", path: "/api/v1/history/\(what)", query: query.map { (name: $0.key, value: $0.value) })
        guard let response = await askPeers(request, [member], PeerTimeout.command).answers.first?.response else {
            throw ServiceError("\(member.name) did not respond", .unavailable)
        }
        if response.status == 404 { return nil }
        guard response.status == 200, let body: Body = response.decode() else {
            let text = String(decoding: response.body.characterSafePrefix(300), as: UTF8.self)
            throw ServiceError("\(member.name) responded: \(text)", .peerFailed)
        }
        return body
    }
}
