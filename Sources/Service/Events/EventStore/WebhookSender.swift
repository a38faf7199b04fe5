internal import Crashes
internal import EventLoop
package import MailEvents
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Synchronization

/// Delivers one webhook's backlog whenever this node is its sender (`events.md`, 'Delivery').
package final class WebhookSender: Sendable {
    package struct Environment: Sendable {
        package var node: String
        /// The nodes that can send now, sorted; empty without a majority.
        package var eligibleNodes: @Sendable () -> [String]
        package var onFailure: @Sendable (_ webhook: String, _ reason: String) -> Void
        package var onDrop: @Sendable (_ webhook: String, _ count: Int) -> Void

        package init(
            node: String, eligibleNodes: @escaping @Sendable () -> [String],
            onFailure: @escaping @Sendable (String, String) -> Void,
            onDrop: @escaping @Sendable (String, Int) -> Void
        ) {
            (self.node, self.eligibleNodes, self.onFailure, self.onDrop) = (node, eligibleNodes, onFailure, onDrop)
        }
    }

    /// The shortest time between passes that are not full. Each pass costs a synced transaction on every node.
    private static let passInterval = Duration.milliseconds(250)
    /// The old end of the backlog is read again when fewer of its events are queued.
    private static let refillThreshold = 1000
    /// Without a request for this long, the client's connections and thread end.
    private static let idleTimeout = Duration.minutes(2)

    private let webhook: Webhook
    private let log: EventLog
    private let environment: Environment
    private let scheduler: Mutex<WebhookScheduler>
    private let connections = Mutex<(client: WebhookClient, lastUse: Instant)?>(nil)
    private let sleeper = Sleeper("webhook")
    /// Waits out `passInterval`, which `wake` must not shorten. Only the end of the last request wakes it.
    private let passSleeper = Sleeper("webhook-pace")

    package init(_ webhook: Webhook, _ log: EventLog, _ environment: Environment) {
        (self.webhook, self.log, self.environment) = (webhook, log, environment)
        scheduler = Mutex(WebhookScheduler(concurrency: webhook.concurrency ?? Webhook.defaultConcurrency))
    }

    /// Wakes the sender after the backlog has changed.
    package func wake() { sleeper.wake() }

    /// Delivers events until the task is cancelled. Each pass fills the queue and stores the progress, while requests continue.
    package func run() async {
        var reader = WebhookBacklogReader(webhook, log)
        while !Task.isCancelled {
            var nextPass = Clock.instant() + Self.passInterval
            do throws(DatabaseError) {
                let hasMore = try await fillQueue(from: &reader)
                if !hasMore { await wait(until: nextPass, while: { scheduler.withLock { $0.inFlightCount > 0 } }) }
                guard !Task.isCancelled else { break }
                let (isBusy, pause) = scheduler.withLock { ($0.inFlightCount > 0, $0.resumesAt - Clock.instant()) }
                try await storeProgress()
                if hasMore { continue }
                if !isBusy { await sleeper.sleep(seconds: pause > .zero ? min(pause.inSeconds, 1) : 1) }
            } catch {
                scheduler.withLock { $0.clearQueue(at: Clock.instant()) }
                environment.onFailure(webhook.name, error.description)
                nextPass = Clock.instant() + .seconds(30)
            }
            closeConnections(unusedFor: Self.idleTimeout)
            await wait(until: nextPass)
        }
        scheduler.withLock { $0.clearQueue(at: Clock.instant()) }
        closeConnections(unusedFor: .zero)
    }

    private func wait(until end: Instant, while condition: () -> Bool = { true }) async {
        while Clock.instant() < end, condition(), !Task.isCancelled {
            await passSleeper.sleep(seconds: (end - Clock.instant()).inSeconds)
        }
    }

    // MARK: The store

    /// Queues due events and starts their requests. Returns whether more may be due.
    private func fillQueue(from reader: inout WebhookBacklogReader) async throws(DatabaseError) -> Bool {
        let now = Clock.wall()
        guard try await hasWork(at: now) else {
            scheduler.withLock { $0.clearQueue(at: Clock.instant()) }
            return false
        }
        let new = try await reader.readNew(without: scheduler.withLock { $0.progress }, at: now)
        scheduler.withLock { $0.queue.addNew($0.progress.claim(new)) }
        var hasMore = new.isFull
        if scheduler.withLock({ $0.queue.oldCount < Self.refillThreshold }) {
            let old = try await reader.readOld(without: scheduler.withLock { $0.progress }, at: now)
            scheduler.withLock { $0.queue.addOld($0.progress.claim(old)) }
            hasMore = hasMore || old.isFull
        }
        guard !Task.isCancelled else { return false }
        startRequests(through: client())
        scheduler.withLock { $0.progress.record(.unsent, of: $0.queue.removeExcess()) }
        return hasMore
    }

    /// Whether events are due, this node is the sender, and the endpoint is worth trying.
    private func hasWork(at now: WallTime) async throws(DatabaseError) -> Bool {
        let senders = environment.eligibleNodes()
        guard senders.contains(environment.node), !scheduler.withLock({ $0.isEndpointDown(at: Clock.instant()) }) else {
            return false
        }
        let (state, due) = try await log.state(of: webhook)
        guard let due, due <= now else { return false }
        let turn = Int(MailEvent.serial(of: webhook.id) >> 33) + state.turn
        return senders[turn % senders.count] == environment.node
    }

    private func storeProgress() async throws(DatabaseError) {
        let now = Clock.wall()
        let changes = scheduler.withLock { $0.progress.takeChanges(at: now) }
        guard !changes.isEmpty else { return }
        let previous = try await log.state(of: webhook).state
        let state = changes.applied(to: previous, at: now)
        let entries = changes.entries.map { webhook.backlogEntry($0.key, $0.value) }
        // Do not wait for replication. If the progress is lost with this node, another node only resends those events.
        _ = try await log.store.write(entries + [try webhook.stateEntry(state)], within: .zero).get()
        if let error = changes.error, previous.failingSince == nil,
            state.failingSince != nil || previous.lastError != error
        {
            environment.onFailure(webhook.name, error)
        }
        log.addCounts(delivered: changes.deliveredCount, dropped: changes.droppedCount)
        if changes.droppedCount > 0 { environment.onDrop(webhook.name, changes.droppedCount) }
    }

    // MARK: Requests

    /// Fills the window's free slots. Each request does so again when it ends.
    private func startRequests(through client: WebhookClient) {
        let (requests, size, isIdle) = scheduler.withLock {
            ($0.startRequests(at: Clock.instant(), prepare: prepare), $0.window.size, $0.inFlightCount == 0)
        }
        client.keepConnections(size)
        if isIdle { passSleeper.wake() }
        for request in requests {
            Task(executorPreference: TaskPool.shared) { [self] in
                let outcome = await client.post(request.events.map(\.event), timeout: request.timeout)
                scheduler.withLock { $0.finish(request, outcome, at: Clock.instant()) }
                startRequests(through: client)
            }
        }
    }

    /// Applies erasures and the quarantine at the last moment, because an event can wait in memory for long.
    private func prepare(_ events: [QueuedEvent], _ progress: inout WebhookProgress) -> [QueuedEvent] {
        var prepared: [QueuedEvent] = []
        for queued in events {
            let event = queued.event.redacted(log.erasures)
            if event.isErased || !webhook.shouldReceive(event) {
                progress.record(.skipped, of: [queued])
            } else if log.quarantine.contains(event.message.id.ulid) {
                progress.record(.dropped, of: [queued])
            } else {
                prepared.append(
                    QueuedEvent(event, key: queued.key, position: queued.position, batchLimit: queued.batchLimit))
            }
        }
        return prepared
    }

    private func client() -> WebhookClient {
        connections.withLock {
            let client = $0?.client ?? WebhookClient(webhook, recordingIn: log.recentRequests)
            $0 = (client, Clock.instant())
            return client
        }
    }

    private func closeConnections(unusedFor period: Duration) {
        connections.withLock {
            guard let (client, lastUse) = $0, Clock.instant() - lastUse >= period else { return }
            client.stop()
            $0 = nil
        }
    }
}
