internal import EventLoop
internal import HTTP
internal import NodeServices
internal import Platform
internal import Primitives
internal import Submission

/// The state of all nodes at the start of a backup or restore.
struct BackupPreflight: Sendable {
    /// `GET /api/v1/backup/overview`
    struct NodeOverview: Codable, Sendable {
        var nextMessageId: String
        var store: BackupStore.State
        var history: BackupHistoryDays
        /// Names of the kinds of data that the node has, such as "queued mail".
        var contents: [String]
        /// Nil from a node of 0.5.0.
        var lacksStops: Bool?
    }

    /// The sum of these two timeouts stays below the client's timeout.
    private static let overviewTimeout = Duration.seconds(15)
    private static let storeCatchUpTimeout = Duration.seconds(10)

    /// By node name, for the nodes that responded.
    private(set) var overviews: [String: NodeOverview] = [:]
    /// Reasons why the backup may lack data from other nodes, such as "b did not respond".
    private(set) var unreachableNodeReasons: [String] = []

    /// Surveys all nodes, and waits until this node's store has every change that any of them had acknowledged.
    init(_ services: NodeServices) async throws(ServiceError) {
        let facts = await services.state.processFacts()
        let members = await services.otherNodes()
        let request = BackupSources.overview.endpoint.request()
        async let asked = services.askPeers(request, members, BackupPreflight.overviewTimeout)
        overviews[facts.name] = try await services.backupOverview()
        let responses = await asked
        unreachableNodeReasons = responses.unresponsiveNodes.map { "\($0) did not respond" }
        for one in responses.answers {
            if one.response.status == 200, let overview: NodeOverview = one.response.decode() {
                overviews[one.node] = overview
            } else {
                unreachableNodeReasons.append(
                    "\(one.node) failed: \((one.response.decode() as ErrorAnswer?)?.error ?? "")")
            }
        }
        if members.count + 1 < facts.replicaCount {
            unreachableNodeReasons.append("\(facts.name) has met only \(members.count) other nodes")
        }
        let heads = overviews.filter { $0.key != facts.name }.mapValues(\.store.head)
        let ahead = try await BackupPreflight.waitForStore(toReach: heads, services)
        unreachableNodeReasons += ahead.map { "the store of \(facts.name) has not caught up with \($0)" }
    }

    /// Why a backup may be incomplete.
    var incompletenessReasons: [String] {
        unreachableNodeReasons
            + overviews.sorted { $0.key < $1.key }.flatMap { node, overview in
                overview.history.gaps
                    + (overview.store.isSalvaging ? ["\(node) is recovering its damaged store"] : [])
                    + (overview.lacksStops == true ? [node + BackupManifest.lostStopsGapSuffix] : [])
            }
    }

    /// Waits for this node's store to catch up with `heads`. Returns the peers that are still ahead after `storeCatchUpTimeout`.
    private static func waitForStore(
        toReach heads: [String: Int64], _ services: NodeServices
    ) async throws(ServiceError) -> [String] {
        let (deadline, sleeper) = (Clock.instant() + storeCatchUpTimeout, Sleeper("backup-timer"))
        var ahead = heads
        while !ahead.isEmpty, Clock.instant() < deadline {
            let reached = try await services.backupStore.state().unwrapStoreResult().caughtUp
            ahead = ahead.filter { reached[$0.key] ?? -1 < $0.value }
            if !ahead.isEmpty { await sleeper.sleep(seconds: 0.05) }
        }
        return ahead.keys.sorted()
    }
}

extension NodeServices {
    var backup: any BackupAccess { storage.backup }
    var backupStore: BackupStore { BackupStore(store: stores.main) }

    func backupOverview() async throws(ServiceError) -> BackupPreflight.NodeOverview {
        let (store, history) = (try await backupStore.state().unwrapStoreResult(), try await historyDays())
        let status = await state.status()
        let contents = [
            ("queued mail", status.journals.contains { $0.unfinished > 0 }), ("history", !history.days.isEmpty),
            ("suppressions", store.suppressions > 0), ("rules", !status.rules.isEmpty),
            ("API keys", await !records.records(prefix: SendingKey.recordKeyPrefix).isEmpty),
            ("users", await !records.records(prefix: StoredUser.recordKeyPrefix).isEmpty),
            ("domains", await !records.records(prefix: StoredDomainKey.recordKeyPrefix).isEmpty),
        ]
        return BackupPreflight.NodeOverview(
            nextMessageId: await backup.allotMessageIDs(1)[0].description, store: store, history: history,
            contents: contents.filter(\.1).map(\.0), lacksStops: await !storage.unreadableStopSources().isEmpty)
    }

    func historyDays() async throws(ServiceError) -> BackupHistoryDays {
        guard let history else { return BackupHistoryDays() }
        let days = try await history.overview().unwrapHistoryRead().stamps.keys.sorted()
        let damaged = try await history.storageSummary().unwrapHistoryRead().damaged
        let node = await state.processFacts().name
        let failures = history.failure.map { ["the history on \(node) failed: \($0)"] } ?? []
        return BackupHistoryDays(
            days: days, gaps: damaged.map { "the history of \($0) is damaged on \(node)" } + failures)
    }
}
