internal import Cluster
internal import Primitives

/// The records that all nodes share, and what this node derives from them.
struct SharedState: Sendable {
    var records: ClusterRecords
    var exchange: RecordsExchange
    var versions: VersionGate
    var versionChange = VersionChange()
    var routing: RoutingShare
    var rules = MailRules()
    var quarantine = QuarantineState()
    var suppressions: SuppressionList
    var outages = ProviderOutages()
    var senders: SenderWatch

    init(_ configuration: NodeConfiguration, at now: Instant) {
        records = ClusterRecords(me: configuration.replica)
        exchange = RecordsExchange(at: now)
        versions = configuration.versions
        routing = RoutingShare(at: now)
        senders = SenderWatch(at: now)
        suppressions = SuppressionList(countedAt: now)
    }
}
