internal import Cluster
internal import Configuration
internal import HTTP
internal import Node
internal import Primitives
internal import Relay
internal import Routing
internal import SQLiteDatabase
package import SendingAPI
internal import Store
internal import Submission

/// The parts of one node that the admin API works with. In the product, `RelaySource` implements the protocols.
package struct NodeServices: Sendable {
    let state: any NodeState
    let queue: any QueueService
    let routing: any RoutingService
    let records: any RecordService
    let peers: any PeerTransport
    let audit: AuditStore
    package let idempotencyLog: IdempotencyLog
    package let requestCounts = RequestCounts()
    var feedback: FeedbackDesk?
    var follower: HistoryFollower?
    var replicator: HistoryReplicator?
    var sweeper: ErasureSweeper?
    var broadcasts: BroadcastHost?
    /// Nil while the suppression list is in the cluster's records.
    var suppressionStore: @Sendable () async -> SuppressionStore? = { nil }
    /// Nil until the cluster is finalized.
    var eventServices: @Sendable () async -> EventServices? = { nil }
    let complaints = ComplaintWatch()
    let domains = DomainWatch()
    var configuration: @Sendable () -> Configuration? = { nil }
    /// Nil until the cluster is finalized.
    var store: @Sendable () async -> Store? = { nil }
    var isStoreCurrent: @Sendable () async -> Bool = { true }
    var managedKeys: @Sendable () async -> [ManagedKey] = { [] }
    /// How late the event loop is. Never blocks.
    var loopDelay: @Sendable () -> Duration = { .zero }
    var backup: BackupAccess?

    /// Nil while `history.retention` is "off".
    var history: HistoryFollower? { follower?.isKept == true ? follower : nil }

    /// Runs work on the event log or the unsubscriptions, and turns a failure into an error response.
    func withEvents<Value>(_ work: (EventServices) async throws(DatabaseError) -> Value) async throws(BadRequest)
        -> Value
    {
        guard let events = await eventServices() else {
            throw BadRequest(
                "events, webhooks and unsubscribes need cluster version 2: baton cluster finalize 2", status: 409)
        }
        do { return try await work(events) } catch { throw BadRequest(error.description, status: 500) }
    }
}

/// The node as a whole.
protocol NodeState: Sendable {
    func status() async -> NodeStatus
    func time() async -> WallTime
    func facts() async -> NodeFacts
    /// The cluster events that this node saw after this sequence number, oldest first.
    func events(after sequence: UInt64) async -> [EventsAnswer.Event]
    /// Checks the machine's disk, limits, DNS and upstreams. Takes seconds.
    func examine() async -> [ExaminationAnswer.Line]
    /// How the node sends mail from this author domain.
    func sending(of domain: String) async -> SendingAnswer.Node?
    func reload() async -> Result<ReloadOutcome, ReloadRefusal>
}

/// The messages in this node's journals.
protocol QueueService: Sendable {
    /// Oldest first. `matched` includes those beyond the limit.
    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int)
    func message(_ id: MessageID) async -> MessageStatus?
    /// The message as recipients get it; nil if it cannot be read.
    func content(of message: MessageStatus) async -> [UInt8]?
    /// A message's events, also after it has finished. The caller fills in `TraceAnswer.message`.
    func trace(_ id: MessageID) async -> TraceAnswer?
    /// The recent SMTP dialogues with upstreams about a message.
    func dialogues(of id: MessageID) async -> [Dialogue]
    /// Messages whose last attempt has no outcome in this node's copies of these journals.
    func undecidedMessages(in journals: Set<JournalID>) async -> [MessageID]
    func perform(_ command: Command) async -> CommandAnswer
    func submit(_ imported: ImportedMessage) async -> ImportOutcome
}

protocol RoutingService: Sendable {
    /// Where such a message would go now, and why.
    func explain(_ subject: RouteSubject) async -> RouteExplanation
    /// Describes the `rewrite` entry that applies to such a message.
    func rewrite(of subject: RouteSubject) async -> String?
    /// Nil for an unknown upstream or provider.
    func trust(of upstream: String, at provider: String?) async -> UpstreamTrust?
    /// Resets reputation on all nodes. Nil means all upstreams, or all providers.
    func resetTrust(of upstream: String?, at provider: String?) async
}

/// The cluster's records, which every node stores (`queue.md`, 'Cluster records').
protocol RecordService: Sendable {
    /// The live records whose key has this prefix, in any order.
    func records(prefix: String) async -> [ClusterRecord]
    /// Writes a record, or removes it if `value` is nil.
    func record(_ key: String, _ value: [UInt8]?) async -> RecordOutcome
    /// Writes all of the records or none.
    func write(_ records: [RecordWrite], by: String) async -> RecordOutcome
    /// Declares a node permanently gone.
    func forget(_ node: String) async -> RecordOutcome
    /// Declares disks permanently lost, so that journals continue without them.
    func giveUp(_ disks: [ReplicaID]) async -> RecordOutcome
    /// Lets all nodes write this format version.
    func finalize(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome
}

/// Requests between nodes, over the cluster's connections.
protocol PeerTransport: Sendable {
    /// Nil if the whole response did not arrive in time.
    func ask(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]?
    /// Nil if every node has to be told the idempotency key.
    func holders(ofKeyWithHash hash: UInt64) async -> KeyHolders?
    /// Sets the handler for other nodes' requests.
    func answerPeers(with answer: @escaping @Sendable ([UInt8]) async -> [UInt8]) async
}
