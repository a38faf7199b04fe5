internal import EventLoop
internal import HTTP
package import MailEvents
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Store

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

    /// The shortest time between rounds that are not full. Each round costs a synced transaction on every node.
    private static let minimumRoundInterval = Duration.milliseconds(250)

    private let webhook: Webhook
    private let log: EventLog
    private let environment: Environment
    private let sleeper = Sleeper("webhook")
    /// Waits out `minimumRoundInterval`, which `wake` must not shorten.
    private let roundIntervalSleeper = Sleeper("webhook-pace")

    package init(_ webhook: Webhook, _ log: EventLog, _ environment: Environment) {
        (self.webhook, self.log, self.environment) = (webhook, log, environment)
    }

    /// Wakes the sender after the backlog has changed.
    package func wake() { sleeper.wake() }

    /// Delivers events until the task is cancelled.
    package func run() async {
        var client: WebhookClient?
        defer { client?.stop() }
        var (failures, pausedUntil) = (0, Clock.instant())
        while !Task.isCancelled {
            let earliest = Clock.instant() + WebhookSender.minimumRoundInterval
            do throws(DatabaseError) {
                if Clock.instant() >= pausedUntil, var round = try await nextRound() {
                    let sender = client ?? WebhookClient(webhook, recordingIn: log.recentRequests)
                    client = sender
                    await round.send(through: sender)
                    guard !Task.isCancelled else { return }
                    failures = round.isEndpointDown ? failures + 1 : 0
                    let pause = max(round.retryAfter, failures == 0 ? .zero : .seconds(1 << min(failures - 1, 5)))
                    pausedUntil = Clock.instant() + pause
                    try await store(round, passingTurn: failures > 0 && failures % 6 == 0 && round.retryAfter == .zero)
                    if !round.hasReachedSizeLimit {
                        await roundIntervalSleeper.sleep(seconds: (earliest - Clock.instant()).inSeconds)
                    }
                    continue
                }
            } catch {
                environment.onFailure(webhook.name, error.description)
                pausedUntil = Clock.instant() + .seconds(30)
            }
            await sleeper.sleep(seconds: 1)
            await roundIntervalSleeper.sleep(seconds: (earliest - Clock.instant()).inSeconds)
        }
    }

    /// Collects the events that are due. Returns nil if there are none, or if another node is the sender.
    private func nextRound() async throws(DatabaseError) -> WebhookRound? {
        let (now, senders) = (Clock.wall(), environment.eligibleNodes())
        guard senders.contains(environment.node) else { return nil }
        let (state, due) = try await log.state(of: webhook)
        let turn = Int(MailEvent.serial(of: webhook.id) >> 33) + state.turn
        guard let due, due <= now, senders[turn % senders.count] == environment.node else { return nil }
        let entries = try await log.store.read { [webhook] file throws(DatabaseError) in
            try file.entries(
                in: webhook.backlogCollection, after: .init(after: WallTime(milliseconds: 0)),
                expiringBefore: now + EventLog.sortTimeToExpiryOffset + .milliseconds(1),
                limit: WebhookRound.maximumBatches
            ).entries
        }.get()
        var round = WebhookRound(webhook, state)
        let beginning = try await log.oldestBatchTime()
        let agreed = Clock.agreedWall(grace: WallTime.expiryGracePeriod) ?? .epoch
        var (batches, stored) = ([(key: String, pending: PendingEvents, count: Int)](), [MailEvent]())
        for entry in entries where stored.count < WebhookRound.maximumEvents {
            let (pending, key) = (try entry.pendingEvents(), entry.key.split(atFirst: "/")?.before ?? entry.key)
            guard agreed - pending.created < PendingEvents.lifetime else {
                round.drop(entry.key, pending)
                continue
            }
            guard let events = try await log.events(in: key) else {
                // A missing batch older than the log has expired. A newer one is still being replicated from another node.
                if UserBatchKeys.time(of: key) <= beginning ?? now { round.drop(entry.key, pending) }
                continue
            }
            batches.append((entry.key, pending, events.count))
            stored += events
        }
        round.hasReachedSizeLimit =
            stored.count >= WebhookRound.maximumEvents || entries.count == WebhookRound.maximumBatches
        // Prepared together, because many batches take their message details from the same earlier batch.
        var prepared = try await log.enrichedAndRedacted(stored)[...]
        for (key, pending, count) in batches {
            let events = Array(prepared.prefix(count))
            prepared = prepared.dropFirst(count)
            // Wait briefly for missing message details, because a click can be stored just before its message's acceptance.
            if now - pending.created < .seconds(3), events.contains(where: { $0.message.flags.contains(.partial) }) {
                continue
            }
            round.add(key, pending, events, without: log.quarantine, at: now)
        }
        return round.isEmpty ? nil : round
    }

    private func store(_ round: WebhookRound, passingTurn: Bool) async throws(DatabaseError) {
        let now = Clock.wall()
        var state = round.state(at: now)
        if passingTurn { state.turn += 1 }
        let entries = round.backlogUpdates(at: now).map { webhook.backlogEntry($0.key, $0.pending) }
        // Do not wait for replication. If the progress is lost with this node, another node only resends those events.
        _ = try await log.store.write(entries + [try webhook.stateEntry(state)], within: .zero).get()
        if let error = round.error, round.previousState.failingSince == nil,
            state.failingSince != nil || round.previousState.lastError != error
        {
            environment.onFailure(webhook.name, error)
        }
        log.addCounts(delivered: round.deliveredCount, dropped: round.droppedCount)
        if round.droppedCount > 0 { environment.onDrop(webhook.name, round.droppedCount) }
    }
}
