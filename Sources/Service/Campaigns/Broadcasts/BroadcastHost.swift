internal import Crashes
internal import EventLoop
internal import MailAPI
package import MailEvents
package import Node
package import NodeServices
internal import Platform
package import Primitives
internal import Relay
internal import SendingAPI
internal import Synchronization

/// Runs the broadcasts whose journals this node owns, and the upkeep of lists and broadcasts.
package final class BroadcastHost: ProblemSource, Sendable {
    /// The range of the pause between steps, in seconds. It doubles while no broadcast makes progress.
    private static let stepDelaySecondsRange = 0.004...0.25
    private static let stallCheckInterval = Duration.seconds(5)

    let services: NodeServices
    private let activityBuffer = ActivityBuffer()
    private let sleeper = Sleeper("broadcast-timer")
    private let upkeepSleeper = Sleeper("list-upkeep")
    /// The state of each broadcast that this node runs. The value is nil while a step of the broadcast is in progress.
    private let runs = Mutex<[JournalID: BroadcastRun?]>([:])
    private let stallProblems = Mutex<[Problem]>([])

    package init(_ services: NodeServices) { self.services = services }

    package func reportStatus(in status: inout NodeStatus) { status.problems += stallProblems.withLock { $0 } }

    func wake() { sleeper.wake() }

    /// Records an open or a click, for use in segment filters.
    package func recordActivity(_ event: MailEvent.Kind, by address: String, key: String, at time: WallTime) {
        if let kind = ContactActivity(rawValue: event.rawValue) {
            activityBuffer.add(kind, by: address, key: key, at: time)
        }
        // A click implies an open, even if the mail client blocked the tracking pixel.
        if event == .clicked { activityBuffer.add(.opened, by: address, key: key, at: time) }
    }

    func heldSenders() async -> [SenderScope] {
        await services.producers.rulesInForce().compactMap {
            if case .sender(let scope) = $0.subject { scope } else { nil }
        }
    }

    func sender(of mail: BulkMail, key name: String) async throws(ServiceError) -> BulkSender {
        guard let key = services.process.sendingKeys.key(named: name) else {
            throw ServiceError("the list's key \(name) does not exist; create it again with baton key add", .conflict)
        }
        let size = Int(services.process.currentConfiguration.smtp.maximumMessageSize.bytes)
        do { return try await BulkSender(mail, key: key, maximumSize: size, services.process.pipeline) } catch {
            throw ServiceError(error)
        }
    }

    /// Runs the steps of different broadcasts concurrently, so that a slow one delays no other. Returns when its task is cancelled.
    package func run() async {
        await withDiscardingTaskGroup { group in
            var pause = BroadcastHost.stepDelaySecondsRange.upperBound
            while !Task.isCancelled {
                // Read `runs` first. Otherwise a step could end between the reads, and the next would use a stale status.
                let known = runs.withLock { $0 }
                let producers = await services.producers.producerStatuses()
                for (id, run) in known where run != nil && !producers.contains(where: { $0.journal == id }) {
                    runs.withLock { _ = $0.removeValue(forKey: id) }
                }
                let store = BroadcastStore(store: services.stores.main)
                for status in producers {
                    guard let run = known[status.journal, default: BroadcastRun(self, store)],
                        run.idleUntil <= Clock.instant()
                    else { continue }
                    runs.withLock { $0[status.journal] = .some(nil) }
                    group.addTask { await self.step(run, status) }
                }
                let hasChanged = await sleeper.sleep(seconds: pause)
                pause =
                    hasChanged
                    ? BroadcastHost.stepDelaySecondsRange.lowerBound
                    : min(pause * 2, BroadcastHost.stepDelaySecondsRange.upperBound)
            }
        }
        runs.withLock { $0 = [:] }
    }

    private func step(_ run: BroadcastRun, _ status: ProducerStatus) async {
        var (run, hasChanged) = (run, false)
        await ActivityScope(Activity(.broadcast, status.journal.ulid, "rendering")).run {
            do throws(ServiceError) { hasChanged = try await run.step(status, at: Clock.wall()) } catch {
                report(error, after: &run.lastError)
            }
        }
        runs.withLock { [run] in $0[status.journal] = run }
        if hasChanged { wake() }
    }

    /// Runs the upkeep of lists and broadcasts until the task is cancelled.
    package func runUpkeep() async {
        var (nextReview, nextReports, lastError) = (Clock.instant(), Clock.instant() + .minutes(1), "")
        while !Task.isCancelled {
            await upkeepSleeper.sleep(seconds: 0.5)
            let store = services.stores.main
            do throws(ServiceError) {
                try await activityBuffer.flush(to: ListStore(store: store))
                guard Clock.instant() >= nextReview else { continue }
                nextReview = Clock.instant() + BroadcastHost.stallCheckInterval
                try await checkForStalledBroadcasts(BroadcastStore(store: store))
                try await ListStore(store: store).purgeRemovedLists()
                guard Clock.instant() >= nextReports else { continue }
                nextReports = Clock.instant() + .minutes(10)
                try await BroadcastReports(services: services, store: BroadcastStore(store: store)).refreshDueReports()
                try await BroadcastStore(store: store).discardOldAudiences(at: Clock.wall())
            } catch {
                report(error, after: &lastError)
            }
        }
    }

    private func report(_ error: ServiceError, after last: inout String) {
        if error.text != last { services.process.log.log("broadcast-failed", .error, [.init("reason", error.text)]) }
        last = error.text
    }

    /// Finds the broadcasts that need the operator, and cleans up after those that have lost their journal.
    private func checkForStalledBroadcasts(_ store: BroadcastStore) async throws(ServiceError) {
        var problems: [Problem] = []
        for broadcast in try await store.unfinished(at: Clock.wall()) {
            if broadcast.isOrphaned, broadcast.isCancelled || broadcast.progress.sent != nil {
                // If no majority is reachable, the next review tries again.
                if await services.storage.isStoreCaughtUp() {
                    _ = try await store.finish(broadcast, broadcast.progress)
                }
            } else if broadcast.state == .interrupted {
                let reason =
                    broadcast.isStarted
                    ? "no node has reported on it since \(broadcast.progressUpdatedAt.rfc3339)"
                    : "its node failed while starting it, so send it again"
                problems.append(Problem(broadcast, reason))
            } else if broadcast.state == .sending, broadcast.progress.isBlocked {
                problems.append(Problem(broadcast, broadcast.progress.waitingFor ?? ""))
            }
        }
        stallProblems.withLock { [problems] in $0 = problems }
    }
}

extension Problem {
    fileprivate init(_ broadcast: Broadcast, _ reason: String) {
        let (id, definition) = (broadcast.id.description, broadcast.definition)
        self.init(
            .broadcastStalled, severity: .warning, subject: id,
            summary: "the broadcast to \(definition.list.name) has stopped: \(reason)",
            effect:
                "\(definition.contacts - broadcast.progress.cursor.processedContactCount) contacts have not got it yet",
            automaticAction: broadcast.state == .interrupted
                ? "cannot continue it without its journal, which a node that is down may have, but a backup does not"
                : "continues where it stopped once the cause is gone",
            remedy: [.run("baton broadcast show \(id)"), .run("baton broadcast cancel \(id)")])
    }
}
