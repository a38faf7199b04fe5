package import Accounts
internal import AdminTypes
internal import Alerts
internal import Backup
package import Campaigns
internal import Canaries
internal import ClusterHistory
internal import EventAPI
internal import Mailboxes
internal import Node
package import NodeServices
internal import Routing

/// The features of one node, with the state that outlives a request.
package struct NodeSubsystems: Sendable {
    package let services: NodeServices
    package let broadcasts: BroadcastHost
    package let sending: SendingBackend
    let node: any NodeOperations
    package var configuration: ConfigurationFiles?
    let historyReplicator: HistoryReplicator
    let runningReports = RunningReports()
    let erasureSweeper: ErasureSweeper
    let complaints: ComplaintWatch
    let domains: DKIMRecordMonitor
    let alerts: AlertDispatcher
    let exportTickets = ExportTickets()
    let auditedBackups = AuditedBackups()
    let wrongTokens = WrongTokens()
    // These need the relay itself, so they are nil in unit tests.
    var periodicChecks: PeriodicDoctorChecks?
    var upstreamChecker: UpstreamChecker?
    var canaries: CanaryHost?
    var bounceWatcher: BounceWatcher?
    var voidNetworkLimits: VoidNetworkLimits?
    private let rescue: MailRescue

    init(_ services: NodeServices, node: any NodeOperations) {
        (self.services, self.node) = (services, node)
        (historyReplicator, erasureSweeper) = (HistoryReplicator(services), ErasureSweeper(services))
        (complaints, domains) = (ComplaintWatch(services), DKIMRecordMonitor(services))
        rescue = MailRescue(services)
        alerts = AlertDispatcher(services)
        broadcasts = BroadcastHost(services)
        sending = SendingBackend(services, broadcasts)
    }

    /// The features' background loops. Each runs until its task is cancelled.
    var backgroundLoops: [@Sendable () async -> Void] {
        [
            historyReplicator.run, complaints.run, domains.run, erasureSweeper.run, broadcasts.run,
            broadcasts.runUpkeep, rescue.run,
            SenderActivityLog(services).run, sendAlerts, { await periodicChecks?.run() },
            { await upstreamChecker?.run() }, { await canaries?.run() }, { await bounceWatcher?.run() },
        ]
    }

    private func sendAlerts() async {
        await alerts.run { await clusterStatus(reach: .cluster) }
    }

    /// Handles another node's request from local data only.
    func answer(peer what: [UInt8]) async -> [UInt8] {
        guard let request = PeerMessage.decode(request: what) else {
            return PeerMessage.encode(.error(400, "malformed request from a peer"))
        }
        return PeerMessage.encode(await AdminAPI(self, requestOrigin: .peer).withQuarantineFilter.answer(request))
    }
}

/// The node operations that only the admin API uses.
protocol NodeOperations: Sendable {
    /// The cluster events that this node saw after this sequence number, oldest first.
    func events(after sequence: UInt64) async -> [ClusterEventsAnswer.Event]
    /// Checks the machine's disk, limits, DNS and upstreams. Takes seconds.
    func runDoctorChecks() async -> [ExaminationAnswer.Line]
    /// The source addresses, upstreams and DKIM keys that the node uses for mail with this From domain.
    func sendingSetup(of domain: String) async -> SendingSetupAnswer.Node?
    /// Where a message with these properties would be routed now, and why.
    func explainRoute(_ subject: RouteMatchInput) async -> RouteExplanation
    /// Describes the `rewrite` entry that applies to a message with these properties.
    func rewriteDescription(of subject: RouteMatchInput) async -> String?
    /// The upstream's trust scores; nil if the upstream or the provider is unknown.
    func trust(of upstream: String, at provider: String?) async -> UpstreamTrust?
    /// Resets reputation on all nodes. Nil means all upstreams, or all providers.
    func resetReputation(of upstream: String?, at provider: String?) async
}

extension NodeSubsystems {
    /// The node's status, with the problems of all its features, and the facts of its process.
    func status() async -> (status: NodeStatus, facts: NodeProcessFacts) {
        var status = await services.state.status()
        let facts = await services.state.processFacts()
        await status.collect(from: [
            complaints, domains, broadcasts, rescue, alerts, periodicChecks, canaries, bounceWatcher,
            HistoryProblems(services: services), voidNetworkLimits, facts,
        ])
        return (status, facts)
    }
}
