internal import Crashes
package import Configuration
internal import DNS
package import DataDirectory
package import EventLoop
package import FeedbackRecording
package import HistoryRecording
package import Logging
package import Node
internal import Platform
package import Primitives
package import Routing
package import SMTP
package import SMTPServer
package import Submission
internal import Synchronization

/// The interface of a running node for the admin API and `baton serve`. Any thread or task may call it.
// Sendable: loop-confined state is accessed only in work posted to the loop.
package final class RelayHandle: @unchecked Sendable {
    package let loop: Loop
    package let log: LogWriter
    package let health: ProcessHealth
    package let startedAt = Clock.now()
    package let startupConfiguration: Configuration
    package let directory: DataDirectory
    let host: NodeHost
    package let pipeline: Pipeline
    package let sendingKeys: SendingKeys
    let server: SMTPServer
    let deliveries: Deliveries
    package let events: EventRing
    package let feedback: FeedbackRecorder
    package let historyFollower: HistoryFollower
    package let stores: NodeStores
    private let disk: DiskThread
    /// Runs traces one at a time on a separate thread, because they read files that may not be indexed yet.
    let traceThread: WorkThread
    /// A trace is abandoned after this long, because its caller has timed out by then.
    private static let traceTimeout = Duration.seconds(25)
    let traceFiles: TraceFiles
    let certificateWatch = Mutex(CertificateWatch())
    private let unappliedSettings = Mutex(UnappliedSettings())
    /// The current configuration, including reloads. `configuration` is the one from start-up.
    private let reloadedConfiguration: Mutex<Configuration>
    /// The configuration as last read from the file, including changes that need a restart.
    private let lastReadConfiguration: Mutex<Configuration>

    struct Components {
        var pipeline: Pipeline
        var server: SMTPServer
        var deliveries: Deliveries
        var feedback: FeedbackRecorder
        var traceThread: WorkThread
        var traceFiles: TraceFiles
        var configuration: Configuration
        var directory: DataDirectory
    }

    init(host: NodeHost, _ parts: Components) {
        self.host = host
        loop = host.loop
        log = host.log
        health = ProcessHealth(log: host.log)
        events = host.eventRing
        feedback = parts.feedback
        historyFollower = host.historyFollower
        stores = NodeStores(
            main: host.store(.store), audit: host.store(.audit), requests: host.store(.requests),
            suppressions: host.storeHost.suppressions.list)
        disk = host.disk
        pipeline = parts.pipeline
        sendingKeys = host.sendingKeys
        server = parts.server
        deliveries = parts.deliveries
        traceThread = parts.traceThread
        traceFiles = parts.traceFiles
        startupConfiguration = parts.configuration
        reloadedConfiguration = Mutex(parts.configuration)
        lastReadConfiguration = Mutex(parts.configuration)
        directory = parts.directory
        pipeline.senderActivity.reportDeferrals { [weak self] in self?.recordDeferral($0) }
    }

    package var currentConfiguration: Configuration { reloadedConfiguration.withLock { $0 } }

    /// Runs `work` on the loop, and resumes the caller on its own executor.
    package func onLoop<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
        if loop.isCurrent { return work() }
        let activity = Activity.current
        return await withUnsafeContinuation { continuation in
            loop.post { _ in continuation.resume(returning: activity.run(work)) }
        }
    }

    func onLoopAsync<Result: Sendable>(_ work: @escaping @Sendable (NodeHost) async -> Result) async -> Result {
        await loop.perform { [host] in await work(host) }
    }

    /// Logs an event, and adds it to the event ring.
    func log(_ event: StaticString, _ level: LogWriter.Level = .info, _ fields: [LogWriter.Field] = []) {
        log.log(event, level, fields)
        events.add(event, fields)
    }

    private func recordDeferral(_ rejection: Rejection) {
        loop.post { [host, pipeline] _ in
            guard !pipeline.isDraining else { return }
            host.withNode {
                $0.recordDeferredSubmission(
                    user: rejection.user, sender: rejection.sender.flatMap { try? Address(path: $0.utf8) },
                    client: rejection.client, reply: rejection.reason, at: Clock.now())
            }
        }
    }

    // MARK: Queries

    package func status() async -> NodeStatus {
        var status = await onLoopAsync { [self] host -> NodeStatus in
            var status = await host.status()
            // A node with a broken disk has not started its stores.
            if directory.writeTestFailure == nil {
                await status.collect(from: [host.storeHost, host.eventHost, host.expiringStores])
            }
            await status.collect(from: [directory, pipeline, deliveries])
            return status
        }
        // These do not need the loop, and some read files.
        await status.collect(from: certificates())
        await status.collect(from: [
            certificateWatch.withLock { $0 }, SecretFileProblems(upstreams: currentConfiguration.upstreams), health,
            FeedbackProblems(monitor: feedback.monitor, configuration: currentConfiguration),
            unappliedSettings.withLock { $0 },
        ])
        return status
    }

    package func isReady() async -> Bool {
        guard directory.writeTestFailure == nil else { return false }
        return await onLoop { [host, server] in host.readinessRefusal() == nil && server.isAccepting }
    }

    package func isDraining() async -> Bool { await onLoop { [server] in server.isDraining } }

    /// Lists queued messages, oldest first. `matched` also counts those beyond the limit.
    package func list(_ filter: QueueFilter, limit: Int) async -> (messages: [MessageStatus], matched: Int) {
        await onLoopAsync { await $0.list(filter, limit: limit) }
    }

    package func read<Answer: Sendable>(_ ask: @escaping @Sendable (inout Node, Now) -> Answer) async -> Answer {
        await onLoop { [host] in host.withNode { ask(&$0, Clock.now()) } }
    }

    package func messageWithOptOuts(_ id: MessageID) async -> MessageStatus? {
        await onLoopAsync { host in
            let keys = host.withNode { $0.optOutKeys(of: id) }
            // A store that cannot be read stops the mail, and is shown as a stop of its own.
            let found = keys.isEmpty ? nil : try? await host.storeHost.suppressions.list.records(keys).get()
            return host.withNode { $0.message(id, optOuts: SuppressionLookupResult(found ?? []), at: Clock.now()) }
        }
    }

    package func explainRoute(_ subject: RouteMatchInput) async -> RouteExplanation {
        var found = await read { $0.explain(subject, at: $1) }
        let names = found.upstreams.map(\.name)
        let hosts = await onLoopAsync { host -> (first: String?, lines: [String]) in
            for name in names {
                if let hosts = await host.deliveries?.describeMailHosts(of: subject.recipient.domainKey, by: name) {
                    return hosts
                }
            }
            return (nil, [])
        }
        if let first = hosts.first { found = await read { $0.explain(subject, mxHost: first, at: $1) } }
        found.mailHosts = hosts.lines
        return found
    }

    /// The content as recipients get it, with `Received` and without dot-stuffing; nil if the message has left the queue.
    package func readContent(_ id: MessageID, limit: Int = .max) async -> [UInt8]? {
        guard let content = await read({ $0.message(id, at: $1)?.content }) else { return nil }
        return await onLoopAsync { await $0.read(content, limit: limit) }.map { DotStuffing.unstuffed($0) }
    }

    /// Builds a message's trace from the journals and the history; nil if this node has no record of it.
    package func trace(_ id: MessageID) async -> Trace? {
        let (history, end) = (traceFiles, Clock.instant() + RelayHandle.traceTimeout)
        return await traceThread.run { history.trace(id, until: end) }
    }

    /// The addresses whose mail this node's journals and traces show as delivered, failed or cancelled.
    package func finishedAddresses(of ids: Set<MessageID>) async throws -> [MessageID: Set<String>] {
        let (history, end) = (traceFiles, Clock.instant() + RelayHandle.traceTimeout)
        return try await traceThread.run { Result { try history.finishedAddresses(of: ids, until: end) } }.get()
    }

    /// The SMTP transcripts of a message's attempts that are still in memory.
    package func dialogues(of id: MessageID) async -> [SMTPDialogue] {
        let dialogues = await onLoop { [host] in host.deliveries?.dialogues.transcripts(id) ?? [] }
        return dialogues.map { $0.redacted(historyFollower.erasures, at: id.ulid.time) }
    }

    /// The bound addresses, with the actual port where port 0 was configured.
    package func smtpAddresses() async -> [SocketAddress] { await onLoop { [server] in server.boundAddresses } }

    package func smtpConnectionCount() async -> Int { await onLoop { [server] in server.connectionCount } }

    package func smtpRefusalCounts() async -> [SMTPServer.RefusalKey: UInt64] {
        await onLoop { [server] in server.refusalCounts }
    }

    package var diskSyncDurations: Histogram { disk.syncDurations.withLock { $0 } }

    /// Checks a relay host without sending a message, and tells the node the result.
    ///
    /// - Parameter timeLimit: The longest wait for each reply, if that is less than the upstream's own timeouts.
    package func check(
        _ upstream: Upstream, timeLimit: Duration
    ) async -> (result: Result<CheckedSession, ConnectionSetupFailure>, senders: [Address]) {
        await onLoopAsync { [self] host in
            let senders = host.withNode { $0.sendersToCheck(at: upstream.name, Clock.now()) }
            // The upstream sees the tagged sender, if it has one.
            let tagged = feedback.envelopeTags?.taggedSender(
                of: MessageID(ULID(high: 0, low: 0)), recipient: nil, at: upstream.name)
            let paths = senders.map { tagged ?? $0.address }
            let result = await deliveries.check(upstream.name, senders: paths, timeLimit: timeLimit)
            // Without further checks, a failure would be shown for ever.
            if currentConfiguration.delivery.checkInterval != nil {
                host.withNode { $0.record(result, of: upstream, senders: senders, at: Clock.now()) }
            }
            return (result, paths)
        }
    }

    /// Tests name resolution for direct delivery; nil if no upstream delivers directly.
    package func testNameResolution() async -> Result<String, ConnectionSetupFailure>? {
        await onLoopAsync { host in
            switch await host.deliveries?.mxResolver?.testResolver() {
            case nil: nil
            case .success(true): .success("DNS lookups work and are validated with DNSSEC")
            case .success(false): .success("DNS lookups work, but without DNSSEC validation, so DANE is not used")
            case .failure(let error): .failure(ConnectionSetupFailure(stage: .connect, text: error.description))
            }
        }
    }

    package func managedDKIMKeys() async -> [ManagedDKIMKey] {
        await onLoop { [host] in host.credentials?.managedDKIMKeys ?? [] }
    }

    package func keys(for domain: String) async -> [DomainKey] {
        await onLoop { [pipeline] in pipeline.signer.keys.keys(for: domain) }
    }

    // MARK: Commands

    package func command(_ command: Command) async -> CommandAnswer {
        guard directory.writeTestFailure == nil else { return .tryAgain }
        return await onLoopAsync { await $0.command(command) }
    }

    /// Queues a message from another data directory.
    package func submit(_ imported: ImportedMessage) async -> ImportOutcome {
        await onLoopAsync { [pipeline] _ in await pipeline.submit(imported) }
    }

    /// Resets an upstream's reputation at a provider on all nodes. Nil means all upstreams, or all providers.
    package func resetReputation(of upstream: String?, at provider: String?) async {
        if provider == nil { feedback.monitor.forget(upstream) }
        await onLoop { [host] in host.feed(.resetTrust(upstream: upstream, provider: provider)) }
    }

    /// Applies the reloadable settings. If a certificate, secret or address is unusable, it throws and changes nothing.
    ///
    /// - Parameter others: Applies the caller's own prepared changes. It runs once the reload can no longer fail, before logging.
    /// - Parameter isCheck: Only validates the configuration, and changes nothing.
    package func reload(
        _ file: Configuration, isCheck: Bool = false, with others: () async -> Void = {}
    ) async throws -> ReloadOutcome {
        let new = await withApplicableRoutes(file)
        let tls = try InboundTLS(new.smtp)
        let upstreams = try Deliveries.loadTLSSettings(new.upstreams)
        let secrets = try clusterSecrets(new)
        let node = new.nodeConfiguration(in: directory)
        let reports = try feedbackSettings(new)
        let description = new.gossipedChecksums
        try await onLoop { [host, pipeline, server, directory, feedback] in
            Result {
                let names = try host.deliveries?.prepareDNS(new, directory)
                let places = try server.bindNewListeners(new.smtp)
                if isCheck { return server.close(places) }
                // From here on nothing fails.
                feedback.reload(reports)
                if feedback.isFeedbackConfigured { host.startFeedback(feedback, pipeline) }
                host.deliveries?.adopt(names)
                host.deliveries?.reload(new.upstreams, upstreams, hostname: new.smtp.hostname)
                host.deliveries?.startTokenRenewal()
                pipeline.reload(new)
                server.reload(tls: tls, room: new.smtpClientCapacity, new: places)
                if let secrets { host.peers?.replaceSecrets(secrets) }
                host.peers?.reload(seeds: new.cluster.peers, lease: new.cluster.lease)
                host.drainState.timeout = new.delivery.drainTimeout
                host.feed(.reconfigured(node))
                host.credentials?.reload(new)
                host.publishGossip(description)
            }
        }.get()
        let pending = startupConfiguration.changesRequiringRestart(to: file) + new.upstreamAndRouteChanges(to: file)
        if isCheck { return ReloadOutcome(changedKeys: [], keysNeedingRestart: pending) }
        log.reload(new.log)
        historyFollower.reload(new.history)
        host.eventSettings.withLock { $0 = EventSettings(new) }
        await others()
        return recordReload(new, file, pending: pending)
    }

    /// Keeps the current upstreams and routes if the new ones need a restart.
    private func withApplicableRoutes(_ file: Configuration) async -> Configuration {
        let node = file.nodeConfiguration(in: directory)
        let isPossible = await onLoop { [host] in host.withNode { $0.canApplyWithoutRestart(node) } }
        return isPossible ? file : file.withUpstreamsAndRoutes(of: currentConfiguration)
    }

    private func recordReload(_ new: Configuration, _ file: Configuration, pending: [String]) -> ReloadOutcome {
        reloadedConfiguration.withLock { $0 = new }
        let before = lastReadConfiguration.withLock { configuration in
            defer { configuration = file }
            return configuration
        }
        unappliedSettings.withLock { $0.keysAwaitingRestart = pending }
        let outcome = ReloadOutcome(changedKeys: before.changes(to: file), keysNeedingRestart: pending)
        log(
            "reloaded", .info,
            outcome.changedKeys.isEmpty ? [] : [.init("changed", outcome.changedKeys.joined(separator: ", "))])
        if !pending.isEmpty {
            log(
                "restart-needed", .warning,
                [.init("changed", pending.joined(separator: ", ")), .init("effect", "takes effect at the next start")])
        }
        return outcome
    }

    package func logRefusedReload(_ reason: String) { log("reload-refused", .error, [.init("reason", reason)]) }

    package func logUnsavedRevision(_ reason: String) { log("revision-unsaved", .warning, [.init("reason", reason)]) }

    /// Sets or clears the reason why the saved configuration would not start, which `status` reports.
    package func recordSavedFileFault(_ reason: String?) { unappliedSettings.withLock { $0.savedFileFault = reason } }
}

package struct ReloadOutcome: Hashable, Sendable {
    /// The keys changed since the previous reload.
    package var changedKeys: [String]
    /// The configuration keys that have changed since start-up and take effect only after a restart.
    package var keysNeedingRestart: [String]
}

package struct ReloadRefusal: Error, Hashable, Sendable, CustomStringConvertible {
    package var text: String
    package var description: String { text }
    package init(text: String) { self.text = text }
}

/// The changes to the configuration file that are not in effect.
private struct UnappliedSettings: ProblemSource {
    /// Why the saved configuration would not start; nil if no check has found a reason.
    var savedFileFault: String?
    var keysAwaitingRestart: [String] = []

    func reportStatus(in status: inout NodeStatus) {
        if let reason = savedFileFault {
            status.problems.append(
                Problem(
                    .reloadRefused, severity: .warning, summary: "the saved configuration would not start: \(reason)",
                    effect: "its changes are not in effect, and the node would stay down after a restart",
                    automaticAction: "keeps the previous configuration while it runs",
                    remedy: [.step("correct the file, then run", run: "baton reload")]))
        }
        guard !keysAwaitingRestart.isEmpty else { return }
        let names = keysAwaitingRestart.joined(separator: ", ")
        let step: Problem.Step =
            savedFileFault == nil
            ? .step("restart the nodes one after another", run: "systemctl restart baton")
            : .step("do not restart until the saved configuration is corrected", run: "baton config check")
        status.problems.append(
            Problem(
                .restartNeeded, severity: .warning,
                summary: "these changed settings take effect at the next start: \(names)",
                effect: "the node uses their previous values; all other changes were applied",
                automaticAction: "lists them until the restart", remedy: [step]))
    }
}

extension DataDirectory: ProblemSource {
    package func reportStatus(in status: inout NodeStatus) {
        guard let failure = writeTestFailure else { return }
        status.isReady = false
        status.problems.append(
            Problem(
                .diskBroken, severity: .degraded, summary: "the data directory cannot be written: \(failure)",
                effect: "the node neither accepts nor delivers mail; accepted mail is still on the disk",
                automaticAction: "keeps running after its write test at start-up failed, but takes over no journals",
                remedy: ["repair the disk, then restart baton; baton journal export DIR recovers the queued mail"]))
    }
}
