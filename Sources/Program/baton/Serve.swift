internal import Admin
internal import ClusterStatus
internal import CommandSupport
internal import Commands
internal import Configuration
internal import EventLoop
internal import Events
internal import Glibc
internal import HTTP
internal import Logging
internal import Primitives
internal import Relay
internal import SendingAPI

/// `EX_CONFIG` of sysexits.h: systemd must not keep restarting a node that only the operator can fix.
private let configurationError: Int32 = 78

/// Runs a node until it is stopped, and returns the exit status.
func serve(configurationFile path: String) async throws -> Int32 {
    let reading = Configuration.load(path: path)
    for warning in reading.warnings { Output.error("baton: \(path): warning: \(warning)", level: .warning) }
    guard let configuration = reading.configuration else {
        for error in reading.errors { Output.error("baton: \(path): \(error)") }
        return configurationError
    }
    let runner: NodeRunner
    var options = NodeRunner.Options()
    options.version = BatonVersion.current
    options.recordsCrashes = true
    do {
        runner = try NodeRunner(configuration, options: options)
    } catch let error as TLSConfigurationError {
        throw CommandFailure("\(path): \(error)", code: configurationError)
    } catch let error as DataDirectoryError where error.isConfiguration {
        throw CommandFailure("\(error)", code: configurationError)
    } catch {
        throw CommandFailure("\(error)")
    }
    let admin: AdminServer
    let feedback: FeedbackServer
    let sending: SendingServer
    let tracking: TrackingServer
    do {
        let features = Features(runner.handle)
        let services = features.services
        feedback = try FeedbackServer(configuration, services: services)
        sending = try SendingServer(
            configuration, pipeline: runner.handle.pipeline, keys: runner.handle.keys,
            idempotencyLog: services.idempotencyLog, cluster: features.sending)
        tracking = try TrackingServer(configuration, broadcasts: features.broadcasts, services: services)
        // Last, because it serves `/readyz`: a node that reports ready must have bound all its listeners.
        admin = try await AdminServer(configuration, features: features)
    } catch {
        runner.kill()
        throw error
    }
    if admin.localPath != configuration.adminSocketPath {
        Output.error(
            "baton: \(configuration.node.dataDirectory) is read-only, so no mail is accepted; for details, run: baton status --socket \(admin.localPath.shellQuoted)"
        )
    }
    await runner.handle.watch(admin.clients + [sending.clients, feedback.clients, tracking.clients])
    ServiceManager.link(adminSocket: admin.localPath)
    ServiceManager.watch(runner.loop)
    try await waitForTheEnd(
        path, runner, Servers(admin: admin, feedback: feedback, sending: sending, tracking: tracking))
    // The admin API stays up during the drain, so that load balancers can see it. Process exit closes the socket.
    unlink(admin.localPath)
    return 0
}

/// The node's HTTP servers.
private struct Servers {
    let admin: AdminServer
    let feedback: FeedbackServer
    let sending: SendingServer
    let tracking: TrackingServer
}

/// Reloads on SIGHUP; returns once a TERM or INT has drained the node.
private func waitForTheEnd(_ path: String, _ runner: NodeRunner, _ servers: Servers) async throws {
    let loop = runner.loop
    let handle = runner.handle
    let turns = ReloadTurns { await reload(path, handle, servers) }
    handle.reloading.withLock { $0 = { await turns.reload() } }
    // Report readiness without waiting for a majority, which a cluster's first node lacks until the next one starts.
    ServiceManager.notify("READY=1")
    let (stream, continuation) = AsyncStream<Int32>.makeStream()
    let watcher = loop.spawn { loop in
        guard let signals = try? Signals(on: loop) else { return continuation.finish() }
        while !Task.isCancelled { continuation.yield(await signals.next()) }
    }
    defer { watcher.cancel() }
    for await signal in stream {
        guard signal == SIGHUP else {
            ServiceManager.notify("STOPPING=1")
            await handle.drainToStop()
            await servers.feedback.stop()
            await servers.sending.stop()
            await servers.tracking.stop()
            await runner.stop()
            return
        }
        _ = await turns.reload()
    }
}

/// Serializes reloads, whether they come from SIGHUP or from `baton reload`.
private actor ReloadTurns {
    private let work: @Sendable () async -> Result<ReloadOutcome, ReloadRefusal>
    private var last: Task<Result<ReloadOutcome, ReloadRefusal>, Never>?

    init(_ work: @escaping @Sendable () async -> Result<ReloadOutcome, ReloadRefusal>) { self.work = work }

    func reload() async -> Result<ReloadOutcome, ReloadRefusal> {
        let (before, work) = (last, work)
        let present = Task {
            _ = await before?.value
            return await work()
        }
        last = present
        return await present.value
    }
}

/// Reloads the configuration. If the new one is invalid, the old one stays in effect unchanged.
private func reload(
    _ path: String, _ handle: RelayHandle, _ servers: Servers
) async -> Result<ReloadOutcome, ReloadRefusal> {
    var changes: [PreparedChange] = []
    do {
        let reading = Configuration.load(path: path)
        guard let configuration = reading.configuration else {
            throw ReloadRefusal(text: reading.errors.map(\.description).joined(separator: "; "))
        }
        changes.append(try await servers.admin.prepareReload(configuration))
        changes.append(try servers.feedback.prepareReload(configuration))
        changes.append(try servers.sending.prepareReload(configuration))
        changes.append(try servers.tracking.prepareReload(configuration))
        return .success(
            try await handle.reload(configuration) {
                for change in changes { await change.commit() }
            })
    } catch {
        for change in changes { await change.cancel() }
        let refusal = error as? ReloadRefusal ?? ReloadRefusal(text: "\(error)")
        handle.reloadRefused(refusal.text)
        return .failure(refusal)
    }
}
