package import Configuration
internal import DNS
package import EventLoop
internal import Glibc
internal import Logging
internal import Node
package import Platform
package import Primitives
internal import Routing
internal import SMTP
internal import SMTPServer
internal import Store
internal import Submission
internal import Synchronization

/// Why a node doesn't start, in one line that says what to do.
package struct StartError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    init(_ description: String) { self.description = description }
}

/// One running node: its loop, its disk thread, its helpers, from recovery to the last line of the log.
package final class NodeRunner: Sendable {
    package struct Options: Sendable {
        /// Where log lines go.
        package var logDescriptor: CInt = STDOUT_FILENO
        /// How much of a journal file is zeroed at once.
        package var zeroedAhead = ByteCount(bytes: JournalFile.chunk)
        package var history = History.Limits()
        /// What peers are told to run.
        package var version = ""
        /// A disk failed a write or sync: nothing of the node's may go on. Does not return in the product.
        package var diskBroke: @Sendable (FileError) -> Void = { error in
            endProcess("baton: \(error); stopping, because the state of the disk is unknown after a failed sync")
        }
        /// Going on would break a promise to the peers. Does not return in the product.
        package var mustEnd: @Sendable (String) -> Void = { reason in endProcess("baton: stopping: \(reason)") }

        package init() {}
    }

    /// What a node that drains may take beyond its time, to commit what is left.
    private static let grace = Duration.seconds(3)

    package let loop: Loop
    package let handle: RelayHandle
    private let pool: LoopPool
    let disk: DiskThread
    private let directory: DataDirectory
    private let log: LogWriter
    private let workers: [WorkThread]
    private let mail: HistoryFollower
    private let isEnding = Atomic<Bool>(false)

    /// Opens the data directory, recovers what it holds, and starts; returns once the SMTP listeners' addresses are taken. They
    /// open when the node can take mail: as soon as its disk and its peers have answered.
    package init(_ configuration: Configuration, options: Options = Options()) throws {
        directory = try DataDirectory(
            path: configuration.node.dataDirectory, cluster: configuration.cluster.name, node: configuration.node.name)
        log = LogWriter(
            level: LogWriter.Level(configuration.log.level), format: configuration.log.format,
            node: configuration.node.name, descriptor: options.logDescriptor)
        loop = try Loop(name: "baton")
        pool = try LoopPool(count: configuration.node.ioThreads)
        let reader = WorkThread("reader")
        let background = WorkThread("background")
        let loginWorker = WorkThread("logins")
        let tracer = WorkThread("traces")
        workers = [reader, background, loginWorker, tracer]
        mail = HistoryFollower(configuration, directory, log)
        let history = History(
            directory: directory, limits: options.history, erasures: mail.erasures, drafts: mail.drafts, log: log,
            keepsSubjects: { [mail] in mail.keepsSubjects })
        var node = Node(configuration: configuration.nodeConfiguration(in: directory), at: Clock.now())
        let found = try NodeRunner.recover(directory, into: &node, log)
        let relay = Deferred<NodeHost>()
        let loop = loop
        disk = DiskThread(
            directory: directory, ledger: found.ledger, made: found.made, files: JournalFiles(),
            chunk: options.zeroedAhead.bytes,
            helpers: DiskThread.Helpers(
                reader: reader, background: background, keepHistory: { history.keep($0, $1) },
                traceFilter: { history.filter(for: $0) }, boundHistory: { history.bound() },
                report: { events in loop.post { _ in relay.value?.feed(events) } }, broken: options.diskBroke))
        for (journal, file, length) in found.journals { disk.adopt(journal, file, length: length) }
        let host = NodeHost(
            node: node, loop: loop,
            in: NodeHost.Surroundings(
                disk: disk, reader: reader, loginWorker: loginWorker, log: log,
                events: EventRing(node: configuration.node.name), storePath: directory.storePath,
                eventsPath: directory.eventsPath,
                drainTimeout: configuration.delivery.drainTimeout, mustEnd: options.mustEnd))
        relay.value = host
        let resolver = try Resolver(on: loop)
        let pipeline = Pipeline(configuration, node: host, loop: loop, log: log, composer: reader)
        let server = SMTPServer(
            pipeline, pool: pool, tls: try ClientTLS(configuration.smtp), room: configuration.roomForClients,
            loginSecret: try loginSecret(configuration, directory), loginWorker: loginWorker)
        let deliveries = try Deliveries(
            host: host, upstreams: configuration.upstreams, hostname: configuration.smtp.hostname,
            resolver: resolver, pool: pool, reader: reader, files: disk.files)
        host.peers = try makePeers(configuration, directory, resolver, host)
        host.mail = mail
        host.eventSettings.withLock { $0 = EventSettings(configuration) }
        host.hourly = HourlyLimits(host, me: directory.replica)
        handle = RelayHandle(
            host: host,
            RelayHandle.Parts(
                pipeline: pipeline, server: server, deliveries: deliveries,
                feedback: FeedbackDesk(
                    try feedbackSettings(configuration), directory: directory, erasures: mail.erasures, log: log),
                tracer: tracer,
                history: history,
                configuration: configuration, directory: directory))
        try loop.start()
        loop.post { [health = handle.health] loop in health.sample(on: loop) }
        if let failure = directory.writeFailure {
            log.log("disk-broken", .error, [.init("reason", failure.description)])
            return
        }
        try start(configuration, found.acquainted, options)
    }

    private static func recover(
        _ directory: DataDirectory, into node: inout Node, _ log: LogWriter
    ) throws -> JournalRecovery.Found {
        guard directory.writeFailure == nil else { return JournalRecovery.Found(ledger: Ledger()) }
        let recovery = JournalRecovery(directory: directory) { text in
            log.log("recovery", .warning, [.init("reason", text)])
        }
        return try recovery.run(into: &node)
    }

    /// Runs on the loop what begins there, and waits for it. A node listens for its peers before it claims anything.
    private func start(_ configuration: Configuration, _ acquainted: [Acquaintance], _ options: Options) throws {
        let outcome = Deferred<StartError>()
        let started = Mailbox<Bool>()
        let handle = handle
        let (disk, gossip) = (disk, configuration.gossip)
        loop.post { _ in
            let host = handle.host
            host.deliveries = handle.deliveries
            host.server = handle.server
            host.credentials = ClusterCredentials(
                host, handle.pipeline, configuration, hasNewDisk: handle.directory.previousIncarnation == 0)
            do throws(ListenError) {
                try host.peers?.start()
            } catch {
                outcome.value = StartError("cluster.listen: \(error)")
                return started.put(true)
            }
            do throws(DNSSettingsError) {
                handle.deliveries.take(try handle.deliveries.prepareNames(configuration, handle.directory))
            } catch {
                outcome.value = StartError("dns: \(error)")
                return started.put(true)
            }
            host.peers?.listenerFailed = { [weak host] in host?.mustEnd($0) }
            host.recall(acquainted)
            if handle.feedback.isNeeded { host.begin(handle.feedback, handle.pipeline) }
            host.hourly?.start()
            host.start()
            host.credentials?.start()
            host.mail?.start(with: host, traces: handle.history)
            handle.deliveries.startTokenRenewal()
            host.lookAround()
            host.describe(gossip.merging(["address": host.peers?.advertised ?? "", "version": options.version]) { $1 })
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

    /// Takes no new mail, lets what is under way end, for at most so long (`delivery.drainTimeout`), and hands the journals
    /// over; then everything is closed and on the disk, the cluster's listener last: while it listens, nobody takes this
    /// process for dead.
    package func stop(within limit: Duration? = nil) async {
        guard beginsToEnd() else { return }
        handle.log("stopping")
        let (handle, pool) = (handle, pool)
        await loop.spawn { loop in
            let host = handle.host
            if let limit { host.draining.timeout = limit }
            handle.server.drain()
            await host.drain(grace: NodeRunner.grace)
            handle.server.closeAll()
            handle.deliveries.breakOffAll()
            await pool.catchUp(with: loop)
            await host.peers?.drain(within: .seconds(1))
            host.stop()
            host.peers?.stop()
        }.value
        log.log("stopped")
        end()
    }

    /// As if the process had been killed, but for what the disk thread was handed before: for tests, and after failures.
    package func kill() {
        guard beginsToEnd() else { return }
        let handle = handle
        let done = Mailbox<Bool>()
        loop.post { _ in
            handle.host.stop()
            handle.server.drain()
            handle.server.closeAll()
            handle.deliveries.breakOffAll()
            handle.host.peers?.stop()
            done.put(true)
        }
        var batch: [Bool] = []
        _ = done.receive(into: &batch)
        end()
    }

    /// True for the first who asks.
    private func beginsToEnd() -> Bool { isEnding.exchange(true, ordering: .relaxed) == false }

    private func end() {
        if directory.writeFailure == nil { disk.stop() }
        loop.post { [pool] in pool.stop(from: $0) }
        loop.stop()
        for worker in workers { worker.stop() }
        handle.deliveries.exchangers?.stop()
        handle.pipeline.stop()
        handle.feedback.stop()
        mail.stop()
        handle.host.eventHost?.stop()
        handle.host.store?.store.stop()
        log.stop()
        directory.unlock()
    }
}

/// A value that is set before anybody on the loop looks for it.
// Sendable: set by the thread that starts the node before the loop's thread begins, or on the loop before the starter goes on.
private final class Deferred<Value>: @unchecked Sendable {
    var value: Value?
}

/// One line, and the end: no destructor runs, nothing more is written.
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
