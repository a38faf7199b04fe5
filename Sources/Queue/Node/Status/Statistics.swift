internal import Primitives
internal import Routing

/// The node's counters and recent activity, for `status` and metrics.
struct Statistics: Sendable {
    /// The number of recent takeovers that `status` shows.
    private static let takeoversKept = 16

    var counters = NodeCounters()
    /// The counts of the last five minutes.
    var recent = RecentCounts()
    private var results: [ResultKind: UInt64] = [:]
    private(set) var takeovers: [NodeStatus.Takeover] = []

    mutating func add(_ result: ResultKind) { results[result, default: 0] += 1 }

    mutating func add(_ takeover: NodeStatus.Takeover) {
        takeovers.append(takeover)
        if takeovers.count > Statistics.takeoversKept { takeovers.removeFirst() }
    }

    /// Records the time from a takeover to its first delivery.
    mutating func delivered(_ journal: JournalID, epoch: UInt64, after time: Duration) {
        if let position = takeovers.lastIndex(where: { $0.journal == journal && $0.epoch == epoch }) {
            takeovers[position].firstDelivery = time
        }
    }

    func allCounters(namedBy router: Router) -> NodeCounters {
        var all = counters
        for (kind, count) in results {
            let key = NodeCounters.ResultKey(
                upstream: kind.lane >= 0 ? router.upstreams[kind.lane].name : "", status: kind.status.rawValue,
                provider: router.providers.name(kind.provider), replyClass: kind.replyClass?.rawValue ?? "")
            all.results[key, default: 0] += count
        }
        return all
    }
}
