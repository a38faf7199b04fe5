internal import EventLoop
internal import FoundationEssentials
internal import Glibc
internal import Logging
package import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import Synchronization

/// Requeues the messages that exist only in this node's `*.rescued` files, and holds them (`protocol.md`, 'Reverted disk').
///
/// A file is deleted only after its messages are queued, and `MessageRestore` queues each once, so a failed run can be repeated.
package final class MailRescue: ProblemSource, Sendable {
    private static let batchSize = 100
    private static let maximumBatchBytes: UInt64 = 8 << 20

    private struct State {
        var heldMessageCount = 0
        var lastRescueAt: Instant?
        var failure: String?
    }

    private let services: NodeServices
    private let state = Mutex(State())
    private let thread = WorkThread("rescue")

    package init(_ services: NodeServices) { self.services = services }

    deinit { thread.stopWithoutWaiting() }

    package func reportStatus(in status: inout NodeStatus) {
        let state = state.withLock { $0 }
        let cause = "another node was reverted to a snapshot while this one was away"
        if let failure = state.failure {
            return status.problems.append(
                Problem(
                    .mailRescued, severity: .degraded,
                    summary: "\(cause), and its mail is not recovered yet: \(failure)",
                    effect: "accepted messages may be missing from the queue", automaticAction: "keeps trying",
                    remedy: ["keep this node's data directory, and start all nodes"]))
        }
        guard let time = state.lastRescueAt, Clock.instant() - time < .days(1) else { return }
        status.problems.append(
            Problem(
                .mailRescued, severity: .warning, summary: cause, affectedMessageCount: state.heldMessageCount,
                effect: "messages were recovered from this node's copies, and held",
                automaticAction:
                    "does not send them by itself, because they may have been delivered or cancelled meanwhile",
                remedy: [.run("baton queue list --uncertain"), .run("baton queue release --uncertain")]))
    }

    /// Returns when its task is cancelled.
    package func run() async {
        while (try? await Task.sleep(for: .seconds(2))) != nil {
            do {
                // Ignore a failure to list the directory, which is reported separately as a broken disk.
                let files = await thread.run { [directory = services.process.directory] in
                    try? directory.filesAwaitingRescue()
                }
                for file in files ?? [] { try await rescue(file.journal, from: file.path) }
                state.withLock { $0.failure = nil }
            } catch {
                let reason = (error as? ServiceError)?.text ?? "\(error)"
                guard state.withLock({ exchange(&$0.failure, with: reason) }) != reason else { continue }
                services.process.log.log("rescue-failed", .warning, [.init("reason", reason)])
            }
        }
    }

    private func rescue(_ journal: JournalID, from path: String) async throws {
        let store = services.backupStore
        let queue = try await thread.run { Result { try OfflineQueue([(journal, path)]) } }.get()
        let restore = MessageRestore(
            services: services, store: store, holdReasonPrefix: "recovered from a journal that a reverted node had lost"
        )
        var (rest, isComplete) = (queue.entries[...], queue.damageDescriptions.isEmpty)
        while !rest.isEmpty {
            var bytes: UInt64 = 0
            let batch = rest.prefix(MailRescue.batchSize).prefix {
                exchange(&bytes, with: bytes + $0.status.size.bytes) < MailRescue.maximumBatchBytes
            }
            rest = rest.dropFirst(batch.count)
            let queued = try await restore.queuedIDs(among: batch.map(\.status.id.description))
            var messages: [BackupMessage] = []
            for entry in batch where !queued.contains(entry.status.id.description) {
                guard var message = entry.backupMessage, !message.recipients.isEmpty else { continue }
                guard let content = try await thread.run({ Result { try queue.content(of: entry) } }).get() else {
                    isComplete = false
                    continue
                }
                message.content = Data(content)
                messages.append(message)
            }
            let answer = try await restore.restore(messages)
            isComplete = isComplete && answer.rejected.isEmpty
            guard answer.counts.held > 0 else { continue }
            state.withLock {
                ($0.heldMessageCount, $0.lastRescueAt) = ($0.heldMessageCount + answer.counts.held, Clock.instant())
            }
            services.process.log.log(
                "mail-rescued", .warning, [.init("journal", "\(journal)"), .init("count", "\(answer.counts.held)")])
        }
        try await removeOrSetAsideFile(path, isComplete: isComplete)
    }

    /// Keeps the file for the operator if any of its messages could not be queued.
    private func removeOrSetAsideFile(_ path: String, isComplete: Bool) async throws(FileError) {
        let failure = await thread.run { () -> FileError? in
            (isComplete ? unlink(path) : rename(path, path + ".damaged")) == 0 ? nil : FileError("remove", path)
        }
        if let failure { throw failure }
        guard !isComplete else { return }
        services.process.log.log(
            "rescue-failed", .error,
            [.init("reason", "some messages could not be queued; they remain in \(path).damaged")])
    }
}
