package import MailHistory
package import NodeServices
package import Primitives
internal import Relay

/// Reports. Several nodes hold each segment of the totals, but only the node with the most complete copy counts the segment.
extension HistoryService {
    /// Validates a client's query, and returns its totals.
    ///
    /// - Parameter compares: Adds the figures of the preceding period.
    package func report(_ query: ReportQuery, compares: Bool) async throws(ServiceError) -> ReportAnswer {
        if query.usesTags {
            guard query.by != .node, query.by != .cause, !compares else {
                throw ServiceError("tags cannot be combined with compare, or with grouping by node or cause")
            }
            guard await services.state.eventServices() != nil else {
                throw ServiceError(
                    "tags are recorded only with cluster version 2; see baton cluster finalize", .conflict)
            }
        }
        return try await totals(query, compares: compares)
    }

    package func totals(_ query: ReportQuery, compares: Bool = false) async throws(ServiceError) -> ReportAnswer {
        if queryScope == .local { return try await localReport(query) }
        var query = query
        let length = query.until - query.since
        let earliest = compares ? query.since + (Duration.zero - length) : query.since
        let extents = await services.gatherFromPeers(
            Endpoints.historyExtent.query(.since, earliest.rfc3339).query(.until, query.until.rfc3339),
            timeout: PeerTimeout.command)
        let others = extents.responses.map(\.answer)
        let known = [try await localExtent(since: earliest, until: query.until)] + others
        query.nodes = known.filter { $0.positions?.isEmpty == false || $0.since != nil }.map(\.node).sorted()
        if query.nodes.isEmpty { query.nodes = [known[0].node] }
        query.countingNodeBySegment = Self.countingNodeOverrides(known, query)
        var answer = try await gatherReport(query)
        answer.remembered = known.compactMap(\.since).min()
        answer.damaged = MailSearchAnswer.mergedDates(known.map(\.damaged))
        answer.silent = Array(Set(answer.silent + extents.silent)).sorted()
        guard compares else { return answer }
        (query.until, query.links) = (query.since, nil)
        query.since = query.since + (Duration.zero - length)
        let before = try await gatherReport(query)
        let earlier = Dictionary(uniqueKeysWithValues: before.rows.map { ($0.key, $0) })
        // Compare no rows if they are grouped by time, because the preceding period has different keys.
        for index in answer.rows.indices where query.by.interval == nil {
            answer.rows[index].setPreviousPeriod(with: earlier[answer.rows[index].key])
        }
        answer.total.setPreviousPeriod(with: before.total)
        return answer
    }

    /// Assigns a counting node to each segment for which the default, its first replica in `query.nodes`, is unsuitable.
    private static func countingNodeOverrides(_ answers: [HistoryExtentAnswer], _ query: ReportQuery) -> [String:
        String]
    {
        var holders: [String: [(node: String, position: MailHistory.SegmentPosition)]] = [:]
        for answer in answers {
            for (segment, position) in answer.positions ?? [:] {
                holders[segment, default: []].append((answer.node, position))
            }
        }
        let needsRows = query.needsRowScan
        return holders.compactMapValues { holders in
            func rank(_ position: MailHistory.SegmentPosition) -> (Int, Int, Int, Int) {
                (
                    needsRows && position.hasRows ? 1 : 0, position.events,
                    position.frames, position.notes ?? -1
                )
            }
            guard let best = holders.max(by: { rank($0.position) < rank($1.position) }) else { return nil }
            let first = best.position.nodeNames.first(where: query.nodes.contains)
            let isDefaultGood = holders.contains { $0.node == first && rank($0.position) == rank(best.position) }
            return isDefaultGood && holders.allSatisfy { $0.position.nodes == best.position.nodes } ? nil : best.node
        }
    }

    /// Queries all nodes, and adds up their totals.
    private func gatherReport(_ query: ReportQuery) async throws(ServiceError) -> ReportAnswer {
        var sums = ReportSums()
        var silent: Set<String> = []
        // Split the query: a request between nodes is limited to 256 KiB, and each entry of `counters` takes up to 100 bytes.
        for part in query.split(maximumCounters: 2000) { silent.formUnion(try await addClusterTotals(part, to: &sums)) }
        var answer = ReportAnswer(query, sums, isShared: false)
        answer.silent = silent.sorted()
        return answer
    }

    /// Adds every node's totals for the query to `sums`. Returns the nodes that did not respond.
    private func addClusterTotals(
        _ query: ReportQuery, to sums: inout ReportSums
    ) async throws(ServiceError) -> [String] {
        let counters = query.countingNodeBySegment.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
        let endpoint = Endpoints.report
            .query(.by, query.by.rawValue).query(.since, query.since.rfc3339).query(.until, query.until.rfc3339)
            .query(.nodes, query.nodes.joined(separator: ","))
            .query(.counters, counters.isEmpty ? nil : counters.joined(separator: ","))
            .query(.provider, query.provider).query(.upstream, query.upstream).query(.user, query.user)
            .query(.tag, query.tag).query(.links, query.links?.rawValue)
        let own = try await localReport(query)
        let peers = await services.gatherFromPeers(endpoint, timeout: PeerTimeout.command)
        let all = [own] + peers.responses.map(\.answer.accepted)
        for answer in all {
            var part = ReportSums()
            for link in answer.links ?? [] {
                part.links[link.url] = .init(recipientCount: link.clicked, clickCount: link.clicks)
            }
            if query.by == .tag { part.total = answer.total.sums }
            sums.add(part)
            for row in answer.rows {
                sums.groups[row.key, default: OutcomeSums()].add(row.sums)
            }
            for cause in answer.causes {
                var found = OutcomeSums()
                (found.deferred, found.bounced, found.exampleReply) = (cause.deferred, cause.bounced, cause.example)
                found.noteCounts[.resent] = cause.resent ?? 0
                sums.causes[cause.cause, default: OutcomeSums()].add(found)
            }
        }
        return peers.silent
    }

    private func localReport(_ query: ReportQuery) async throws(ServiceError) -> ReportAnswer {
        let history = try services.requireHistory()
        var query = query
        query.reportingUpstreams = services.process.deliveryReportingUpstreams
        return ReportAnswer(query, try await history.report(query).unwrapHistoryRead(), isShared: true)
    }
}

extension ReportQuery {
    /// The last 24 hours, from the full hour, because totals are stored by the hour.
    package init(lastDayBefore now: WallTime, by grouping: Grouping) {
        self.init(since: WallTime(milliseconds: (now + .days(-1)).milliseconds / 3_600_000 * 3_600_000), until: now)
        by = grouping
    }
}

extension ReportAnswer {
    init(_ query: ReportQuery, _ sums: ReportSums, isShared: Bool) {
        by = query.by.rawValue
        since = query.since.rfc3339
        until = query.until.rfc3339
        provider = query.provider
        let groups = isShared ? sums.groups : ReportAnswer.redistributingAcceptedCounts(sums.groups, query)
        rows = groups.map { Row($0.key, $0.value, isShared: isShared) }
        if query.by.interval != nil {
            rows.sort { $0.key < $1.key }
        } else {
            rows.sort { ($0.recipientCount, $1.key) > ($1.recipientCount, $0.key) }
        }
        var all = sums.total ?? sums.groups.values.reduce(into: OutcomeSums()) { $0.add($1) }
        all.accepted = max(all.accepted, all.finishedCount)
        total = Row("", all, isShared: isShared)
        if query.upstream != nil { total.countResendsAsFailures() }
        for index in rows.indices where query.by == .upstream || query.upstream != nil {
            rows[index].countResendsAsFailures()
        }
        let clicked = sums.links.map { Link(url: $0, clicked: $1.recipientCount, clicks: $1.clickCount) }
            .sorted { ($0.clicked, $0.clicks, $1.url) > ($1.clicked, $1.clicks, $0.url) }
        links = clicked.isEmpty ? nil : Array(clicked.prefix(isShared ? ReportSums.maximumLinks : 20))
        causes = sums.causes.map {
            Cause(
                cause: $0.key, deferred: $0.value.deferred, bounced: $0.value.bounced,
                resent: $0.value.noteCounts[.resent] > 0 ? $0.value.noteCounts[.resent] : nil,
                example: $0.value.exampleReply
            )
        }
        func size(_ cause: Cause) -> Int { cause.deferred + cause.bounced + (cause.resent ?? 0) }
        causes.sort { (size($0), $1.cause) > (size($1), $0.cause) }
        silent = []
    }

    /// Accepted recipients are counted under the empty key, because they have no upstream or cause yet. This function moves those
    /// counts to the groups that have the recipients' results, so that each row adds up.
    private static func redistributingAcceptedCounts(_ counted: [String: OutcomeSums], _ query: ReportQuery) -> [String:
        OutcomeSums]
    {
        var groups = counted
        for (key, sums) in counted where sums.accepted < sums.finishedCount {
            groups[key]?.accepted = sums.finishedCount
            if query.by == .upstream { groups[""]?.accepted -= sums.finishedCount - sums.accepted }
        }
        // A report by cause omits mail that was neither rejected nor deferred.
        if query.by == .cause || query.by == .upstream && groups[""]?.accepted ?? 0 <= 0 { groups[""] = nil }
        if query.includesEmptyIntervals {
            for key in query.intervalKeys where groups[key] == nil { groups[key] = OutcomeSums() }
        }
        return groups
    }
}

extension ReportAnswer.Row {
    fileprivate var recipientCount: Int { max(accepted, delivered + bounced + deferred) }

    fileprivate mutating func setPreviousPeriod(with row: ReportAnswer.Row?) {
        before = PreviousPeriod(
            accepted: row?.accepted ?? 0, delivered: row?.delivered ?? 0, deferred: row?.deferred ?? 0,
            bounced: row?.bounced ?? 0)
    }
}
