internal import EventLoop
internal import HTTP
internal import HistoryRecording
internal import MailHistory
package import NodeServices
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Suppressions
internal import Synchronization

/// Applies erasures to this node's files other than the history databases (`architecture.md`, 'Erasure').
///
/// The sweep needs only address hashes, so the same code handles a command, an erasure that the node missed, and crash recovery.
package final class ErasureSweeper: Sendable {
    private static let pollInterval = 0.25
    private static let pauseAfterFailure = 30.0
    /// How long a sweep waits for the journals before it restarts to include newer erasures, which would otherwise be delayed.
    private static let journalWaitTimeout = Duration.seconds(5)
    /// Backoff limits for repeating compaction requests, which can be lost or reach a node that no longer owns the journal.
    private static let compactionRetryDelayRange = Duration.seconds(2)...Duration.seconds(60)

    private let services: NodeServices
    private let sleeper = Sleeper("erasure-timer")
    private let activity = Mutex("starting")

    package init(_ services: NodeServices) { self.services = services }

    /// The sweep's current step, as text for the operator.
    var currentActivity: String { activity.withLock { $0 } }

    static func step(_ activity: String, remaining files: Int?) -> String {
        guard let files, files > 0 else { return activity }
        return "\(activity), \(files) \(files == 1 ? "file" : "files") to go"
    }

    /// Sweeps until the task is cancelled.
    package func run() async {
        guard let history = services.storage.historyEvenIfDisabled else { return }
        var nextStoreSweep = Clock.instant() + .hours(1)
        while !Task.isCancelled {
            var pause = 1.0
            do throws(DatabaseError) {
                try await sweep(history)
                try await services.idempotencyLog.applyToReplicatedResponses(history.erasures)
                // A restored backup, or a node that was offline, can reintroduce the unsubscribes of an erased address.
                if Clock.instant() >= nextStoreSweep, try await sweepStore(history.erasures, { false }) {
                    nextStoreSweep = Clock.instant() + .days(1)
                }
                activity.withLock { $0 = "starting" }
            } catch {
                services.process.log.log("erasure-failed", .warning, [.init("reason", error.description)])
                activity.withLock { $0 = "failed, and will try again: \(error)" }
                pause = ErasureSweeper.pauseAfterFailure
            }
            await sleeper.sleep(seconds: pause)
        }
    }

    private func sweep(_ history: HistoryFollower) async throws(DatabaseError) {
        let due = history.erasures.unsweptEntries
        guard let latest = due.map(\.time).max() else { return }
        activity.withLock { $0 = "rewriting trace files" }
        try await services.journalMaintenance.redactTraces { remaining in
            activity.withLock { $0 = ErasureSweeper.step("rewriting trace files", remaining: remaining) }
        }
        activity.withLock { $0 = "rewriting the responses to idempotent requests" }
        try await services.storage.storeNotedResponses()
        try await services.idempotencyLog.apply(history.erasures)
        try await SenderActivityLog(services).applyErasures()
        let journalDeadline = Clock.instant() + ErasureSweeper.journalWaitTimeout
        func waitToRetry() async -> Bool {
            await sleeper.sleep(seconds: ErasureSweeper.pollInterval)
            return !Task.isCancelled
                && (Clock.instant() < journalDeadline || history.erasures.unsweptEntries == due)
        }
        let time = WallTime(milliseconds: latest)
        guard try await catchUpJournals(openedBy: time, waitToRetry) else { return }
        activity.withLock { $0 = "discarding kept mail" }
        while await !services.journalMaintenance.discardErasedMail(history.erasures, keptBy: time) {
            guard await waitToRetry() else { return }
        }
        guard try await compactJournals(openedBy: time, waitToRetry) else { return }
        activity.withLock { $0 = "rewriting the event log" }
        try await services.state.eventServices().log.applyErasures()
        guard try await sweepStore(history.erasures, waitToRetry) else { return }
        // A lagging node has received more responses during the waits above, in journals and from other stores.
        try await services.storage.storeNotedResponses()
        try await services.idempotencyLog.applyToReplicatedResponses(history.erasures)
        try await history.markErasuresSwept(due).get()
        services.process.log.log("erasure-applied", .info, [.init("count", "\(due.count)")])
    }

    /// Waits until the store has other nodes' contact removals, then erases the addresses from the unsubscribes and the WAL.
    private func sweepStore(_ erasures: Erasures, _ waitToRetry: () async -> Bool) async throws(DatabaseError) -> Bool {
        let store = services.stores.main
        activity.withLock { $0 = "rewriting the store" }
        while await !services.storage.isStoreCaughtUp() {
            guard await waitToRetry() else { return false }
        }
        try await Unsubscriptions(store: store).apply(erasures)
        try await store.truncateWriteAheadLog()
        return true
    }

    /// Waits for the frames that peers have committed so far, because a lagging copy may show a finished message as still queued.
    private func catchUpJournals(
        openedBy time: WallTime, _ waitToRetry: () async -> Bool
    ) async throws(DatabaseError) -> Bool {
        activity.withLock { $0 = "catching up on journals" }
        var targets: [String: UInt64] = [:]
        repeat {
            let files = try await services.journalMaintenance.journalFiles(openedBy: time)
            if !files.isSubset(of: targets.keys) {
                let peers = await services.gatherFromPeers(
                    Endpoints.committedOffsets, timeout: PeerTimeout.listing)
                // A local replica may be of a retired journal, so take targets only from owned journals and from peers.
                var offsets = await services.journalMaintenance.committedOffsets(ownedOnly: true)
                for (_, theirs) in peers.responses {
                    offsets.merge(theirs, uniquingKeysWith: max)
                }
                targets.merge(offsets) { first, _ in first }
            }
            let own = await services.journalMaintenance.committedOffsets(ownedOnly: false)
            if files.allSatisfy({ own[$0] ?? 0 >= targets[$0] ?? .max }) { return true }
        } while await waitToRetry()
        return false
    }

    /// Asks the journals' owners to append checkpoints, and waits until this node's copies are compacted or deleted.
    private func compactJournals(
        openedBy time: WallTime, _ waitToRetry: () async -> Bool
    ) async throws(DatabaseError) -> Bool {
        // Journals that were opened later count too: they may have notes from before their owner learned of the erasure.
        activity.withLock { $0 = "compacting journals" }
        await services.journalMaintenance.compactJournals()
        var (requestAt, pause) = (Clock.instant(), ErasureSweeper.compactionRetryDelayRange.lowerBound)
        repeat {
            let files = try await services.journalMaintenance.journalFiles(openedBy: time)
            let pending = await services.journalMaintenance.pendingCompactionCount()
            activity.withLock { $0 = ErasureSweeper.step("compacting journals", remaining: pending) }
            if pending > 0 {
                guard Clock.instant() >= requestAt else { continue }
                _ = await services.askPeers(Endpoints.compactJournals.request(), timeout: PeerTimeout.listing)
                (requestAt, pause) = (
                    Clock.instant() + pause, min(pause * 2, ErasureSweeper.compactionRetryDelayRange.upperBound)
                )
            } else if await files.isSubset(of: services.journalMaintenance.committedOffsets(ownedOnly: false).keys) {
                // Compaction is done, and no file of a retired journal remains.
                return true
            }
        } while await waitToRetry()
        return false
    }
}
