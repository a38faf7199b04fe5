package import Configuration
package import Coordination
package import DataDirectory
package import FeedbackRecording
package import HistoryRecording
package import Logging
package import MailHistory
package import Node
package import Primitives
package import Relay
package import SQLiteDatabase
package import Submission

/// The facilities that exist only in a running node. Unit tests do not mock them.
package typealias NodeRuntime = NodeProcess & NodeStorage & JournalMaintenance & MailProducers & RequestClaimService

/// The process's settings, credentials and shared components.
package protocol NodeProcess: Sendable {
    /// As it was when the process started.
    var startupConfiguration: Configuration { get }
    /// As it is after the last reload.
    var currentConfiguration: Configuration { get }
    var directory: DataDirectory { get }
    var log: LogWriter { get }
    var pipeline: Pipeline { get }
    var sendingKeys: SendingKeys { get }
    var feedback: FeedbackRecorder { get }
    var deliveryReportingUpstreams: Set<String> { get }

    func managedDKIMKeys() async -> [ManagedDKIMKey]
    func answerJoiningHosts(with responder: @escaping JoinProtocol.Responder) async
}

/// What the node stores, apart from the `NodeStores`.
package protocol NodeStorage: Sendable {
    /// Unlike `NodeState.history`, also set while the history is off, because its files and erasures remain.
    var historyEvenIfDisabled: HistoryFollower? { get }
    var backup: any BackupAccess { get }

    func isStoreCaughtUp() async -> Bool
    func unreadableStopSources() async -> [StopSource]
    /// Lets the node deliver with the opt-outs and rules that it has, after a restore or when the operator accepts their loss.
    func endWaitForStopSources() async -> Result<Void, DatabaseError>
    /// Commits the response as a `note` frame. Returns false if it must be written to the store instead.
    func note(_ response: StoredResponse) async -> Bool
    /// A response that is in a journal, but may not be in the store yet.
    func notedResponse(_ name: String) -> StoredResponse?
    func storeNotedResponses() async throws(DatabaseError)
}

/// What an erasure needs to remove an address from journals and traces.
package protocol JournalMaintenance: Sendable {
    func journalFiles(openedBy time: WallTime) async throws(DatabaseError) -> Set<String>
    func damagedFiles() async throws(DatabaseError) -> [String]
    func committedOffsets(ownedOnly: Bool) async -> [String: UInt64]
    func compactJournals() async
    func compactOwnedJournals() async
    func pendingCompactionCount() async -> Int
    func discardErasedMail(_ erasures: Erasures, keptBy time: WallTime) async -> Bool
    func redactTraces(progress: (_ remainingFiles: Int) -> Void) async throws(DatabaseError)
}

/// The journals into which broadcasts queue their mail.
package protocol MailProducers: Sendable {
    func allotJournalID() async -> (id: JournalID, time: WallTime)
    func performProducerRequest(_ request: ProducerRequest) async -> RecordOutcome
    func producerStatuses() async -> [ProducerStatus]
    func retainedMessages(in journal: JournalID, limit: Int) async -> [MessageID]
    func rulesInForce() async -> [MailRule]
}

/// Keeps two nodes from handling the same request at once.
package protocol RequestClaimService: Sendable {
    /// - Parameter voters: Nil for all nodes.
    func claimRequest(_ name: String, among voters: [ReplicaID]?) async -> RequestClaim?
    func release(_ claim: RequestClaim)
}

extension RelayHandle: NodeRuntime {
    package var historyEvenIfDisabled: HistoryFollower? { historyFollower }
    package var backup: any BackupAccess { self }

    package func allotJournalID() async -> (id: JournalID, time: WallTime) {
        await read { ($0.allotJournalID(at: $1), $1.wall) }
    }

    package func producerStatuses() async -> [ProducerStatus] { await read { $0.producers(at: $1) } }

    package func retainedMessages(in journal: JournalID, limit: Int) async -> [MessageID] {
        await read { node, _ in Array(node.retainedMessages(in: journal).prefix(limit)) }
    }

    package func rulesInForce() async -> [MailRule] { await read { $0.rulesInForce(at: $1) } }
}
