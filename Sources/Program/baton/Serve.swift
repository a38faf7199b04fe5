internal import Admin
internal import ClusterStatus
internal import CommandSupport
internal import Commands
internal import Configuration
internal import DataDirectory
internal import EventAPI
internal import EventLoop
internal import FeedbackAPI
internal import Glibc
internal import HTTP
internal import Logging
internal import Primitives
internal import Relay
internal import SendingAPI

/// `EX_CONFIG` of sysexits.h: systemd must not keep restarting a node that only the operator can fix.
private let configurationErrorExitStatus: Int32 = 78

/// Runs a node until it is stopped, and returns the exit status.
func serve(configurationFile path: String) async throws -> Int32 {
    let reading = Configuration.load(path: path)
    for warning in reading.warnings { Output.error("baton: \(path): warning: \(warning)", level: .warning) }
    guard let configuration = reading.configuration else {
        for error in reading.errors { Output.writeError("baton: \(path): \(error)") }
        return configurationErrorExitStatus
    }
    // SQLite needs a temporary directory even if / is read-only. `setenv` is safe: no other thread reads the environment yet.
    setenv("SQLITE_TMPDIR", configuration.node.dataDirectory, 0)
    let runner: NodeRunner
    var options = NodeRunner.Options()
    options.version = BatonVersion.current
    options.recordsCrashes = true
    options.onStartProgress = SystemdIntegration.extendStart
    do {
        runner = try NodeRunner(configuration, options: options)
    } catch let error as TLSConfigurationError {
        throw CommandFailure("\(path): \(error)", exitStatus: configurationErrorExitStatus)
    } catch let error as DataDirectoryError where error.isConfigurationError {
        throw CommandFailure("\(error)", exitStatus: configurationErrorExitStatus)
    } catch {
        throw CommandFailure("\(error)")
    }
    let admin: AdminServer
    let feedback: FeedbackServer
    let sending: SendingServer
    let tracking: TrackingServer
    let files = ConfigurationFiles(path: path, runner.handle)
    var features = NodeSubsystems(runner.handle)
    features.configuration = files
    let services = features.services
    do {
        feedback = try FeedbackServer(configuration, services: services)
        sending = try SendingServer(
            configuration, pipeline: runner.handle.pipeline, keys: runner.handle.sendingKeys,
            idempotencyLog: services.idempotencyLog, cluster: features.sending)
        tracking = try TrackingServer(configuration, broadcasts: features.broadcasts, services: services)
        await JoinSettings.serveToJoiningHosts(path, services)
        // Start the admin server last: it serves `/readyz`, and a ready node must have bound all its listeners.
        admin = try await AdminServer(configuration, features: features)
    } catch {
        runner.kill()
        throw error
    }
    if admin.unixSocketPath != configuration.adminSocketPath {
        Output.writeError(
            "baton: \(configuration.node.dataDirectory) is read-only, so no mail is accepted; for details, run: baton status --socket \(admin.unixSocketPath.shellQuoted)"
        )
    }
    await runner.handle.includeInDrain(
        admin.clientsOfListeners + [sending.clients, feedback.clients, tracking.clients])
    runner.handle.watchCertificates(with: [admin.tcpServer, sending.server, feedback.server, tracking.server])
    SystemdIntegration.link(adminSocket: admin.unixSocketPath)
    SystemdIntegration.startWatchdogHeartbeats(runner.loop)
    let monitor = Task { await files.monitor(services) }
    defer { monitor.cancel() }
    try await runUntilShutdown(
        files, runner, Servers(admin: admin, feedback: feedback, sending: sending, tracking: tracking))
    // The admin API stays up during the drain, so that load balancers can see it. Process exit closes the socket.
    unlink(admin.unixSocketPath)
    return 0
}

private struct Servers {
    let admin: AdminServer
    let feedback: FeedbackServer
    let sending: SendingServer
    let tracking: TrackingServer
}

/// Reloads on SIGHUP; returns once a TERM or INT has drained the node.
private func runUntilShutdown(_ files: ConfigurationFiles, _ runner: NodeRunner, _ servers: Servers) async throws {
    let loop = runner.loop
    let handle = runner.handle
    await files.start { try await activate($0, isCheck: $1, handle, servers) }
    // Report readiness without waiting for a majority, because a cluster's first node has none until a second node starts.
    SystemdIntegration.finishStart()
    let (stream, continuation) = AsyncStream<Int32>.makeStream()
    let watcher = loop.spawn { loop in
        guard let signals = try? Signals(on: loop) else { return continuation.finish() }
        while !Task.isCancelled { continuation.yield(await signals.next()) }
    }
    defer { watcher.cancel() }
    for await signal in stream {
        guard signal == SIGHUP else {
            SystemdIntegration.notify("STOPPING=1")
            await handle.drainToStop()
            await servers.feedback.stop()
            await servers.sending.stop()
            await servers.tracking.stop()
            await runner.stop()
            return
        }
        _ = await files.reload()
    }
}

/// Applies a configuration. Nothing changes if `isCheck` is set or an error is thrown.
private func activate(
    _ configuration: Configuration, isCheck: Bool, _ handle: RelayHandle, _ servers: Servers
) async throws -> ReloadOutcome {
    var changes: [PreparedChange] = []
    do {
        changes.append(try await servers.admin.prepareReload(configuration))
        changes.append(try servers.feedback.prepareReload(configuration))
        changes.append(try servers.sending.prepareReload(configuration))
        changes.append(try servers.tracking.prepareReload(configuration))
        let outcome = try await handle.reload(configuration, isCheck: isCheck) {
            for change in changes { await change.commit() }
        }
        for change in changes where isCheck { await change.cancel() }
        return outcome
    } catch {
        for change in changes { await change.cancel() }
        throw error
    }
}
