package import HTTP
package import MailHistory
internal import Node
package import NodeServices
package import Primitives

/// Reports. Several nodes hold each segment of the totals, but only the node with the most complete copy counts the segment.
extension HistoryService {
    private static let rowsPerEncodingStep = 1000

    /// Validates a client's query, and returns its totals.
    ///
    /// - Parameters:
    ///   - compares: Adds the figures of the preceding period.
    ///   - limit: The maximum number of rows.
    ///   - progress: Called with the part that is done, from 0 to 1.
    package func report(
        _ query: ReportQuery, compares: Bool, limit: Int?, progress: @escaping @Sendable (Double) -> Void
    ) async throws(ServiceError) -> Report {
        if query.usesTags {
            guard query.by != .node, query.by != .cause, !compares else {
                throw ServiceError("tags cannot be combined with compare, or with grouping by node or cause")
            }
        }
        return try await count(query, compares: compares, limit: limit, progress: progress)
    }

    /// A report with all its rows, for groupings that have few.
    package func totals(_ query: ReportQuery) async throws(ServiceError) -> ReportAnswer {
        let report = try await count(query)
        var answer = report.summary
        answer.rows = report.rows(0..<report.rowCount)
        return answer
    }

    /// The report as JSON. The rows are encoded in steps, because the encoder needs ten times the memory of its output.
    package func response(for report: Report, _ refusals: RefusedMailAnswer) async throws(ServiceError) -> HTTPResponse
    {
        var response = HTTPResponse.json(WithRefusals(report.summary, refusals))
        // Inside a JSON string the quotes would be escaped, so this matches only the key.
        guard let key = response.body.firstRange(of: Array(#""rows":["#.utf8)) else { return response }
        let end = Array(response.body[key.upperBound...])
        response.body.removeLast(end.count)
        for start in stride(from: 0, to: report.rowCount, by: Self.rowsPerEncodingStep) {
            try ReportCounter.requireRequester()
            let rows = try await services.requireHistory().runReportStep { _ in
                HTTPResponse.json(report.rows(start..<start + Self.rowsPerEncodingStep)).body
            }.unwrapHistoryRead()
            // The first rows are the largest. Growing the array instead would need its size twice over.
            if start == 0 {
                response.body.reserveCapacity(rows.count * (report.rowCount / Self.rowsPerEncodingStep + 2))
            }
            if start > 0 { response.body.append(UInt8(ascii: ",")) }
            response.body += rows.dropFirst("[".count).dropLast("]\n".count)
        }
        response.body += end
        return response
    }

    package func count(
        _ query: ReportQuery, compares: Bool = false, limit: Int? = nil,
        progress publish: @escaping @Sendable (Double) -> Void = { _ in }
    ) async throws(ServiceError) -> Report {
        guard queryScope == .cluster else {
            let (completeUpTo, counter) = (
                try await services.requireHistory().completeUpToAfterWaiting(), try ReportCounter(services)
            )
            try await counter.countLocally(query, progress: publish)
            var report = try await finish(query, counter, limit: limit)
            report.summary.completeUpTo = completeUpTo?.rfc3339
            return report
        }
        var query = query
        let length = query.until - query.since
        let earliest = compares ? query.since + (Duration.zero - length) : query.since
        let endpoint = Endpoints.historyExtent.query(.since, earliest.rfc3339).query(.until, query.until.rfc3339)
        async let askedExtents = services.gatherFromPeers(endpoint, timeout: PeerTimeout.command)
        let own = try await localExtent(since: earliest, until: query.until)
        let extents = await askedExtents
        let known = [own] + extents.responses.map(\.answer)
        query.nodes = known.filter { $0.positions?.isEmpty == false || $0.since != nil }.map(\.node).sorted()
        if query.nodes.isEmpty { query.nodes = [own.node] }
        query.countingNodeBySegment = Self.countingNodeOverrides(known, query)
        let periods = compares ? 2.0 : 1.0
        var report = try await gather(query, limit: limit) { publish($0 / periods) }
        if compares {
            (query.since, query.until, query.links) = (earliest, query.since, nil)
            let earlier = try await gather(query, limit: 0) { publish((1 + $0) / periods) }
            report.compare(with: earlier)
            report.summary.silent += earlier.summary.silent
        }
        report.summary.remembered = known.compactMap(\.since).min()
        report.summary.damaged = MailSearchAnswer.mergedDates(known.map(\.damaged))
        report.summary.completeUpTo = known.compactMap(\.completeUpTo).min()
        report.summary.silent = Set(report.summary.silent + extents.silent).sorted()
        return report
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

    /// Lets all nodes count at the same time, and adds up their totals.
    private func gather(_ query: ReportQuery, limit: Int?, publish: @escaping @Sendable (Double) -> Void)
        async throws(ServiceError) -> Report
    {
        let (counter, peers) = (try ReportCounter(services), await services.otherNodes())
        // Split the query: a request between nodes is limited to 256 KiB, and each entry of `counters` takes up to 100 bytes.
        let parts = query.split(maximumCounters: 2000)
        let progress = ReportProgress(scanCount: parts.count * (peers.count + 1), publish: publish)
        /// Returns the node's name if it did not respond. Nil stands for this node.
        @Sendable func count(on peer: Membership.Member?) async throws(ServiceError) -> String? {
            for (index, part) in parts.enumerated() {
                func record(_ fraction: Double) { progress.record(fraction, of: "\(index) \(peer?.name ?? "")") }
                if let peer {
                    guard try await counter.count(part, on: peer, progress: record) else { return peer.name }
                } else {
                    try await counter.countLocally(part, progress: record)
                }
            }
            return nil
        }
        let silent: [String]
        do {
            silent = try await withThrowingTaskGroup(of: String?.self) { group in
                for node in [nil] + peers { group.addTask { try await count(on: node) } }
                return try await group.reduce(into: []) { if let name = $1 { $0.append(name) } }
            }
        } catch {
            throw error as? ServiceError ?? ServiceError("\(error)", .failed)
        }
        var report = try await finish(query, counter, limit: limit)
        report.summary.silent = silent
        return report
    }

    private func finish(_ query: ReportQuery, _ counter: ReportCounter, limit: Int?) async throws(ServiceError)
        -> Report
    {
        try await services.requireHistory().runReportStep { _ in
            Report(query, counter.takeSums(), limit: limit)
        }.unwrapHistoryRead()
    }
}

extension ReportQuery {
    /// The last 24 hours, from the full hour, because totals are stored by the hour.
    package init(lastDayBefore now: WallTime, by grouping: Grouping) {
        self.init(since: WallTime(milliseconds: (now + .days(-1)).milliseconds / 3_600_000 * 3_600_000), until: now)
        by = grouping
    }
}
