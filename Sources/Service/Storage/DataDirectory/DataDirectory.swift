package import Cluster
internal import Glibc
package import Platform
package import Primitives
package import Store

/// Why a node cannot use its data directory, as one line that includes the remedy.
package struct DataDirectoryError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    /// Restarting will not help: the operator must change the setup.
    package var isConfigurationError: Bool
    package init(_ description: String, isConfigurationError: Bool = false) {
        self.description = description
        self.isConfigurationError = isConfigurationError
    }

    package init(_ error: any Error, in path: String) {
        if let error = error as? DataDirectoryError {
            self = error
        } else if (error as? FileError)?.code == EACCES {
            self.init(
                "data directory \(path): \(error); run as its owner, or: chown -R \(geteuid()) \(path.shellQuoted)")
        } else {
            self.init("data directory \(path): \(error)")
        }
    }
}

/// A node's data directory: its identity and its files. It stays locked as long as this object exists.
///
///     node.json               the cluster's and node's names, the disk id, the format (`DiskIdentity`)
///     incarnation             the highest start time used so far (`LastStart`)
///     lock                    flock: one process at a time
///     reserve                 preallocated space that is released when the disk is full (`DiskReserve`)
///     ledger                  each journal's promise, and tombstones (`JournalLedger`)
///     made                    the journals whose files were created here
///     acquainted              the peers that this node has been in contact with
///     progress                how far this disk and its peers' disks have got (`DiskProgress`)
///     records                 the cluster's records (queue.md, 'What is not in a journal')
///     crashes                 crash records that no majority has stored yet (`CrashFile`)
///     login.secret            a standalone node's key for hiding which users exist (`LoginAuthenticator`)
///     journals/ID.journal     frames; `ID.journal.new` while it is being compacted
///     journals/*.rescued      copies whose messages wait to be queued again (`MailRescue`)
///     journals/spare          a zero-filled file that becomes the next journal
///     history/                traces of finished messages, and the message history (`MailHistory`)
///     store/                  suppressions, unsubscribes and tracking keys (`Store`)
///     store.*, records.*      whether these two are complete (`CompletenessMark`)
///     events/                 recent events and webhooks' backlogs, and their index (`EventLog`)
///     audit/, requests/       the audit log, and responses to idempotent requests
///     unused-DISK/            the files of an earlier node that never held anything (`DirectoryUse`)
///     admin.sock              the admin API
package final class DataDirectory: Sendable {
    package let path: String
    package let cluster: String
    package let replica: ReplicaID
    /// This process's start time in milliseconds, always higher than that of any earlier start.
    package let incarnation: UInt64
    /// The incarnation of the previous process on this disk; 0 if there was none.
    package let previousIncarnation: UInt64
    /// The cluster versions that this build reads, and the one that the disk was marked with at start-up.
    package let versionGate: VersionGate
    /// See `NodeConfiguration.migratedAt`.
    package let migratedAt: WallTime?
    /// The error of the test write at start-up; nil if it succeeded.
    package let writeTestFailure: FileError?
    private let lock: OpenFile

    package var journalsPath: String { path + "/journals" }
    package var historyPath: String { path + "/history" }
    package var reservePath: String { path + "/reserve" }

    /// Creates the directory if necessary, and locks it.
    ///
    /// - Parameter migrate: Gets an existing directory before anything is written to it, and has to leave it in a format that this
    ///   build runs on.
    /// - Parameter didAdopt: Gets the folder with the files of another node that had never used the directory.
    package convenience init(
        path: String, cluster: String, node: String, readable: ClosedRange<UInt32> = VersionGate.readableVersions,
        migrate: (LockedDirectory) throws -> Void = { _ in }, didAdopt: (String) -> Void = { _ in }
    ) throws(DataDirectoryError) {
        do {
            try makeDirectory(path)
            let locked = try LockedDirectory(path, newestVersion: readable.upperBound)
            if let folder = try locked.adoptIfNeeded(cluster: cluster, node: node) { didAdopt(folder) }
            if locked.identity != nil { try migrate(locked) }
            try self.init(locked, cluster: cluster, node: node, readable)
        } catch {
            throw DataDirectoryError(error, in: path)
        }
    }

    private init(_ locked: LockedDirectory, cluster: String, node: String, _ readable: ClosedRange<UInt32>) throws {
        let identity = locked.identity ?? DiskIdentity(newFor: node, in: cluster, version: readable.lowerBound)
        let lastStart = try LastStart(in: locked.path)
        path = locked.path
        self.cluster = cluster
        lock = locked.lock
        replica = ReplicaID(node: node, disk: identity.diskID)
        migratedAt = identity.migratedAt.map { WallTime(milliseconds: $0) }
        writeTestFailure = DataDirectory.tryWriting(in: path)
        // A directory that cannot be written is not migrated. Its node only reports the failure.
        let version = writeTestFailure == nil ? identity.version : max(identity.version, readable.lowerBound)
        guard readable.contains(version) else {
            throw DataDirectoryError("data directory \(path) could not be migrated; check the disk, and try again")
        }
        versionGate = VersionGate(
            readableVersions: readable, diskVersion: version, isNewCluster: identity.newCluster == true)
        guard writeTestFailure == nil else {
            (incarnation, previousIncarnation) = (0, 0)
            return
        }
        for folder in ["/journals", "/history"] { try makeDirectory(path + folder) }
        if locked.identity == nil {
            // The ledger comes first, so `node.json` without a ledger means data loss.
            try writeFileAtomically(DataDirectory.ledgerFileName, in: path, JournalLedger().encoded)
            try identity.store(in: path)
        }
        previousIncarnation = lastStart.incarnation
        incarnation = try lastStart.storeNextIncarnation()
    }

    /// Tests a synced write, because a disk error may have ended the last process (architecture.md, 'Storage rules').
    package static func tryWriting(in path: String) -> FileError? {
        do throws(FileError) {
            try writeFileAtomically("write-test", in: path, Array("ok\n".utf8))
            unlink(path + "/write-test")
            return nil
        } catch {
            // A full disk is not broken: the node runs, and rejects mail until there is space.
            return error.isDiskFull ? nil : error
        }
    }

    /// Stores the cluster version in `node.json` (`DiskRequest.storeDiskVersion`).
    package func storeClusterVersion(version: UInt32) throws(FileError) {
        var identity = DiskIdentity(replica, in: cluster, version: version)
        identity.migratedAt = migratedAt?.milliseconds
        try identity.store(in: path)
    }

    package func unlock() { flock(lock.descriptor, LOCK_UN) }

    /// The journals that have a file here, oldest first.
    package func journals() throws(FileError) -> [JournalID] {
        try directoryEntries(journalsPath).compactMap { name in
            name.hasSuffix(".journal") ? ULID(text: name.dropLast(8)).map(JournalID.init) : nil
        }.sorted()
    }

    /// The journal copies that were set aside because a replica with a rolled-back disk had voted in those journals.
    package func filesAwaitingRescue() throws(FileError) -> [(journal: JournalID, path: String)] {
        try directoryEntries(journalsPath).filter { $0.hasSuffix(DataDirectory.rescuedSuffix) }.sorted().compactMap {
            name in
            ULID(text: name.prefix(ULID.textSize)).map { (JournalID($0), "\(journalsPath)/\(name)") }
        }
    }

    package func journalPath(_ journal: JournalID) -> String { "\(journalsPath)/\(journal).journal" }
    package var sparePath: String { journalsPath + "/spare" }

    // MARK: Metadata files

    static let ledgerFileName = "ledger"
    package static let knownPeersFileName = "acquainted"
    package static let recordsFileName = "records"
    static let createdJournalsFileName = "made"
    package static let progressFileName = "progress"
    package static let rescuedSuffix = ".rescued"
    private static let progressMagic: UInt32 = 0x5052_4731

    package func loadLedger() throws -> JournalLedger {
        guard let bytes = try readFile(path + "/" + DataDirectory.ledgerFileName), let ledger = JournalLedger(bytes)
        else {
            throw DataDirectoryError(
                "\(path)/\(DataDirectory.ledgerFileName) is missing or damaged: this disk's commitments to "
                    + "its peers are unknown, so it counts as lost; move \(path) away and start again, and "
                    + "the node rejoins with a new disk (on a standalone node, recover the queue from the "
                    + "moved directory with baton journal export)", isConfigurationError: true)
        }
        return ledger
    }

    package func store(_ ledger: JournalLedger) throws(FileError) {
        try writeFileAtomically(DataDirectory.ledgerFileName, in: path, ledger.encoded)
    }

    /// The journals whose files should exist. The list has its own file, because the ledger's format cannot change.
    package static func loadCreatedJournals(in path: String) throws(FileError) -> Set<JournalID> {
        guard let bytes = try readFile(path + "/" + DataDirectory.createdJournalsFileName) else { return [] }
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        return Set(lines.compactMap { ULID(text: $0).map(JournalID.init) })
    }

    package func store(made: Set<JournalID>) throws(FileError) {
        let lines = made.sorted().map { "\($0)\n" }.joined()
        try writeFileAtomically(DataDirectory.createdJournalsFileName, in: path, Array(lines.utf8))
    }

    /// Nil if the file is damaged. The node then rediscovers its peers.
    package static func loadKnownPeers(in path: String) throws(FileError) -> [KnownPeer]? {
        guard let bytes = try readFile(path + "/" + DataDirectory.knownPeersFileName) else { return [] }
        return KnownPeer.decode(bytes)
    }

    package func store(_ acquainted: [KnownPeer]) throws(FileError) {
        try writeFileAtomically(DataDirectory.knownPeersFileName, in: path, KnownPeer.encode(acquainted))
    }

    /// Nil if the file is damaged.
    package static func loadProgress(in path: String) throws(FileError) -> DiskProgress? {
        guard let bytes = try readFile(path + "/" + DataDirectory.progressFileName) else { return DiskProgress() }
        guard var reader = Checksummed.unwrap(bytes, magic: DataDirectory.progressMagic) else { return nil }
        return try? DiskProgress(from: &reader)
    }

    package func store(_ progress: DiskProgress) throws(FileError) {
        var writer = ByteWriter()
        progress.write(to: &writer)
        try writeFileAtomically(
            DataDirectory.progressFileName, in: path, Checksummed.wrap(writer.bytes, magic: DataDirectory.progressMagic)
        )
    }

    /// Writes cluster records, which carry their own checksums. Offset 0 replaces the whole file.
    package func storeRecords(_ records: [UInt8], at offset: UInt64) throws(FileError) {
        guard offset > 0 else { return try writeFileAtomically(DataDirectory.recordsFileName, in: path, records) }
        let file = try OpenFile.openWaitingForDescriptor(path + "/" + DataDirectory.recordsFileName, .readWrite)
        try file.write(records[...], at: offset)
        try file.synchronize()
    }

    /// A file with bad blocks reads as empty, which is damage.
    package static func loadRecords(in path: String) throws(FileError) -> [UInt8]? {
        do { return try readFile(path + "/" + recordsFileName) } catch {
            guard error.code == EIO else { throw error }
            return []
        }
    }

    package static func recordsMark(in path: String) -> CompletenessMark {
        CompletenessMark(of: recordsFileName, in: path)
    }

    /// Renames an unreadable file to `NAME.damaged`, for the operator to inspect.
    package func setAside(_ name: String) { rename("\(path)/\(name)", "\(path)/\(name).damaged") }
}
