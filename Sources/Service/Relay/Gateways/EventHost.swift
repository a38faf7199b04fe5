internal import Cluster
internal import Configuration
internal import DataDirectory
internal import EventLoop
package import EventStore
internal import FoundationEssentials
internal import Logging
package import MailEvents
internal import MailHistory
package import Node
internal import Platform
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Synchronization

/// Runs the event log on a node : replication, event collection, webhook delivery and maintenance (`events.md`).
// Sendable: the properties without a lock are confined to the loop.
package final class EventHost: ProblemSource, @unchecked Sendable {
    /// The gossip key under which a node announces whether it can send to webhooks.
    private static let gossipKey = "webhooks"

    package let eventLog: EventLog
    private unowned let host: NodeHost
    private let directory: String
    private let storeLink: StoreLink
    private let collector: EventCollector
    private let lastSizeTrim = Mutex<SizeTrim?>(nil)
    private let sleeper = Sleeper("event-upkeep")
    private let webhookSenders = Mutex<[String: (webhook: Webhook, sender: WebhookSender, task: Task<Void, Never>)]>([:]
    )
    private let webhookSenderNodes = Mutex<[String]>([])
    private let webhookProblems = Mutex<[Problem]>([])
    private var tasks: [Task<Void, Never>] = []
    private var seenWebhookChangeCount: UInt64?
    private var isAnnouncedAsWebhookSender = false

    init(_ host: NodeHost, erasures: Erasures) {
        (self.host, directory) = (host, "\(host.dataPath)/\(StoreChannel.events)")
        storeLink = StoreLink(.events, host) { [weak host, loop = host.loop] entries in
            let collections = Set(entries.lazy.filter { !$0.value.isEmpty }.map(\.collection))
            loop.post { [weak host] _ in host?.eventHost.wakeSenders(of: collections) }
        }
        let noteWriter = EventNoteWriter(host)
        eventLog = EventLog(
            storeLink.store, directory: directory, erasures: erasures, quarantine: host.quarantine,
            commitNote: { await noteWriter.commit($0) })
        collector = EventCollector(
            host, eventLog, files: host.disk.files, erasures: erasures, log: host.log,
            abandonedNotes: { noteWriter.abandoned })
    }

    func start() {
        let host = host
        syncWebhookSenders()
        host.loop.spawnLocal {
            repeat {
                await self.storeLink.tick()
                self.syncWebhookSenders()
                self.updateReadiness()
            } while await host.sleepWhileRunning(StoreHost.tickInterval)
        }
        tasks = [
            Task(executorPreference: TaskPool.shared) { [collector] in await collector.run() },
            Task(executorPreference: TaskPool.shared) { [self, host] in await runUpkeep(host) },
            Task(executorPreference: TaskPool.shared) { [eventLog, collector, mail = host.historyFollower] in
                await mail.follow(eventLog, collector)
            },
        ]
    }

    /// Cancels the background tasks. Call it after the loop has stopped.
    func stop() {
        for task in tasks + webhookSenders.withLock({ $0.values.map(\.task) }) { task.cancel() }
        collector.stop()
        eventLog.index.stop()
    }

    // MARK: Webhooks

    /// Starts and stops webhook senders to match the webhooks in the cluster records.
    func syncWebhookSenders() {
        let changes = host.withNode { $0.recordChangeCount(ofKind: Node.webhookKind) }
        guard changes != seenWebhookChangeCount else { return }
        seenWebhookChangeCount = changes
        let webhooks = host.withNode { $0.records(prefix: Webhook.recordPrefix, at: Clock.now()) }.compactMap {
            Webhook($0)
        }
        eventLog.webhooks = webhooks
        let writer = host.log
        let environment = WebhookSender.Environment(
            node: host.withNode { $0.replica.node }, eligibleNodes: { [self] in webhookSenderNodes.withLock { $0 } },
            onFailure: { writer.log("webhook-failed", .warning, [.init("webhook", $0), .init("reason", $1)]) },
            onDrop: { writer.log("webhook-dropped", .error, [.init("webhook", $0), .init("events", String($1))]) })
        webhookSenders.withLock { [eventLog] senders in
            for (backlog, old) in senders where !webhooks.contains(old.webhook) {
                old.task.cancel()
                senders[backlog] = nil
            }
            for webhook in webhooks where senders[webhook.backlogCollection] == nil {
                let sender = WebhookSender(webhook, eventLog, environment)
                senders[webhook.backlogCollection] = (
                    webhook, sender, Task(executorPreference: TaskPool.shared) { await sender.run() }
                )
            }
        }
    }

    private func wakeSenders(of collections: Set<String>) {
        webhookSenders.withLock { senders in for name in collections { senders[name]?.sender.wake() } }
    }

    private var livePeers: Set<String> { Set(host.livePeers.map(\.node)) }

    /// Enables event collection and webhooks once this node has caught up with its peers' event logs, so as not to redo their work.
    private func updateReadiness() {
        let (status, live) = (eventLog.store.status, livePeers)
        let isCurrent = storeLink.hasFetchedAllPeerLogs && 2 * (live.count + 1) > host.peerNames.count + 1
        collector.setCaughtUp(isCurrent)
        eventLog.flush()
        let canSend = isCurrent && status.writeFailure == nil && status.readFailure == nil
        if canSend != isAnnouncedAsWebhookSender { host.feed(.publishGossip(EventHost.gossipKey, canSend ? [1] : [])) }
        isAnnouncedAsWebhookSender = canSend
        guard !eventLog.webhooks.isEmpty else { return }
        let others = host.withNode { node in
            node.live(at: Clock.now()).filter {
                live.contains($0.node) && node.gossipValue(EventHost.gossipKey, of: $0) == [1]
            }
        }
        let names = canSend ? Set(others.map(\.node) + [host.withNode { $0.replica.node }]).sorted() : []
        webhookSenderNodes.withLock { $0 = names }
    }

    // MARK: Upkeep

    private func runUpkeep(_ host: NodeHost) async {
        while !Task.isCancelled {
            var isBusy = false
            let settings = host.eventSettings.withLock { $0.limits }
            // Use at most a tenth of the disk, because the queue has priority.
            let room = min(settings.maximumSize.bytes, DiskSpace(at: directory).map { $0.total.bytes / 10 } ?? .max)
            do throws(DatabaseError) {
                try await updateWebhookProblems()
                let outcome = try await eventLog.trim(retention: settings.retention, maximumSize: room)
                if outcome == .deletedForSize {
                    let trim = SizeTrim(
                        at: Clock.instant(), settings: settings, isForDisk: room < settings.maximumSize.bytes)
                    lastSizeTrim.withLock { $0 = trim }
                }
                // Rewrite an old file only when nothing more is to be deleted from it.
                let limit = outcome == .done ? await host.roomForRewrite : 0
                isBusy = try await eventLog.releaseFreeSpace(rewritingUpTo: limit) || outcome != .done
                try await eventLog.index.catchUp()
            } catch {
                // The store and the index keep their last failure, which `status` shows.
                host.log.log("events-failed", .warning, [.init("reason", error.description)])
                await sleeper.sleep(seconds: 30)
            }
            if !isBusy { await sleeper.sleep(seconds: 1) }
        }
    }

    private func updateWebhookProblems() async throws(DatabaseError) {
        var found: [Problem] = []
        for webhook in eventLog.webhooks {
            let (state, due) = try await eventLog.state(of: webhook)
            if let problem = Problem(webhook, state, due: due, at: Clock.wall()) { found.append(problem) }
        }
        webhookProblems.withLock { [found] in $0 = found }
    }

    package func reportStatus(in status: inout NodeStatus) {
        status.problems += webhookProblems.withLock { $0 }
        storeLink.reportStatus(
            in: &status, otherFailure: eventLog.index.health.failure,
            effect: "this node may not record events, or report opens and clicks")
        if let trim = lastSizeTrim.withLock({ $0 }), Clock.instant() - trim.at < Problem.sizeLimitWarningDuration,
            trim.settings == host.eventSettings.withLock({ $0.limits })
        {
            status.problems.append(
                .sizeLimitReached(
                    in: "events", limit: trim.isForDisk ? "the events' share of the disk (a tenth)" : nil,
                    lost: "events were deleted before the end of events.retention",
                    effect: "feeds, and webhooks that are behind, lack them"))
        }
        if case (let count, let last?) = eventLog.lostEventSummary, Clock.instant() - last.at < .days(1) {
            status.problems.append(
                Problem(
                    .eventsLost, severity: .warning, summary: "\(count) events could not be stored: \(last.reason)",
                    effect: "webhooks, feeds and reports lack them",
                    automaticAction: "accepts and delivers mail as usual",
                    remedy: [.step("check the disk", run: "df -h")]))
        }
    }
}

extension Webhook {
    package static let recordPrefix = Node.webhookKind + "/"

    /// Nil for a record that this version does not understand.
    init?(_ record: ClusterRecord) {
        guard let webhook = try? JSONDecoder().decode(Webhook.self, from: Data(record.value)) else { return nil }
        self = webhook
    }
}

extension Problem {
    fileprivate init?(_ webhook: Webhook, _ state: WebhookState, due: WallTime?, at now: WallTime) {
        func age(_ milliseconds: Int64?) -> Duration? { milliseconds.map { now - WallTime(milliseconds: $0) } }
        let summary: String
        if let due, let failing = age(state.failingSince), failing > .seconds(5) || now - due > .seconds(5) {
            summary = "the webhook \(webhook.name) is failing: \(state.lastError ?? "")"
        } else if let due, now - due > .minutes(1) {
            summary = "the webhook \(webhook.name) is more than a minute behind"
        } else if age(state.lastDrop) ?? .days(1) < .days(1) {
            summary = "\(state.dropped) events for the webhook \(webhook.name) were dropped"
        } else {
            return nil
        }
        self.init(
            .webhookFailing, severity: .warning, subject: webhook.name, summary: summary,
            effect: "the application gets its events late, or not at all; mail is not affected",
            automaticAction: "retries each event for 3 days",
            remedy: [.run("baton webhook list"), .run("baton webhook test \(webhook.name.shellQuoted)")])
    }
}

/// A deletion of events that had not expired, and the settings that caused it.
private struct SizeTrim {
    let at: Instant
    let settings: Configuration.Events
    let isForDisk: Bool
}

struct EventSettings: Sendable {
    var limits = Configuration.Events()
    /// The upstreams whose reports decide whether mail was delivered.
    var reportingUpstreams: Set<String> = []
    var isTrackingOn = false

    init() {}

    init(_ configuration: Configuration) {
        limits = configuration.events
        reportingUpstreams = Set(configuration.upstreams.filter { $0.feedback != nil }.map(\.name))
        isTrackingOn = configuration.tracking.url != nil
    }
}
