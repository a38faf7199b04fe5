internal import Glibc
internal import Platform
package import Primitives
package import SQLiteDatabase
internal import Synchronization

/// Named collections of keys and values, on the disk of every node (`store.md`).
///
/// All work runs on one thread, in the order of the calls. The callbacks run there too, and must not block.
// Sendable: the mutable state is confined to `thread`, except for the properties that have a lock.
package final class Store: @unchecked Sendable {
    package struct Environment: Sendable {
        package var now: @Sendable () -> Now
        /// Sends a message to a node's `receive`. It may be lost.
        package var send: @Sendable ([UInt8], String) -> Void
        /// Called with the entries that changed, before the change is acknowledged to anyone.
        package var onChange: @Sendable ([StoreEntry]) -> Void
        /// Called with a failure to log. Consecutive identical failures are reported once.
        package var onFailure: @Sendable (String) -> Void
        /// Called when a damaged file has been replaced by an empty one.
        package var onDataLoss: @Sendable () -> Void = {}
        /// Called once a majority has a write. Returns whether every node that accepts requests had it within this time.
        package var confirm: @Sendable (Duration) async -> Bool = { _ in true }

        package init(
            now: @escaping @Sendable () -> Now, send: @escaping @Sendable ([UInt8], String) -> Void,
            onChange: @escaping @Sendable ([StoreEntry]) -> Void, onFailure: @escaping @Sendable (String) -> Void
        ) {
            self.now = now
            self.send = send
            self.onChange = onChange
            self.onFailure = onFailure
        }
    }

    package struct Status: Sendable {
        /// The number of visible entries in each collection. It reflects expiries within a minute.
        package var entryCounts: [String: Int] = [:]
        /// The peers whose changes this node has applied completely.
        package var caughtUpPeers: Set<String> = []
        /// An upper bound on the changes still to fetch from the peer that is furthest ahead.
        package var changesToFetch = 0
        /// An upper bound on the changes still to fetch, for each peer that has been ahead for `backlogReportDelay`.
        package var backlogByPeer: [String: Int] = [:]
        /// The last read and write errors. Each is cleared when the next operation of its kind succeeds.
        package var readFailure: DatabaseError?
        package var writeFailure: DatabaseError?
        /// The paths of damaged files that were renamed. They are listed until the operator deletes them.
        package var damagedFiles: [String] = []
    }

    private struct MajorityWaiter {
        enum Goal { case storedByMajority(position: Int64), passed(barrier: Int64, peer: String?) }

        let goal: Goal
        let deadline: Instant
        let resume: @Sendable (Bool) -> Void
    }

    private static let fileName = "store.db"
    private static let backlogReportDelay = Duration.seconds(10)

    /// Nil for a store whose loss stops no mail.
    package let completeness: CompletenessMark?
    private let directory: String
    private let usesSecureDelete: Bool
    private let pageSize: Int
    private let environment: Environment
    private let thread = WorkThread("store")
    private let snapshotThread = WorkThread("store-snapshot")
    private let publishedStatus = Mutex(Status())
    /// Nil until the first use, and while the file cannot be opened.
    private var replica: StoreReplica?
    private var peers: Set<String>
    private var waiters: [MajorityWaiter] = []
    private var salvageReader: DamagedStoreReader?
    private var nextMaintenance = Instant(nanoseconds: .min)
    private var headAtLastTick = ChangeLogCursor()
    private var lastReportedFailure = ""
    private let oldestChangeTime = Mutex<WallTime?>(nil)
    /// Only for the collections that `revision(of:)` was called with.
    private let revisions = Mutex<[String: Int]>([:])

    /// - Parameter peers: The names of the other known nodes, alive or not.
    /// - Parameter usesSecureDelete: Whether replaced and discarded values are overwritten in the file.
    /// - Parameter pageSize: The size in bytes of the pages of a new file.
    package init(
        directory: String, peers: Set<String>, usesSecureDelete: Bool = false, pageSize: Int = 4096,
        completeness: CompletenessMark? = nil, _ environment: Environment
    ) {
        self.completeness = completeness
        self.pageSize = pageSize
        self.usesSecureDelete = usesSecureDelete
        self.directory = directory
        self.peers = peers
        self.environment = environment
    }

    /// The last published status. Reading it never waits for the store's thread.
    package var status: Status { publishedStatus.withLock { $0 } }

    /// Returns the earliest timestamp among the entries that were stored since the last call; nil if none were.
    package func takeOldestChangeTime() -> WallTime? { oldestChangeTime.withLock { $0.take() } }

    /// A number that grows when one of the collections changes, before the change is acknowledged to anyone. To cache entries, get
    /// it before reading them. Expiry does not count as a change.
    package func revision(of collections: [String]) -> Int {
        revisions.withLock { revisions in
            for name in collections where revisions[name] == nil { revisions[name] = 0 }
            return collections.reduce(0) { $0 + revisions[$1, default: 0] }
        }
    }

    package func stop() {
        thread.enqueue { [self] in
            abandonWaiters()
            (replica, salvageReader) = (nil, nil)
        }
        thread.stop()
        snapshotThread.stopWithoutWaiting()
    }

    // MARK: Reading and writing

    package func read<Value: Sendable>(
        _ body: @escaping @Sendable (StoreFile) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await thread.run { [self] in
            withReplica(publishing: replica == nil) { replica throws(DatabaseError) in try body(replica.file) }
        }
    }

    /// Reads one consistent state of the store. Snapshots run one after another, on a second thread.
    package func snapshot<Value: Sendable>(
        _ body: @escaping @Sendable (StoreSnapshot) throws(DatabaseError) -> Value
    ) async throws(DatabaseError) -> Value {
        let path = try await read { file throws(DatabaseError) in file.path }.get()
        return try await snapshotThread.run {
            Result { () throws(DatabaseError) in
                let database = try Database(path, .read)
                return try database.transaction(writing: false) { () throws(DatabaseError) in
                    try body(StoreSnapshot(database: database))
                }
            }
        }.get()
    }

    /// Empties the write-ahead log, which still holds replaced values. Waits for running snapshots first, as they block truncation.
    package func truncateWriteAheadLog() async throws(DatabaseError) {
        try await snapshotThread.run { [self] () -> Result<Void, DatabaseError> in
            let results = Mailbox<Result<Void, DatabaseError>>()
            thread.enqueue { [self] in
                results.put(
                    withReplica { replica throws(DatabaseError) in
                        try replica.file.database.run("PRAGMA wal_checkpoint(TRUNCATE)")
                    })
            }
            var received: [Result<Void, DatabaseError>] = []
            _ = results.receive(into: &received, within: 60)
            return received.first ?? .failure(.invalid("\(directory) does not respond"))
        }.get()
    }

    /// Rewrites the file, because the unused space of its pages can keep stale copies of replaced values.
    package func vacuum() async throws(DatabaseError) {
        try await read { file throws(DatabaseError) in try file.database.execute("VACUUM;") }.get()
    }

    /// See `Database.releaseFreeSpace`.
    package func releaseFreeSpace(rewritingUpTo limit: UInt64) async throws(DatabaseError) -> Bool {
        try await read { file throws(DatabaseError) in try file.database.releaseFreeSpace(rewritingUpTo: limit) }.get()
    }

    /// Runs `decide` and atomically writes the entries that it returns; no other change can intervene. An empty value removes a
    /// key. `done` is called once the entries are on this node's disk.
    package func update<Value: Sendable>(
        _ decide: @escaping @Sendable (StoreFile) throws(DatabaseError) -> ([StoreEntry], Value),
        done: @escaping @Sendable (Result<Value, DatabaseError>) -> Void
    ) {
        thread.enqueue { [self] in
            done(
                withReplica(writing: true) { replica throws(DatabaseError) in
                    let (entries, value) = try decide(replica.file)
                    try replica.commit(entries, .write, at: environment.now())
                    return value
                })
        }
    }

    /// Writes the entries atomically, and returns whether they were confirmed in time: a majority has stored them, and
    /// `Environment.confirm` agrees. Replication continues after a timeout.
    package func write(_ entries: [StoreEntry], within timeout: Duration) async -> Result<Bool, DatabaseError> {
        let deadline = environment.now().instant + timeout
        let result = await wait(within: timeout, writing: true) { replica, now throws(DatabaseError) in
            .storedByMajority(position: try replica.commit(entries, .write, at: now))
        }
        guard case .success(true) = result, timeout > .zero else { return result }
        return .success(await environment.confirm(deadline - environment.now().instant))
    }

    /// Returns whether all earlier changes of this node were confirmed in time.
    package func waitForMajority(within timeout: Duration) async -> Bool {
        let deadline = environment.now().instant + timeout
        guard await waitUntilDurable(within: timeout) else { return false }
        return await timeout > .zero ? environment.confirm(deadline - environment.now().instant) : true
    }

    /// Like `waitForMajority`, but does not wait for the other nodes to use the changes.
    package func waitUntilDurable(within timeout: Duration) async -> Bool {
        let result = await wait(within: timeout, writing: false) { replica, now throws(DatabaseError) in
            .storedByMajority(position: try replica.announceLogHead(at: now))
        }
        // The failure is logged, and published in `status`.
        return (try? result.get()) == true
    }

    /// Fetches every write that any node has acknowledged so far. Returns false if no majority responded in time.
    ///
    /// - Parameter peer: Fetches everything that this peer has instead.
    package func catchUp(with peer: String? = nil, within timeout: Duration) async -> Result<Bool, DatabaseError> {
        await wait(within: timeout, writing: false) { replica, now throws(DatabaseError) in
            .passed(barrier: try replica.beginReadBarrier(with: peer, at: now), peer: peer)
        }
    }

    private func wait(
        within timeout: Duration, writing: Bool,
        for begin: @escaping @Sendable (inout StoreReplica, Now) throws(DatabaseError) -> MajorityWaiter.Goal
    ) async -> Result<Bool, DatabaseError> {
        await withCheckedContinuation { continuation in
            thread.enqueue { [self] in
                let result = withReplica(writing: writing) { replica throws(DatabaseError) in
                    try begin(&replica, environment.now())
                }
                switch result {
                case .failure(let error): continuation.resume(returning: .failure(error))
                case .success(let goal):
                    waiters.append(
                        MajorityWaiter(goal: goal, deadline: environment.now().instant + timeout) {
                            continuation.resume(returning: .success($0))
                        })
                    resumeWaiters()
                }
            }
        }
    }

    /// Adds entries that were written elsewhere. They keep their timestamps and replace only older ones, so merging is idempotent.
    package func merge(
        _ entries: @escaping @Sendable () -> [StoreEntry], done: @escaping @Sendable (DatabaseError?) -> Void
    ) {
        thread.enqueue { [self] in
            let entries = entries()
            guard !entries.isEmpty else { return done(nil) }
            let result = withReplica(writing: true) { replica throws(DatabaseError) in
                try replica.commit(entries, .merge, at: environment.now())
            }
            if case .failure(let error) = result { done(error) } else { done(nil) }
        }
    }

    package func merge(_ entries: [StoreEntry]) async throws(DatabaseError) {
        let failure = await withCheckedContinuation { continuation in
            merge({ entries }, done: { continuation.resume(returning: $0) })
        }
        if let failure { throw failure }
    }

    // MARK: Replication

    package func receive(_ bytes: [UInt8], from peer: String) {
        thread.enqueue { [self] in
            do throws(MalformedBytes) {
                let message = try StoreMessage(bytes)
                // An empty page or the response to a barrier writes nothing, so it must not clear a write failure.
                let session = replica?.replication.session
                let isWrite =
                    if case .page(let page) = message { page.requesterSession == session && !page.entries.isEmpty } else
                    {
                        false
                    }
                withReplica(writing: isWrite) { replica throws(DatabaseError) in
                    try replica.receive(message, from: peer, at: environment.now())
                }
            } catch {
                reportFailure("invalid store message from \(peer): \(error.reason)")
            }
        }
    }

    /// Drives replication and housekeeping. Call it about twice a second.
    package func tick(peers names: Set<String>) async {
        await thread.run { [self] in
            peers = names
            let now = environment.now()
            // A busy store saves its cursors with its next change.
            let head = replica?.file.logState.head ?? ChangeLogCursor()
            defer { headAtLastTick = head }
            if replica?.file.hasUnsavedCursors == true, head == headAtLastTick {
                withReplica(writing: true) { replica throws(DatabaseError) in try replica.file.saveCursors() }
            }
            withReplica { replica throws(DatabaseError) in
                try replica.tick(peers: names, at: now)
                // Start a new barrier in case messages were lost. It also satisfies the waiters of earlier barriers.
                if waiters.contains(where: { if case .passed = $0.goal { true } else { false } }) {
                    try replica.beginReadBarrier(at: now)
                }
                if now.instant >= nextMaintenance || !status.damagedFiles.isEmpty {
                    try runMaintenance(replica, at: now)
                }
            }
        }
    }

    private func resumeWaiters() {
        let now = environment.now().instant
        waiters.removeAll { waiter in
            let isReached =
                switch waiter.goal {
                case .storedByMajority(let position): replica?.replication.isHeldByMajority(position) == true
                case .passed(let barrier, let peer?): replica?.replication.hasPassedBarrier(barrier, with: peer) == true
                case .passed(let barrier, nil): replica?.replication.hasPassedBarrier(barrier) == true
                }
            guard isReached || now >= waiter.deadline else { return false }
            waiter.resume(isReached)
            return true
        }
    }

    private func abandonWaiters() {
        for waiter in waiters { waiter.resume(false) }
        waiters = []
    }

    // MARK: The file

    /// Runs one operation, opening the file if necessary. It then publishes the resulting changes and messages, and handles
    /// failure.
    ///
    /// - Parameter publishing: False for a plain read of an open file, which leaves nothing to publish.
    @discardableResult
    private func withReplica<Value>(
        writing: Bool = false, publishing: Bool = true, _ work: (inout StoreReplica) throws(DatabaseError) -> Value
    ) -> Result<Value, DatabaseError> {
        let result = Result { () throws(DatabaseError) -> Value in
            var current = if let opened = replica.take() { opened } else { try open() }
            defer {
                if publishing { publish(&current) }
                replica = current
            }
            return try work(&current)
        }
        var failure: DatabaseError?
        if case .failure(let error) = result {
            failure = error
            reportFailure(error.description)
            if error.isDamaged { setDamagedFileAside() }
        }
        publishedStatus.withLock { if writing { $0.writeFailure = failure } else { $0.readFailure = failure } }
        resumeWaiters()
        return result
    }

    private func open() throws(DatabaseError) -> StoreReplica {
        try mappingFileErrors { () throws(FileError) in try makeDirectory(directory) }
        let session = Int64(truncatingIfNeeded: randomBits()) | 1
        var isNew = false
        let file = try StoreFile(directory + "/" + Store.fileName, overwrites: usesSecureDelete, pageSize: pageSize) {
            () throws(DatabaseError) in
            isNew = true
            try mappingFileErrors { () throws(FileError) in try completeness?.recordMissingFile() }
        }
        do { try completeness?.recordOpenFile(isNew: isNew) } catch { reportFailure(error.description) }
        var replica = StoreReplica(file, session: session)
        let now = environment.now()
        try replica.tick(peers: peers, at: now)
        try runMaintenance(replica, at: now)
        return replica
    }

    private func publish(_ replica: inout StoreReplica) {
        let now = environment.now()
        if !replica.changedEntries.isEmpty {
            for name in revisions.withLock({ $0.keys })
            where replica.changedEntries.contains(where: { $0.collection == name }) {
                revisions.withLock { $0[name]? += 1 }
            }
            environment.onChange(replica.changedEntries)
            let oldest = replica.changedEntries.lazy.map(\.writtenAt).min()
            oldestChangeTime.withLock { $0 = [$0, oldest].compactMap(\.self).min() }
            let counts = replica.file.countsAtLastChange
            publishedStatus.withLock { $0.entryCounts = counts }
        }
        for (message, peer) in replica.outbox { environment.send(message.encoded, peer) }
        (replica.changedEntries, replica.outbox) = ([], [])
        let caughtUp = replica.replication.caughtUpPeers
        let backlog = replica.replication.backlog(since: now.instant + (.zero - Store.backlogReportDelay))
        let changesToFetch = replica.replication.backlog(since: now.instant).values.max() ?? 0
        publishedStatus.withLock {
            $0.changesToFetch = changesToFetch
            ($0.caughtUpPeers, $0.backlogByPeer) = (caughtUp, backlog)
        }
    }

    /// Recounts the entries, lists the damaged files, and starts salvaging one if any is waiting.
    private func runMaintenance(_ replica: StoreReplica, at now: Now) throws(DatabaseError) {
        nextMaintenance = now.instant + .minutes(1)
        let counts = try replica.file.counts(at: now.wall)
        let paths = try mappingFileErrors { () throws(FileError) in try directoryEntries(directory) }
            .sorted().map { directory + "/" + $0 }
        let damaged = paths.filter { $0.hasSuffix(".salvage") || $0.hasSuffix(".damaged") }
        publishedStatus.withLock { ($0.entryCounts, $0.damagedFiles) = (counts, damaged) }
        guard salvageReader == nil, let path = damaged.first(where: { $0.hasSuffix(".salvage") }) else { return }
        salvageReader = DamagedStoreReader(path)
        thread.enqueue { [self] in continueSalvage() }
    }

    private func reportFailure(_ text: String) {
        guard text != lastReportedFailure else { return }
        lastReportedFailure = text
        environment.onFailure(text)
    }

    private func mappingFileErrors<Value>(_ work: () throws(FileError) -> Value) throws(DatabaseError) -> Value {
        do { return try work() } catch { throw .invalid(error.description) }
    }

    // MARK: Damage

    /// Treats the file as damaged, although its reads fail for another reason.
    package func giveUpFile() async { await thread.run { [self] in setDamagedFileAside() } }

    /// Opens the file, and waits until the intact entries of a damaged one are in it, or cannot be read.
    package func finishSalvage() async throws(DatabaseError) {
        try await read { _ throws(DatabaseError) in }.get()
        // Each check queues behind a step of the salvage.
        while await thread.run({ [self] in salvageReader != nil }) {}
    }

    /// Renames the damaged file. The next operation creates an empty one, which is filled from the peers and from the
    /// damaged file's intact rows.
    private func setDamagedFileAside() {
        replica = nil
        revisions.withLock { $0 = $0.mapValues { $0 + 1 } }
        abandonWaiters()
        publishedStatus.withLock { $0.caughtUpPeers = [] }
        defer { environment.onDataLoss() }
        do { try completeness?.recordLoss() } catch { return reportFailure(error.description) }
        let path = directory + "/" + Store.fileName
        let aside = "\(directory)/\(environment.now().wall.milliseconds).salvage"
        // Rename the database file last, so that a new database can never be opened with the old write-ahead log.
        for suffix in ["-shm", "-wal", ""] where rename(path + suffix, aside + suffix) != 0 && errno != ENOENT {
            return reportFailure(FileError("rename", path + suffix).description)
        }
    }

    /// Salvages one batch of entries per call, so that lookups are served in between. After a failure or a crash,
    /// `runMaintenance` restarts the salvage.
    private func continueSalvage() {
        guard var current = salvageReader.take() else { return }
        let result = withReplica(writing: true) { replica throws(DatabaseError) -> Bool in
            guard let entries = try current.next() else { return false }
            try replica.commit(entries, .merge, at: environment.now())
            return true
        }
        guard case .success(let hasMore) = result else { return }
        if hasMore {
            salvageReader = current
            return thread.enqueue { [self] in continueSalvage() }
        }
        let path = current.path
        // Replacing the reader closes the damaged file, which removes its write-ahead log.
        current = DamagedStoreReader(path)
        if rename(path, path.dropLast("salvage".count) + "damaged") != 0 {
            reportFailure(FileError("rename", path).description)
        }
    }
}
