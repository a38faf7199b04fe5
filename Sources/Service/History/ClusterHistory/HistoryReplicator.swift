internal import EventLoop
package import HistoryRecording
internal import Logging
internal import MailHistory
package import Node
package import NodeServices
internal import Platform
internal import Primitives
internal import Synchronization

/// Keeps `cluster.replicas` copies of the history (`architecture.md`, 'History').
///
/// It schedules the rounds of `HistoryCopying`, performs their steps and reports the progress. It keeps no state on disk: after a
/// crash the next round finds what is missing.
package final class HistoryReplicator: Sendable {
    /// The pause between rounds doubles up to the upper bound, and returns to the lower bound when something changes.
    private static let roundIntervalRange = Duration.seconds(1)...Duration.seconds(30)

    /// The inputs of a round other than the history files. A change makes the last round's result stale.
    private struct RoundInputs: Equatable {
        var members: [String]
        var quarantinedFileCount: Int
        var restoreCount: Int
    }

    private struct State {
        var progress = HistoryProgress()
        /// The situation in which the last completed round ran.
        var lastInputs: RoundInputs?
        /// The situation in which the last round began.
        var startedInputs: RoundInputs?
        /// Set while the history is behind, and then until the peers know that there is more to copy.
        var completeUpTo: WallTime?
    }

    private let services: NodeServices
    private let sleeper = Sleeper("history-timer")
    private let state = Mutex(State())
    private let erasureExchange = ErasureExchange()
    private let restoreCount = Atomic(0)

    package init(_ services: NodeServices) { self.services = services }

    private var log: LogWriter { services.process.log }

    /// The copying progress. If the situation has changed since the last complete round, reports `comparing` and starts a round.
    package func progress(_ members: [Membership.Member], _ history: HistoryFollower) -> HistoryProgress {
        let situation = self.roundInputs(members, history)
        var progress = state.withLock { state in
            guard state.progress.state == .complete, state.lastInputs != situation else { return state.progress }
            sleeper.wake()
            return HistoryProgress()
        }
        noteLag(of: history)
        progress.completeUpTo = state.withLock { $0.completeUpTo?.rfc3339 }
        return progress
    }

    /// Returns whether the history is behind by more than a few passes.
    @discardableResult
    private func noteLag(of history: HistoryFollower) -> Bool {
        guard let time = history.completeUpTo(ifBehindFor: .seconds(5)) else { return false }
        state.withLock { $0.completeUpTo = time }
        return true
    }

    /// After a backlog, makes the peers compare again. Otherwise this node could be removed before they have its last rows.
    private func announceCatchUp() async {
        guard let history = services.history, !noteLag(of: history), state.withLock({ $0.completeUpTo != nil }) else {
            return
        }
        _ = await services.askPeers(Endpoints.compareHistory.request(), timeout: PeerTimeout.listing)
        state.withLock { $0.completeUpTo = nil }
    }

    /// Invalidates earlier comparisons, because a node has restored history from a backup, or worked off a backlog.
    package func invalidateComparisons() {
        restoreCount.add(1, ordering: .relaxed)
        sleeper.wake()
    }

    private func roundInputs(_ members: [Membership.Member], _ history: HistoryFollower) -> RoundInputs {
        // A restarted peer may offer history that it did not offer before: it may have been upgraded or reconfigured.
        RoundInputs(
            members: members.map { "\($0.status.replica) \($0.isReachable) \($0.status.incarnation ?? 0)" },
            quarantinedFileCount: history.condition.quarantineCount, restoreCount: restoreCount.load(ordering: .relaxed)
        )
    }

    /// Runs rounds until the task is cancelled.
    package func run() async {
        var copying = HistoryCopying()
        var pause = HistoryReplicator.roundIntervalRange.lowerBound
        while !Task.isCancelled {
            let quarantines = services.history?.condition.quarantineCount
            if let history = services.history, await runRound(history, &copying) {
                pause = HistoryReplicator.roundIntervalRange.lowerBound
            } else if services.history == nil {
                await fetchErasures()
            }
            let end = Clock.instant() + pause
            pause = min(pause * 2, HistoryReplicator.roundIntervalRange.upperBound)
            while Clock.instant() < end, services.history?.condition.quarantineCount == quarantines {
                await announceCatchUp()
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
            try await erasureExchange.run(services, with: members)
        } catch {
            log.log("history-copy-failed", .debug, [.init("reason", error.text)])
        }
    }

    /// Returns whether the next round should follow soon.
    private func runRound(_ history: HistoryFollower, _ copying: inout HistoryCopying) async -> Bool {
        let facts = await services.state.processFacts()
        let members = await services.otherNodes()
        let situation = self.roundInputs(members, history)
        let isNew = state.withLock { state in
            guard state.lastInputs != situation else { return false }
            if state.progress.state == .complete { state.progress = HistoryProgress() }
            return true
        }
        if state.withLock({ exchange(&$0.startedInputs, with: situation) }) != situation { copying.expectGaps() }
        do throws(ServiceError) {
            var hasCopied = false
            if !members.isEmpty {
                let round = try await HistoryCopyRound(
                    services, history, me: facts.name, members, replicas: facts.replicaCount)
                let today = MailHistory.day(of: Clock.wall())
                copying.beginRound(round.clusterOverview, quarantined: round.condition.quarantinedFiles, today: today)
                while let step = copying.step {
                    let outcome = try await perform(step, in: round, members, daysLeft: copying.daysLeftToCopy)
                    copying.advance(outcome, at: Clock.instant())
                }
                hasCopied = copying.hasCopiedThisRound
            }
            // Another round has to confirm that nothing is missing.
            if hasCopied {
                sleeper.wake()
                return true
            }
            if copying.awaitsReader {
                state.withLock { if $0.progress.state == .complete { $0.progress = HistoryProgress() } }
                return true
            }
            let last = state.withLock { state in
                defer { (state.progress, state.lastInputs) = (HistoryProgress(state: .complete), situation) }
                return state.progress
            }
            if last.state == .copying { log.log("history-copied", .info, [.init("rows", "\(last.copiedRows)")]) }
            return isNew
        } catch {
            let (interceptRepeat, isCopying) = state.withLock { state in
                defer { state.progress.error = error.text }
                if state.progress.state == .complete { state.progress.state = .comparing }
                return (state.progress.error == error.text, state.progress.state == .copying)
            }
            // Log a failed comparison only at debug level: it happens whenever a peer stops, which is logged elsewhere.
            if !interceptRepeat, !Task.isCancelled {
                log.log("history-copy-failed", isCopying ? .warning : .debug, [.init("reason", error.text)])
            }
            return true
        }
    }

    private func perform(
        _ step: HistoryCopying.Step, in round: HistoryCopyRound, _ members: [Membership.Member], daysLeft: Int
    ) async throws(ServiceError) -> HistoryCopying.Outcome {
        switch step {
        case .exchangeErasures: try await erasureExchange.run(services, with: members)
        case .listSegments(let day, let nodes):
            return .segments(try await round.segmentPositions(of: day, on: nodes))
        case .fetchTotals(let transfer):
            state.withLock { state in
                state.progress.state = .copying
                state.progress.daysLeft = daysLeft
            }
            return .totals(try await round.totals(of: transfer))
        case .copyRows(let transfer, let after):
            return try await round.copyRows(of: transfer, after: after, sleeper) { rows in
                state.withLock { state in
                    state.progress.copiedRows += rows
                    state.progress.error = nil
                }
            }
        case .storeTotals(let totals, let day, let hasRows): try await round.store(totals, day: day, hasRows: hasRows)
        case .alignTotals(var transfer, let gaps):
            for (journal, gap) in gaps {
                transfer.journals = [journal]
                try await round.alignTotals(of: transfer, gap: gap, sleeper)
            }
        case .markGapsFilled(let gaps): try await round.markGapsFilled(gaps)
        case .markReplaced(let file): try await round.markReplaced(file)
        }
        return .done
    }
}

extension Membership.Member {
    var isReachable: Bool { status.isAlive && status.isConnected }
}
