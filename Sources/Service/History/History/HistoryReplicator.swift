internal import EventLoop
internal import Logging
internal import MailHistory
package import Node
package import NodeServices
internal import Platform
internal import Primitives
package import Relay
internal import Synchronization

/// Keeps `cluster.replicas` copies of the history (`architecture.md`, 'History').
///
/// In each round this node compares its days with those of its peers, and fetches the segments that `CopyPlan` assigns to it. It
/// keeps no state on disk: after a crash the next round finds what is missing.
package final class HistoryReplicator: Sendable {
    /// The pause between rounds doubles up to the upper bound, and returns to the lower bound when something changes.
    private static let pauses = Duration.seconds(1)...Duration.seconds(30)

    /// The inputs of a round other than the history files. A change makes the last round's result stale.
    private struct Situation: Equatable {
        var members: [String]
        var quarantines: Int
        var restores: Int
    }

    /// The days that had enough copies, and need no comparison until their state changes. The key is whether all nodes took part in
    /// the round, so that a peer's restart does not discard the results.
    private typealias Settled = [Bool: [Int: HistoryRound.DayState]]

    private struct State {
        var progress = HistoryProgress()
        /// The situation in which the last completed round ran.
        var situation: Situation?
        /// Each day's `CopyPlan.notes` from an earlier plan, and when that plan was made.
        var notes: [Int: (counts: [String: Int], since: Instant)] = [:]
    }

    private let services: NodeServices
    private let sleeper = Sleeper("history-timer")
    private let state = Mutex(State())
    private let erasures = ErasureExchange()
    private let restores = Atomic(0)

    package init(_ services: NodeServices) { self.services = services }

    private var log: LogWriter { services.relay.log }

    /// The copying progress. If the situation has changed since the last complete round, reports `comparing` and starts a round.
    package func progress(_ members: [Membership.Member], _ history: HistoryFollower) -> HistoryProgress {
        let situation = self.situation(members, history)
        return state.withLock { state in
            guard state.progress.state == .complete, state.situation != situation else { return state.progress }
            sleeper.wake()
            return HistoryProgress()
        }
    }

    /// Invalidates earlier comparisons, because a node has restored history from a backup.
    package func noteRestore() {
        restores.add(1, ordering: .relaxed)
        sleeper.wake()
    }

    private func situation(_ members: [Membership.Member], _ history: HistoryFollower) -> Situation {
        // A restarted peer may offer history that it did not offer before: it may have been upgraded or reconfigured.
        Situation(
            members: members.map { "\($0.status.replica) \($0.isReachable) \($0.status.incarnation ?? 0)" },
            quarantines: history.condition.quarantines, restores: restores.load(ordering: .relaxed))
    }

    /// Runs rounds until the task is cancelled.
    package func run() async {
        var settled = Settled()
        var pause = HistoryReplicator.pauses.lowerBound
        while !Task.isCancelled {
            let quarantines = services.history?.condition.quarantines
            if let history = services.history, await round(history, &settled) {
                pause = HistoryReplicator.pauses.lowerBound
            } else if services.history == nil {
                await fetchErasures()
            }
            let end = Clock.instant() + pause
            pause = min(pause * 2, HistoryReplicator.pauses.upperBound)
            while Clock.instant() < end, services.history?.condition.quarantines == quarantines {
                if await sleeper.sleep(seconds: 1) { break }
            }
        }
    }

    /// Starts the next round now.
    func wake() { sleeper.wake() }

    /// Fetches erasures while the history is off, because they also apply to trace files.
    private func fetchErasures() async {
        let members = await services.otherNodes()
        do throws(ServiceError) {
            try await erasures.run(services, with: members)
        } catch {
            log.log("history-copy-failed", .debug, [.init("reason", error.text)])
        }
    }

    /// Returns whether the next round should follow soon.
    private func round(_ history: HistoryFollower, _ settled: inout Settled) async -> Bool {
        let facts = await services.state.facts()
        let members = await services.otherNodes()
        let situation = self.situation(members, history)
        let isNew = state.withLock { state in
            guard state.situation != situation else { return false }
            if state.progress.state == .complete { state.progress = HistoryProgress() }
            return true
        }
        do throws(ServiceError) {
            var hasCopied = false
            if !members.isEmpty {
                let round = try await HistoryRound(services, history, me: facts.name, members, replicas: facts.replicas)
                try await erasures.run(services, with: members)
                hasCopied = try await copy(round, &settled[round.isEveryoneHere, default: [:]])
            }
            // Another round has to confirm that nothing is missing.
            if hasCopied {
                sleeper.wake()
                return true
            }
            let last = state.withLock { state in
                defer { (state.progress, state.situation) = (HistoryProgress(state: .complete), situation) }
                return state.progress
            }
            if last.state == .copying { log.log("history-copied", .info, [.init("rows", "\(last.copiedRows)")]) }
            return isNew
        } catch {
            let (isRepeated, isCopying) = state.withLock { state in
                defer { state.progress.error = error.text }
                if state.progress.state == .complete { state.progress.state = .comparing }
                return (state.progress.error == error.text, state.progress.state == .copying)
            }
            // Log a failed comparison only at debug level: it happens whenever a peer stops, which is logged elsewhere.
            if !isRepeated, !Task.isCancelled {
                log.log("history-copy-failed", isCopying ? .warning : .debug, [.init("reason", error.text)])
            }
            return true
        }
    }

    /// Plans one day's copying. Missing notes get a few seconds to arrive through the event log before they trigger a copy.
    private func plan(_ day: Int, in round: HistoryRound) async throws(ServiceError) -> CopyPlan {
        let earlier = state.withLock { $0.notes[day] }
        let isDue = earlier.map { Clock.instant() - $0.since > .seconds(5) } ?? true
        let plan = try await round.plan(day, earlierNotes: isDue ? earlier?.counts ?? [:] : [:])
        if isDue || plan.notes.isEmpty {
            state.withLock { $0.notes[day] = plan.notes.isEmpty ? nil : (plan.notes, Clock.instant()) }
        }
        return plan
    }

    /// Returns whether anything was copied.
    private func copy(_ round: HistoryRound, _ settled: inout [Int: HistoryRound.DayState]) async throws(ServiceError)
        -> Bool
    {
        var due: [(day: Int, wanted: [String: [String]])] = []
        let days = round.days
        settled = settled.filter { days.contains($0.key) }
        for day in days where settled[day] != round.state(of: day) {
            let plan = try await plan(day, in: round)
            settled[day] = plan.isSettled ? round.state(of: day) : nil
            if !plan.wanted.isEmpty { due.append((day, plan.wanted)) }
        }
        for (index, (day, wanted)) in due.enumerated() {
            state.withLock { ($0.progress.state, $0.progress.daysLeft) = (.copying, due.count - index) }
            for (source, journals) in wanted {
                try await round.copy(journals, of: day, from: source, sleeper) { rows in
                    state.withLock {
                        ($0.progress.copiedRows, $0.progress.error) = ($0.progress.copiedRows + rows, nil)
                    }
                }
            }
        }
        if due.isEmpty { try await round.releaseQuarantine() }
        return !due.isEmpty
    }
}

extension Membership.Member {
    var isReachable: Bool { status.isAlive && status.isConnected }
}
