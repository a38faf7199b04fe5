internal import EventLoop
internal import HTTP
internal import HistoryRecording
internal import MailHistory
internal import Node
internal import NodeServices
internal import Platform
internal import Primitives
internal import SQLiteDatabase

/// The requests and writes of one round of `HistoryCopying`.
struct HistoryCopyRound: Sendable {
    private static let maximumRowsPerSecond = 10_000.0
    /// The longest time for which the local reader and the source's wait for each other.
    private static let alignmentTimeout = Duration.minutes(1)

    private let services: NodeServices
    private let history: HistoryFollower
    private let localNode: String
    let condition: HistoryFileStatus
    /// The peers in this round. Excludes peers that are down, keep no history, or run a release that cannot copy history.
    private var peers: [String: Membership.Member] = [:]
    let clusterOverview: ClusterHistoryOverview

    init(
        _ services: NodeServices, _ history: HistoryFollower, me: String, _ members: [Membership.Member], replicas: Int
    ) async throws(ServiceError) {
        self.services = services
        self.history = history
        self.localNode = me
        condition = history.condition
        var overviews = [me: try await history.overview().unwrapHistoryRead()]
        let request = Endpoints.historyOverview.request()
        var responses = await services.askPeers(request, members.filter(\.isReachable), PeerTimeout.listing)
        for (node, overview) in responses.decodeMarkingFailures(as: HistoryOverview.self) {
            overviews[node] = overview
            peers[node] = members.first { $0.name == node }
        }
        guard responses.unresponsiveNodes.isEmpty else {
            throw ServiceError(
                "no overview of the history from \(responses.unresponsiveNodes.joined(separator: ", "))", .unavailable)
        }
        clusterOverview = ClusterHistoryOverview(
            me: me, overviews: overviews.mapValues { ($0.stamps, $0.reading, $0.gaps) },
            absent: members.count - peers.count, replicas: replicas)
    }

    typealias Segments = [String: MailHistory.SegmentPosition]

    func segmentPositions(of day: Int, on nodes: [String]) async throws(ServiceError) -> [String: Segments] {
        let results = await withTaskGroup(of: (String, Result<Segments, ServiceError>).self) { group in
            for node in nodes { group.addTask { (node, await segmentPositions(of: day, on: node)) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
        var byNode: [String: Segments] = [:]
        for (node, result) in results { byNode[node] = try result.get() }
        return byNode
    }

    private func segmentPositions(of day: Int, on node: String) async -> Result<Segments, ServiceError> {
        do throws(ServiceError) {
            guard node == localNode else {
                return .success(try await fetchPage(node, Endpoints.historySegments.query(.day, "\(day)")))
            }
            let own = await history.runOnExportThread { files throws(DatabaseError) in
                try files.segmentPositions(of: day)
            }
            return .success(try own.unwrapHistoryRead())
        } catch {
            return .failure(error)
        }
    }

    func totals(of transfer: HistoryCopying.Transfer) async throws(ServiceError) -> [SegmentTotals] {
        let totals: [SegmentTotals] = try await fetchPage(
            transfer.source, Endpoints.historyTotals.query(transfer.query))
        guard let last = totals.last, transfer.journals.contains(last.journal) else {
            throw ServiceError(
                "\(transfer.source) no longer has the history of \(MailHistory.date(of: transfer.day))", .unavailable)
        }
        return totals
    }

    /// Copies one page, and then sleeps to limit the rate.
    ///
    /// - Parameter copied: Called with the number of rows.
    func copyRows(of transfer: HistoryCopying.Transfer, after: Int64, _ sleeper: Sleeper, copied: (Int) -> Void)
        async throws(ServiceError) -> HistoryCopying.Outcome
    {
        guard await history.wantsRows(of: transfer.day) else { return .rowsUnwanted }
        var query = transfer.query
        query[.after] = "\(after)"
        let began = Clock.instant()
        let page: SegmentRows = try await fetchPage(transfer.source, Endpoints.historyRows.query(query))
        try await history.store(page, day: transfer.day).unwrapHistoryWrite()
        copied(page.count)
        let least = Double(page.count) / HistoryCopyRound.maximumRowsPerSecond
        await sleeper.sleep(seconds: least - (Clock.instant() - began).inSeconds)
        guard !Task.isCancelled else { throw ServiceError("the node is stopping", .unavailable) }
        return .rows(next: page.next)
    }

    func store(_ totals: [SegmentTotals], day: Int, hasRows: Bool) async throws(ServiceError) {
        try await history.store(totals, day: day, hasRows: hasRows, quarantines: condition.quarantineCount)
            .unwrapHistoryWrite()
    }

    /// - Parameter transfer: Has one journal.
    func alignTotals(of transfer: HistoryCopying.Transfer, gap: Int, _ sleeper: Sleeper) async throws(ServiceError) {
        defer { history.resumeReading() }
        let deadline = Clock.instant() + HistoryCopyRound.alignmentTimeout
        var latest = try await totals(of: transfer)[0]
        while Clock.instant() < deadline, !Task.isCancelled {
            let alignment = try await history.storeIfAligned(
                latest, day: transfer.day, gap: gap, quarantines: condition.quarantineCount
            ).unwrapHistoryWrite()
            if alignment == .aligned || alignment == .obsolete { return }
            await sleeper.sleep(seconds: 0.25)
            if alignment == .ahead { latest = try await totals(of: transfer)[0] }
        }
        throw ServiceError("the history lags behind the queue, here or on \(transfer.source)", .unavailable)
    }

    func markGapsFilled(_ gaps: [String: Int]) async throws(ServiceError) {
        try await history.markGapsFilled(gaps, quarantines: condition.quarantineCount).unwrapHistoryWrite()
    }

    func markReplaced(_ file: QuarantinedFile) async throws(ServiceError) {
        try await history.markReplaced(file).unwrapHistoryWrite()
    }

    private func fetchPage<Body: Decodable>(
        _ node: String, _ endpoint: HistoryPageEndpoint<Body>
    ) async throws(ServiceError) -> Body {
        guard let member = peers[node], let body: Body = try await services.fetchHistoryPage(member, endpoint) else {
            throw ServiceError("\(node) no longer keeps a history", .unavailable)
        }
        return body
    }
}

extension HistoryCopying.Transfer {
    fileprivate var query: Query<HistoryPageParameter> { [.day: "\(day)", .journals: journals.joined(separator: ",")] }
}

extension NodeServices {
    /// Calls a history route on a peer. Returns nil if the peer keeps no history.
    fileprivate func fetchHistoryPage<Body: Decodable>(
        _ member: Membership.Member, _ endpoint: HistoryPageEndpoint<Body>
    ) async throws(ServiceError) -> Body? {
        let request = endpoint.request()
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
