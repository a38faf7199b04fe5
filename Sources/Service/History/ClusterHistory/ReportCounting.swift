internal import EventLoop
internal import FoundationEssentials
internal import HistoryRecording
package import MailHistory
internal import Node
package import NodeServices
internal import Primitives
internal import Synchronization

/// What a node counted in a few seconds for another node's report. It stops counting when it is not asked for the next page.
package struct ReportPage: Codable, Sendable {
    /// Encoded `GroupSums`.
    fileprivate let groups, causes, taggedTotal: Data
    fileprivate let links: [String: ReportSums.Clicks]
    fileprivate let next: ReportScan.Position?
    fileprivate let done: Double
}

/// Adds up a report's totals from this node's files and from other nodes. The sums change only on the report thread.
final class ReportCounter: Sendable {
    private let services: NodeServices
    private let history: HistoryFollower
    private let sums = Mutex(ReportSums())

    init(_ services: NodeServices) throws(ServiceError) {
        self.services = services
        history = try services.requireHistory()
    }

    func takeSums() -> ReportSums { sums.withLock { exchange(&$0, with: ReportSums()) } }

    /// Counts this node's share, until the end or the deadline.
    @discardableResult
    func countLocally(
        _ query: ReportQuery, from start: ReportScan.Position? = nil, until deadline: Instant = .distantFuture,
        progress: (Double) -> Void = { _ in }
    ) async throws(ServiceError) -> ReportScan {
        var query = query
        query.reportingUpstreams = services.process.deliveryReportingUpstreams
        var scan = try await history.runReportStep { [query] files throws(DatabaseError) in
            try ReportScan(files, query, from: start)
        }.unwrapHistoryRead()
        repeat {
            try ReportCounter.requireRequester()
            scan = try await history.runReportStep { [self, scan] _ throws(DatabaseError) in
                var scan = scan
                try sums.withLock { sums throws(DatabaseError) in try scan.step(into: &sums) }
                return scan
            }.unwrapHistoryRead()
            progress(scan.fractionDone)
        } while scan.position != nil && Clock.instant() < deadline
        return scan
    }

    /// Adds a peer's share. Returns false if the peer did not send all of it.
    func count(_ query: ReportQuery, on peer: Membership.Member, progress: (Double) -> Void) async throws(ServiceError)
        -> Bool
    {
        defer { progress(1) }
        var next: ReportScan.Position?
        repeat {
            try ReportCounter.requireRequester()
            let request = Endpoints.reportPage.query(query.parameters)
                .query(.day, next.map { "\($0.day)" }).query(.key, next.map { "\($0.key)" }).request()
            let response = await services.askPeers(request, [peer], PeerTimeout.command).answers.first?.response
            guard response?.status == 200, let page: ReportPage = response?.decode() else { return false }
            try await change { sums throws(MalformedBytes) in try sums.add(page) }
            progress(page.done)
            next = page.next
        } while next != nil
        return true
    }

    private func change(_ work: @escaping @Sendable (inout ReportSums) throws(MalformedBytes) -> Void)
        async throws(ServiceError)
    {
        let result = try await history.runReportStep { [self] _ in
            sums.withLock { sums in Result { () throws(MalformedBytes) in try work(&sums) } }
        }.unwrapHistoryRead()
        try result.mapError { ServiceError("another node sent invalid totals: \($0.reason)", .peerFailed) }.get()
    }

    static func requireRequester() throws(ServiceError) {
        guard Requester.current.hasLeft || Task.isCancelled else { return }
        throw ServiceError("the report was ended, because its client left or the node is stopping", .unavailable)
    }
}

extension HistoryService {
    /// Far below `PeerTimeout.command`, but long enough that the groups' names are seldom sent again.
    private static let reportPageDuration = Duration.seconds(5)

    package func reportPage(_ query: ReportQuery, from start: ReportScan.Position?) async throws(ServiceError)
        -> ReportPage
    {
        let counter = try ReportCounter(services)
        let scan = try await counter.countLocally(query, from: start, until: Clock.instant() + Self.reportPageDuration)
        return try await services.requireHistory().runReportStep { _ in
            let sums = counter.takeSums()
            return ReportPage(
                groups: Data(sums.groups.encoded), causes: Data(sums.causes.encoded),
                taggedTotal: Data(sums.taggedTotal.encoded), links: sums.links, next: scan.position,
                done: scan.fractionDone)
        }.unwrapHistoryRead()
    }
}

extension ReportSums {
    fileprivate mutating func add(_ page: ReportPage) throws(MalformedBytes) {
        try groups.add(encoded: Array(page.groups))
        try causes.add(encoded: Array(page.causes))
        try taggedTotal.add(encoded: Array(page.taggedTotal))
        for (link, clicks) in page.links { add(clicks, on: link) }
    }
}

extension ReportQuery {
    /// The query as it is sent to peers.
    fileprivate var parameters: Query<ReportParameter> {
        let counters = countingNodeBySegment.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }
        return [
            .by: by.rawValue, .since: since.rfc3339, .until: until.rfc3339, .nodes: nodes.joined(separator: ","),
            .counters: counters.isEmpty ? nil : counters.joined(separator: ","), .provider: provider,
            .upstream: upstream, .user: user, .tag: tag, .links: links?.rawValue,
        ]
    }
}
