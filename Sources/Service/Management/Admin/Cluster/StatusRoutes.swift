internal import AdminTypes
internal import ClusterStatus
internal import HTTP
internal import Node
internal import NodeServices
internal import Primitives

/// The routes for the cluster's status and events.
extension AdminAPI {
    /// A peer gets only this node's unmerged report.
    func status(_ request: RoutedRequest) async -> StatusAnswer {
        isPeer ? await subsystems.reportForPeer() : await subsystems.clusterStatus(reach: queryScope(request))
    }

    /// The cluster's status from this node's knowledge alone, without requests to peers, for `/readyz` and metrics.
    static func locallyKnownClusterStatus(
        _ status: NodeStatus, _ facts: NodeProcessFacts, clocks: [String: Double] = [:]
    ) -> StatusAnswer {
        StatusMerge(StatusAnswer(status, facts), clockOffsets: clocks).mergedStatus
    }

    func upstreams(_ request: RoutedRequest) async -> UpstreamsAnswer {
        let status = await status(request)
        return UpstreamsAnswer(upstreams: status.upstreams, silent: status.silent)
    }

    func upstream(_ name: String, _ request: RoutedRequest) async throws(ServiceError) -> UpstreamStatus {
        guard let found = await upstreams(request).upstreams.first(where: { $0.name == name }) else {
            throw ServiceError("no upstream is named \(name)", .notFound)
        }
        return found
    }

    /// The cluster events of all nodes, oldest first. The parameter `after` is the cursor from an earlier response.
    func clusterEvents(_ request: RoutedRequest, _ parameters: Query<EventsParameter>) async throws(ServiceError)
        -> ClusterEventsAnswer
    {
        let me = await services.state.processFacts().name
        let after = try AdminAPI.parseEventCursor(parameters[.after] ?? "")
        let own = await subsystems.node.events(after: after[me] ?? 0)
        var all = ClusterEventsAnswer(events: own, cursor: "", silent: [])
        if !hasLocalScope(request) {
            let peers = await services.gatherFromPeers(
                Endpoints.clusterEvents.query(.after, parameters[.after]), timeout: PeerTimeout.quickQuery)
            for (_, answer) in peers.responses { all.events += answer.events }
            all.silent = peers.silent
        }
        all.events.sort { ($0.time, $0.node, $0.sequence) < ($1.time, $1.node, $1.sequence) }
        // A restarted node numbers its events from 1 again, so take its new sequence number even if that is lower than the old one.
        let newest = Dictionary(all.events.map { ($0.node, $0.sequence) }, uniquingKeysWith: max)
        let last = after.merging(newest) { _, new in new }
        all.cursor = last.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined(separator: ",")
        let limit = try request.limit(otherwise: RequestLimits.maximumPageSize)
        all.omitted = all.events.count > limit ? all.events.count - limit : nil
        all.events = Array(all.events.suffix(limit))
        guard let erasures = services.state.historyEvenIfDisabled?.erasures else { return all }
        for (index, event) in all.events.enumerated()
        where erasures.hasErasedAddress(in: event.text, at: WallTime(rfc3339: event.time) ?? .epoch) {
            all.events[index].text = "about an erased address"
        }
        return all
    }

    /// Parses a cursor such as `a=12,b=7`: for each node, the sequence number of the last event that was read.
    private static func parseEventCursor(_ text: String) throws(ServiceError) -> [String: UInt64] {
        var result: [String: UInt64] = [:]
        for part in text.split(separator: ",") {
            let words = part.split(separator: "=")
            guard words.count == 2, let number = UInt64(words[1]) else {
                throw ServiceError("after: expected the cursor from an earlier response, got \(text)")
            }
            result[String(words[0])] = number
        }
        return result
    }
}

extension NodeSubsystems {
    /// The status of all nodes, within a second (`commands.md`, 'baton status').
    func clusterStatus(reach: QueryScope) async -> StatusAnswer {
        let (own, members) = await ownReport()
        guard reach == .cluster else { return StatusMerge(own).mergedStatus }
        let now = await services.state.systemTime()
        let peers = await services.askPeers(Endpoints.status.request(), members, PeerTimeout.quickQuery)
        var answered = peers
        let reports = answered.decodeMarkingFailures(as: StatusAnswer.self)
        var offsets: [String: Double] = [:]
        for (node, report) in reports {
            guard let time = WallTime(rfc3339: report.time) else { continue }
            // Assume that the peer read its clock halfway between request and response.
            let took = peers.answers.first { $0.node == node }?.roundTripTime ?? .zero
            let correction = report.nodes.first { $0.name == node }?.clockCorrectionSeconds ?? 0
            offsets[node] = (time - (now + took / 2)).inSeconds - correction
        }
        var all = StatusMerge(
            own, others: reports.map(\.answer), unresponsiveNodeNames: answered.unresponsiveNodes, clockOffsets: offsets
        ).mergedStatus
        all.peers = nil
        return all
    }

    fileprivate func reportForPeer() async -> StatusAnswer {
        var report = await ownReport().report
        report.groupJournals()
        return report
    }

    private func ownReport() async -> (report: StatusAnswer, otherNodes: [Membership.Member]) {
        let (status, facts) = await status()
        let members = Membership(status, me: facts.name).others
        var report = StatusAnswer(status, facts)
        report.nodes[0].history = services.history.map { historyReplicator.progress(members, $0) }
        return (report, members)
    }
}

extension NodeServices {
    /// How far each peer's clock is ahead, in seconds. Measured at each scrape, with a short timeout.
    func clockOffsets(_ status: NodeStatus, _ facts: NodeProcessFacts) async -> [String: Double] {
        guard !status.peers.isEmpty else { return [:] }
        // Read the clock just before the request, because the time in `status` is already stale.
        let now = await state.systemTime()
        let peers = await askPeers(
            Endpoints.time.request(), Membership(status, me: facts.name).others, .milliseconds(300))
        var offsets: [String: Double] = [:]
        for one in peers.answers where one.response.status == 200 {
            let text = String(decoding: one.response.body, as: UTF8.self).filter { $0 != "\n" }
            guard let time = WallTime(rfc3339: text) else { continue }
            offsets[one.node] = (time - (now + one.roundTripTime / 2)).inSeconds
        }
        return offsets
    }
}
