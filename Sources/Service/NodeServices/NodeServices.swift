package import Cluster
package import Crashes
package import HistoryRecording
package import Logging
package import MailHistory
package import Node
package import Primitives
package import Relay
package import SendingAPI
package import Submission

/// The node's facilities that all features use. Outside tests, `RelayNodeState.swift` implements the protocols.
package struct NodeServices: Sendable {
    package let state: any NodeState
    package let queue: any NodeQueue
    package let records: any RecordService
    package let peers: any PeerTransport
    package let audit: AuditStore
    package let idempotencyLog: IdempotencyLog

    package init(_ state: any NodeState, _ node: some NodeQueue & RecordService & PeerTransport, log: LogWriter) {
        (self.state, queue, records, peers) = (state, node, node, node)
        audit = AuditStore(state.stores.audit, log: log)
        idempotencyLog = IdempotencyLog(state.stores.requests, log: log)
    }

    package var process: any NodeProcess { state.runtime }
    package var storage: any NodeStorage { state.runtime }
    package var journalMaintenance: any JournalMaintenance { state.runtime }
    package var producers: any MailProducers { state.runtime }
    package var requestClaims: any RequestClaimService { state.runtime }
    package var history: HistoryFollower? { state.history }
    package var stores: NodeStores { state.stores }

    package func recordValues<Value: ClusterRecordValue>(_: Value.Type) async -> [Value] {
        await records.records(prefix: Value.recordKeyPrefix).compactMap { Value($0) }
    }
}

package protocol NodeState: Sendable {
    var runtime: any NodeRuntime { get }
    var stores: NodeStores { get }
    /// Nil while `history.retention` is "off".
    var history: HistoryFollower? { get }
    /// It also keeps the erasures.
    var historyEvenIfDisabled: HistoryFollower? { get }
    var quarantine: QuarantinedItems { get }
    /// How late the event loop is. Never blocks.
    var loopDelay: Duration { get }
    /// Counts the whole queue, so do not call it for each message.
    func status() async -> NodeStatus
    func listingContext() async -> ListingContext
    func membership() async -> Membership
    func time() async -> WallTime
    /// The system clock's time. Unlike `time`, it is not corrected to follow the majority of the nodes.
    func systemTime() async -> WallTime
    func processFacts() async -> NodeProcessFacts
    func eventServices() async -> EventServices
}

/// The messages in this node's journals.
package protocol NodeQueue: Sendable {
    /// Oldest first. `matched` includes those beyond the limit.
    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int)
    func message(_ id: MessageID) async -> MessageStatus?
    /// Like `message`, but also looks up the opt-outs that stop its recipients.
    func messageWithOptOuts(_ id: MessageID) async -> MessageStatus?
    /// The message as recipients get it; nil if it cannot be read.
    func content(of message: MessageStatus) async -> [UInt8]?
    /// Reads what the index omits. The result has nil for each message that cannot be read.
    func details(of messages: [MessageStatus], withAuthors: Bool) async -> [MessageDetails?]
    /// A message's events, also after it has finished.
    func trace(_ id: MessageID) async -> Trace?
    /// What upstreams reported about a message after they had accepted it.
    func notes(on id: MessageID) async -> [MailNote.WithRecipientKey]
    /// The recent SMTP dialogues with upstreams about a message.
    func dialogues(of id: MessageID) async -> [SMTPDialogue]
    /// Messages whose last attempt has no outcome in this node's copies of these journals.
    func messagesWithoutOutcome(in journals: Set<JournalID>) async -> [MessageID]
    func perform(_ command: Command) async -> CommandAnswer
    func submit(_ imported: ImportedMessage) async -> ImportOutcome
}

/// The cluster's records, which every node stores (`queue.md`, 'Cluster records').
package protocol RecordService: Sendable {
    /// The live records whose key has this prefix, in any order.
    func records(prefix: String) async -> [ClusterRecord]
    /// Waits briefly for the records that other nodes have confirmed. Returns false if they did not arrive.
    func catchUpRecords() async -> Bool
    /// The same for the main store.
    func catchUpStore() async -> Bool
    /// Whether this node is known to have every confirmed change of the records and the store. It does not wait.
    func hasConfirmedChanges() async -> Bool
    /// Writes a record, or removes it if `value` is nil.
    func writeRecord(_ key: String, _ value: [UInt8]?) async -> RecordOutcome
    /// Writes all of the records or none.
    func write(_ records: [RecordWrite]) async -> RecordOutcome
    /// Declares a node permanently gone.
    func forgetNode(_ node: String, acceptsLoss: Bool) async -> RecordOutcome
    /// Declares disks permanently lost, so that journals continue without them.
    func declareDisksLost(_ disks: [ReplicaID]) async -> RecordOutcome
    /// Lets all nodes write this format version.
    func finalizeClusterVersion(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome
}

/// Requests between nodes, over the cluster's connections.
package protocol PeerTransport: Sendable {
    /// Nil if the whole response did not arrive in time.
    func sendRequest(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]?
    /// The other home nodes of this idempotency key; nil if all nodes know every key.
    func homes(ofKeyWithHash hash: UInt64) async -> [ReplicaID]?
    /// Sets the handler for other nodes' requests.
    func setPeerRequestHandler(with answer: @escaping @Sendable ([UInt8]) async -> [UInt8]) async
}

extension NodeServices {
    package func otherNodes() async -> [Membership.Member] { await state.membership().others }
}
