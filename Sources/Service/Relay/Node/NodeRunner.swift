internal import Cluster
internal import Crashes
package import Configuration
internal import DNS
internal import DataDirectory
package import EventLoop
internal import FeedbackRecording
internal import Glibc
package import HistoryRecording
internal import Logging
internal import Migration
internal import Node
package import Platform
package import Primitives
internal import Routing
internal import SMTP
internal import SMTPServer
internal import Store
internal import Submission
internal import Synchronization

/// The reason why a node cannot start, as one line that tells the operator what to do.
package struct StartError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    init(_ description: String) { self.description = description }
}

/// Owns a running node's event loop, disk thread and worker threads, from recovery to shutdown.
package final class NodeRunner: Sendable {
    package struct Options: Sendable {
        package var logDescriptor: CInt = STDOUT_FILENO
        /// How many bytes of a journal file are zero-filled at a time.
        package var zeroFillChunkSize = ByteCount(bytes: JournalFile.zeroFillChunkSize)
        package var traceLimits = TraceFiles.Limits()
        /// The software version announced to peers.
        package var version = ""
        /// Whether to install a handler for fatal signals. Only one node per process can do so.
        package var recordsCrashes = false
        /// Called about once a second while the start makes progress, with a description for the operator.
        package var onStartProgress: @Sendable (String) -> Void = { _ in }
        /// Called when a write or sync fails, after which the node must not continue. It returns only in tests.
        package var onDiskFailure: @Sendable (FileError) -> Void = { error in
            endProcess("baton: \(error); stopping, because the state of the disk is unknown after a failed sync")
        }
        /// Ends the process when continuing would violate a protocol guarantee given to peers. Returns only in tests.
        package var terminateProcess: @Sendable (String) -> Void = { reason in endProcess("baton: stopping: \(reason)")
        }

        package init() {}
    }

    package let loop: Loop
    package let handle: RelayHandle
    private let pool: LoopPool
    let disk: DiskThread
    private let directory: DataDirectory
    private let log: LogWriter
    private let workers: [WorkThread]
    private let historyFollower: HistoryFollower
    private let isShuttingDown = Atomic<Bool>(false)

    /// Recovers the data directory and starts the node. Returns once the SMTP addresses are bound. The listeners open later, when
    /// the disk and the peers have responded.
    package init(_ configuration: Configuration, options: Options = Options()) throws {
        log = LogWriter(
            level: LogWriter.Level(configuration.log.level), format: configuration.log.format,
            node: configuration.node.name, descriptor: options.logDescriptor)
        let progress = StartProgress(log: log, observer: options.onStartProgress)
        var report = Migration.Report()
        directory = try DataDirectory(
            path: configuration.node.dataDirectory, cluster: configuration.cluster.name, node: configuration.node.name
        ) {
            report = try Migration($0, configuration, progress: progress).runAtStart()
        } didAdopt: { [log] in
            log.log("directory-adopted", .info, [.init("kept", $0)])
        }
        report.write(to: log)
        let crashFile =
            options.recordsCrashes ? NodeRunner.installCrashHandler(in: directory, version: options.version, log) : nil
        let quarantine = QuarantinedItems()
        loop = try Loop(name: "baton")
        pool = try LoopPool(count: configuration.node.ioThreads)
        let reader = WorkThread("reader")
        let background = WorkThread("background")
        let loginWorker = WorkThread("logins")
        let tracer = WorkThread("traces")
        workers = [reader, background, loginWorker, tracer]
        let nodeConfiguration = configuration.nodeConfiguration(in: directory)
        historyFollower = HistoryFollower(configuration, nodeConfiguration, directory, quarantine, log)
        let journalFiles = JournalFiles()
        let history = TraceFiles(
            directory: directory, limits: options.traceLimits, erasures: historyFollower.erasures,
            drafts: historyFollower.traceDrafts,
            index: TraceIndex(directory: directory, openJournals: journalFiles, log: log),
            quarantine: quarantine, log: log,
            keepsSubjects: { [historyFollower] in historyFollower.keepsSubjects },
            oldestUnreadTime: { [historyFollower] in historyFollower.oldestUnreadTime })
        var node = Node(configuration: nodeConfiguration, at: Clock.now())
        let found = try NodeRunner.recover(directory, into: &node, progress, log)
        quarantine.replace(with: node.recover(crashes: crashFile?.crashes ?? [], at: Clock.now()))
        let relay = LateBound<NodeHost>()
        let loop = loop
        disk = DiskThread(
            directory: directory, ledger: found.ledger, made: found.createdJournals, files: journalFiles,
            zeroFillChunkSize: options.zeroFillChunkSize.bytes,
            helpers: DiskThread.Helpers(
                readerThread: reader, backgroundThread: background, saveTraces: { history.save($0, $1) },
                onRetirement: { [signal = historyFollower.retirements] in signal.notify() },
                traceFilter: { history.filter(for: $0) }, trimTraces: { history.enforceLimits() },
                report: { events in loop.post { _ in relay.value?.feed(events) } }, onDiskFailure: options.onDiskFailure
            ))
        for (journal, file, length) in found.journals { disk.adopt(journal, file, length: length) }
        let host = NodeHost(
            node: node, loop: loop,
            in: NodeHost.Dependencies(
                disk: disk, readerThread: reader, loginWorker: loginWorker, log: log,
                eventRing: EventRing(node: configuration.node.name), quarantine: quarantine,
                historyFollower: historyFollower, dataPath: directory.path,
                drainTimeout: configuration.delivery.drainTimeout, terminateProcess: options.terminateProcess))
        relay.value = host
        let resolver = try Resolver(on: loop)
        let pipeline = Pipeline(configuration, node: host, loop: loop, log: log, composerThread: reader)
        let server = SMTPServer(
            pipeline, pool: pool, tls: try InboundTLS(configuration.smtp), room: configuration.smtpClientCapacity,
            loginSecret: try loginSecret(configuration, directory), loginWorker: loginWorker)
        let deliveries = try Deliveries(
            host: host, upstreams: configuration.upstreams, hostname: configuration.smtp.hostname,
            resolver: resolver, pool: pool, readerThread: reader, files: disk.files)
        host.peers = try makePeers(configuration, directory, resolver, host, release: Release(options.version))
        host.eventSettings.withLock { $0 = EventSettings(configuration) }
        host.hourlyLimits = HourlyLimits(host, me: directory.replica)
        handle = RelayHandle(
            host: host,
            RelayHandle.Components(
                pipeline: pipeline, server: server, deliveries: deliveries,
                feedback: FeedbackRecorder(
                    try feedbackSettings(configuration), directory: directory, historyFollower: historyFollower,
                    traceIndex: history.index, quarantine: quarantine, log: log),
                traceThread: tracer,
                traceFiles: history,
                configuration: configuration, directory: directory))
        try loop.start()
        loop.post { [health = handle.health] loop in health.sample(on: loop) }
        if let failure = directory.writeTestFailure {
            log.log("disk-broken", .error, [.init("reason", failure.description)])
            return
        }
        try start(configuration, found.knownPeers, options)
        if let crashFile { loop.post { _ in host.clearOnceReplicated(crashFile) } }
    }

    private static func recover(
        _ directory: DataDirectory, into node: inout Node, _ progress: StartProgress, _ log: LogWriter
    ) throws -> JournalRecovery.RecoveredState {
        guard directory.writeTestFailure == nil else { return JournalRecovery.RecoveredState(ledger: JournalLedger()) }
        let recovery = JournalRecovery(directory: directory, progress: progress) { text in
            log.log("recovery", .warning, [.init("reason", text)])
        }
        return try recovery.run(into: &node)
    }

    /// Runs the start-up steps on the loop, and waits for them. The node listens for peers before it claims any journal.
    private func start(_ configuration: Configuration, _ acquainted: [KnownPeer], _ options: Options) throws {
        let outcome = LateBound<StartError>()
        let started = Mailbox<Bool>()
        let handle = handle
        let (disk, gossip) = (disk, configuration.gossipedChecksums)
        loop.post { _ in
            let host = handle.host
            host.deliveries = handle.deliveries
            host.smtpServer = handle.server
            host.credentials = ClusterCredentials(
                host, handle.pipeline, configuration)
            do throws(ListenError) {
                try host.peers?.start()
            } catch {
                outcome.value = StartError("cluster.listen: \(error)")
                return started.put(true)
            }
            do throws(DNSSettingsError) {
                handle.deliveries.adopt(try handle.deliveries.prepareDNS(configuration, handle.directory))
            } catch {
                outcome.value = StartError("dns: \(error)")
                return started.put(true)
            }
            host.peers?.onListenerFailure = { [weak host] in host?.terminateProcess($0) }
            host.restorePeers(acquainted)
            if handle.feedback.isFeedbackConfigured { host.startFeedback(handle.feedback, handle.pipeline) }
            host.hourlyLimits?.start()
            host.start()
            host.historyFollower.start(with: HistoryHost(host), traces: handle.traceFiles)
            handle.traceFiles.index.start()
            handle.deliveries.startTokenRenewal()
            host.dialGossipedPeers()
            host.publishGossip(
                gossip.merging(["address": host.peers?.advertisedAddress ?? "", "version": options.version]) { $1 })
            do throws(ListenError) {
                for listener in configuration.smtp.listeners {
                    guard let address = SocketAddress(listener.address.description) else { continue }
                    try handle.server.bind(to: address, listener)
                }
            } catch {
                outcome.value = StartError("smtp.listeners: \(error)")
            }
            disk.start()
            started.put(true)
        }
        var batch: [Bool] = []
        _ = started.receive(into: &batch)
        if let error = outcome.value {
            kill()
            throw error
        }
        handle.log("started", .info, [.init("cluster", configuration.cluster.name)])
    }

    /// Drains the node within `limit` (by default `delivery.drainTimeout`), then closes everything. The cluster's listener
    /// is closed last, because peers conclude from a refused connection that the process is dead.
    package func stop(within limit: Duration? = nil) async {
        guard beginShutdown() else { return }
        let (handle, pool) = (handle, pool)
        await loop.spawn { loop in
            let host = handle.host
            if let limit { host.drainState.timeout = limit }
            await host.drainToStop()
            handle.server.closeAll()
            handle.deliveries.abortAll()
            await pool.synchronize(with: loop)
            await host.peers?.flushOutput(within: .seconds(1))
            host.stop()
            host.peers?.stop()
        }.value
        log.log("stopped")
        finishShutdown()
    }

    /// Stops without draining, as if killed, except that queued disk jobs complete. Used by tests and after a failed start.
    package func kill() {
        guard beginShutdown() else { return }
        let handle = handle
        let done = Mailbox<Bool>()
        loop.post { _ in
            handle.host.stop()
            handle.server.drain()
            handle.server.closeAll()
            handle.deliveries.abortAll()
            handle.host.peers?.stop()
            done.put(true)
        }
        var batch: [Bool] = []
        _ = done.receive(into: &batch)
        finishShutdown()
    }

    private func beginShutdown() -> Bool { isShuttingDown.exchange(true, ordering: .relaxed) == false }

    private func finishShutdown() {
        if directory.writeTestFailure == nil { disk.stop() }
        loop.post { [pool] in pool.stop(from: $0) }
        loop.stop()
        for worker in workers { worker.stop() }
        handle.deliveries.mxResolver?.stop()
        handle.pipeline.stop()
        handle.feedback.stop()
        handle.traceFiles.index.stop()
        historyFollower.stop()
        handle.host.eventHost.stop()
        for channel in StoreChannel.allCases { handle.host.store(channel).stop() }
        log.stop()
        directory.unlock()
    }
}

/// Holds a value that is set after the closures that read it were created.
// Sendable: set before the loop's thread starts, or on the loop while the starting thread waits.
private final class LateBound<Value>: @unchecked Sendable {
    var value: Value?
}

/// Prints one line to standard error and exits at once, without running destructors or flushing anything.
func endProcess(_ line: String) -> Never {
    let bytes = Array((line.terminalEscaped + "\n").utf8)
    // A log reader that has stopped reading must not keep the process alive.
    var output = pollfd(fd: STDERR_FILENO, events: Int16(POLLOUT), revents: 0)
    if poll(&output, 1, 1000) != 0 { _ = bytes.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) } }
    _exit(1)
}

func feedbackSettings(_ configuration: Configuration) throws(StartError) -> FeedbackSettings {
    do throws(SecretFile.Refusal) {
        return try FeedbackSettings(configuration)
    } catch {
        throw StartError("feedback.secretFile: \(error.text)")
    }
}
