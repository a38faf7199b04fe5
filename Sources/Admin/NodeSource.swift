package import Cluster
package import MailHistory
package import Node
package import Primitives
package import Relay
package import Routing

/// What the admin API asks a running node; `Relay` answers in the product, fixed values in tests.
///
/// Each question hops to the node's loop and back; nothing here may block it.
package protocol NodeSource: Sendable {
    func status() async -> NodeStatus
    /// Its wall clock.
    func time() async -> WallTime
    /// What the shell knows and the node does not.
    func facts() async -> NodeFacts
    /// Oldest first, at most `limit`, and how many there are.
    func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int)
    func message(_ id: MessageID) async -> MessageStatus?
    /// The message as its sender meant it: `prefix` and content without dot-stuffing; nil when it can't be read.
    func content(of message: MessageStatus) async -> [UInt8]?
    func perform(_ command: Command) async -> CommandAnswer
    /// Where such a message would go now, and why.
    func explain(_ subject: RouteSubject) async -> RouteExplanation
    /// What is changed in such a message when it is taken, in words; nil for nothing.
    func rewrite(of subject: RouteSubject) async -> String?
    /// Nil when no upstream has the name, or no provider that is asked for.
    func trust(of upstream: String, at provider: String?) async -> UpstreamTrust?
    /// Forgets, on all nodes, what is held against an upstream (nil: all) at a provider (nil: everywhere).
    func resetTrust(of upstream: String?, at provider: String?) async
    /// One message's life, by time, also of one that is finished if it is still remembered; nil when unknown.
    /// `TraceAnswer.message` is left to the caller.
    func trace(_ id: MessageID) async -> TraceAnswer?
    /// What it and upstreams said of this message, as far as it remembers.
    func dialogues(of id: MessageID) async -> [Dialogue]

    // The history of mail; nil where none is kept.
    func find(_ query: MailQuery) async -> Result<MailFindings, DatabaseError>?
    func report(_ query: ReportQuery) async -> Result<ReportSums, DatabaseError>?
    /// All recipients of these messages.
    func find(_ ids: [ULID]) async -> [MailRow]
    /// How far each journal was read (`MailHistory.positions`).
    func historyPositions(since: WallTime, until: WallTime) async -> [String: MailHistory.Position]
    func erase(_ address: String) async -> Result<Int, DatabaseError>?
    /// The first day that is remembered, and how much room all of it takes.
    func historyExtent() async -> (isKept: Bool, begin: WallTime?, size: ByteCount)

    // What people did.
    /// Nil once it is on this node's disk.
    func keep(_ entries: [AuditEntry]) async -> DatabaseError?
    func audit(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError>

    /// Named requests that another node has answered.
    func keep(_ requests: [RequestLog.Entry]) async
    func requests(since: WallTime) async -> [RequestLog.Entry]

    // The cluster.
    /// Brings a question to another node; nil when its whole answer did not come in time.
    func ask(_ peer: ReplicaID, _ what: [UInt8], timeout: Duration) async -> [UInt8]?
    /// Who answers other nodes' questions from now on.
    func answerPeers(with answer: @escaping @Sendable ([UInt8]) async -> [UInt8]) async
    /// Another node's question about what was said of a message after its 250; nil where nothing ever is.
    func answerFeedback(_ question: [UInt8]) async -> [UInt8]?
    /// Writes one of the cluster's records, or removes it (nil).
    func record(_ key: String, _ value: [UInt8]?) async -> RecordOutcome
    /// Writes several, all or none.
    func write(_ records: [RecordWrite], by: String) async -> RecordOutcome
    /// Those that have a value and whose key begins so, in no order.
    func records(prefix: String) async -> [ClusterRecord]
    /// This node is gone for good: a record too.
    func forget(_ node: String) async -> RecordOutcome
    /// These disks are gone for good, and journals go on without them: a record too.
    func giveUp(_ disks: [ReplicaID]) async -> RecordOutcome
    /// Messages whose last attempt has no outcome in this node's copies of these journals.
    func undecidedMessages(in journals: Set<JournalID>) async -> [MessageID]
    /// Puts a message of another data directory into the queue.
    func submit(_ imported: ImportedMessage) async -> SubmissionAnswer
    /// From now on all nodes write this version, once each can; why is kept with it.
    func finalize(_ version: UInt32, reason: [UInt8]) async -> RecordOutcome
    /// Reads its configuration again.
    func reload() async -> Result<ReloadOutcome, ReloadRefusal>
    /// What happened in the cluster after this number, as this node saw it, oldest first.
    func events(after sequence: UInt64) async -> [EventsAnswer.Event]
    /// Looks at the machine that the node runs on: disk, limits, names, upstreams. Takes seconds.
    func examine() async -> [ExaminationAnswer.Line]
    /// What it sends mail of an author's domain with.
    func sending(of domain: String) async -> SendingAnswer.Node?
}

extension NodeSource {
    package func answerFeedback(_ question: [UInt8]) async -> [UInt8]? { nil }
    package func sending(of domain: String) async -> SendingAnswer.Node? { nil }
    package func dialogues(of id: MessageID) async -> [Dialogue] { [] }
    package func rewrite(of subject: RouteSubject) async -> String? { nil }
    package func keep(_ entries: [AuditEntry]) async -> DatabaseError? { nil }
    package func audit(_ query: AuditLog.Query) async -> Result<[AuditEntry], DatabaseError> { .success([]) }
    package func keep(_ requests: [RequestLog.Entry]) async {}
    package func requests(since: WallTime) async -> [RequestLog.Entry] { [] }
    package func find(_ query: MailQuery) async -> Result<MailFindings, DatabaseError>? { nil }
    package func report(_ query: ReportQuery) async -> Result<ReportSums, DatabaseError>? { nil }
    package func find(_ ids: [ULID]) async -> [MailRow] { [] }
    package func historyPositions(since: WallTime, until: WallTime) async -> [String: MailHistory.Position] { [:] }
    package func erase(_ address: String) async -> Result<Int, DatabaseError>? { nil }
    package func historyExtent() async -> (isKept: Bool, begin: WallTime?, size: ByteCount) { (false, nil, 0) }
    package func reload() async -> Result<ReloadOutcome, ReloadRefusal> {
        .failure(ReloadRefusal(text: "this node has no configuration file"))
    }
}

/// The version that `baton version`, the API and the metrics give.
package enum BatonVersion {
    package static let current = "0.2.0"
}
