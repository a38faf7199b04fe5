internal import CLinux
package import Cluster
internal import EventLoop
internal import FoundationEssentials
internal import Glibc
package import Platform
package import Primitives

/// Why a node cannot use its data directory, as one line that includes the remedy.
package struct DataDirectoryError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    /// Restarting will not help: the operator must change the setup.
    package var isConfigurationError: Bool
    package init(_ description: String, isConfigurationError: Bool = false) {
        self.description = description
        self.isConfigurationError = isConfigurationError
    }
}

/// A node's data directory: its identity and its files. It stays locked as long as this object exists.
///
///     node.json               the cluster's and node's names, the disk id, the format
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
///     store/                  suppressions, unsubscribes and tracking keys, from cluster version 2 on (`Store`)
///     events/                 recent events and webhooks' backlogs, and their index (`EventLog`)
///     audit/, requests/       the audit log, and responses to idempotent requests; `*.db` before cluster version 3
///     admin.sock              the admin API
package final class DataDirectory: Sendable {
    /// The oldest supported data directory format. A directory's format is its cluster version plus one (`VersionGate`), so that an
    /// older build refuses to start on data that it may be unable to read.
    package static let format = 2

    package let path: String
    package let cluster: String
    package let replica: ReplicaID
    /// This process's start time in milliseconds, always higher than that of any earlier start.
    package let incarnation: UInt64
    /// The incarnation of the previous process on this disk; 0 if there was none.
    package let previousIncarnation: UInt64
    /// The cluster versions that this build reads, and the one that the disk was marked with at start-up.
    package let versionGate: VersionGate
    /// The error of the test write at start-up; nil if it succeeded.
    package let writeTestFailure: FileError?
    private let lock: OpenFile

    package var journalsPath: String { path + "/journals" }
    package var historyPath: String { path + "/history" }
    package var adminSocketPath: String { path + "/admin.sock" }
    var reservePath: String { path + "/reserve" }

    /// Creates the directory if necessary, and locks it.
    package convenience init(
        path: String, cluster: String, node: String, readable: ClosedRange<UInt32> = VersionGate.readableVersions
    ) throws(DataDirectoryError) {
        do {
            try makeDirectory(path)
            try self.init(locking: path, cluster: cluster, node: node, readable)
        } catch let error as DataDirectoryError {
            throw error
        } catch let error as FileError where error.code == EACCES {
            throw DataDirectoryError(
                "data directory \(path): \(error); run as its owner, or: chown -R \(geteuid()) \(path.shellQuoted)")
        } catch {
            throw DataDirectoryError("data directory \(path): \(error)")
        }
    }

    private init(locking path: String, cluster: String, node: String, _ readable: ClosedRange<UInt32>) throws {
        let lock = try DataDirectory.openLock(path + "/lock")
        guard flock(lock.descriptor, LOCK_EX | LOCK_NB) == 0 else {
            throw DataDirectoryError(
                "data directory \(path) is in use by another process; stop that one, or give this node its own "
                    + "directory (node.dataDirectory)")
        }
        var identity = try Identity.load(from: path + "/node.json") ?? Identity.make(cluster: cluster, node: node)
        guard let disk = ULID(text: identity.disk) else {
            throw DataDirectoryError(
                "\(path)/node.json is damaged: its disk id cannot be read; restore it from a backup")
        }
        let newest = DataDirectory.format(of: readable.upperBound)
        if identity.format > newest {
            throw DataDirectoryError(
                "data directory \(path) has format \(identity.format), but this version "
                    + "supports only up to \(newest); start the newer version again")
        }
        let lastStart = try LastStart(in: path)
        versionGate = VersionGate(
            readableVersions: readable, diskVersion: UInt32(max(identity.format, DataDirectory.format) - 1),
            isNewCluster: identity.newCluster == true, mayFinalizeItself: lastStart.mayAutoFinalizeVersion)
        for (what, has, wants) in [("cluster", identity.cluster, cluster), ("node", identity.node, node)]
        where has != wants {
            throw DataDirectoryError(
                "data directory \(path) belongs to \(what) \"\(has)\", not \"\(wants)\"; correct \(what).name or "
                    + "node.dataDirectory in the configuration", isConfigurationError: true)
        }
        self.path = path
        self.cluster = cluster
        self.lock = lock
        replica = ReplicaID(node: node, disk: DiskID(disk))
        writeTestFailure = DataDirectory.tryWriting(in: path)
        guard writeTestFailure == nil else {
            (incarnation, previousIncarnation) = (0, 0)
            return
        }
        for folder in ["/journals", "/history"] { try makeDirectory(path + folder) }
        try DataDirectory.initializeIfNew(&identity, in: path)
        previousIncarnation = lastStart.incarnation
        incarnation = try lastStart.storeNextIncarnation()
    }

    /// Falls back to read-only, so that a node on a read-only file system can still start and report the problem.
    private static func openLock(_ path: String) throws(FileError) -> OpenFile {
        do throws(FileError) {
            return try OpenFile(path, .create)
        } catch {
            guard error.code == EROFS else { throw error }
            return try OpenFile(path, .read)
        }
    }

    /// Initializes a new directory. The ledger is written before `node.json`, so `node.json` without a ledger means data loss.
    private static func initializeIfNew(_ identity: inout Identity, in path: String) throws {
        let isNew = access(path + "/node.json", F_OK) != 0
        guard isNew else {
            guard identity.format >= format else {
                throw DataDirectoryError(
                    "\(path) has format \(identity.format), which was never released; move it away",
                    isConfigurationError: true)
            }
            return
        }
        try writeFileAtomically(ledgerFileName, in: path, JournalLedger().encoded)
        identity.format = format
        try writeFileAtomically("node.json", in: path, identity.encoded)
    }

    /// Tests a synced write, because a disk error may have ended the last process (architecture.md, 'Storage rules').
    private static func tryWriting(in path: String) -> FileError? {
        do throws(FileError) {
            try writeFileAtomically("write-test", in: path, Array("ok\n".utf8))
            unlink(path + "/write-test")
            return nil
        } catch {
            // A full disk is not broken: the node runs, and rejects mail until there is space.
            return error.isDiskFull ? nil : error
        }
    }

    private static func format(of version: UInt32) -> Int { Int(version) + 1 }

    /// Stores the cluster version in `node.json` (`DiskRequest.storeDiskVersion`).
    func storeClusterVersion(version: UInt32) throws(FileError) {
        let identity = Identity(
            format: DataDirectory.format(of: version), cluster: cluster, node: replica.node,
            disk: replica.disk.description)
        try writeFileAtomically("node.json", in: path, identity.encoded)
    }

    func unlock() { flock(lock.descriptor, LOCK_UN) }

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

    func journalPath(_ journal: JournalID) -> String { "\(journalsPath)/\(journal).journal" }
    var sparePath: String { journalsPath + "/spare" }

    // MARK: Metadata files

    static let ledgerFileName = "ledger"
    static let knownPeersFileName = "acquainted"
    static let recordsFileName = "records"
    static let createdJournalsFileName = "made"
    static let progressFileName = "progress"
    static let rescuedSuffix = ".rescued"
    private static let progressMagic: UInt32 = 0x5052_4731

    func loadLedger() throws -> JournalLedger {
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

    func store(_ ledger: JournalLedger) throws(FileError) {
        try writeFileAtomically(DataDirectory.ledgerFileName, in: path, ledger.encoded)
    }

    /// The journals whose files should exist. The list has its own file, because the ledger's format cannot change.
    func loadCreatedJournals() throws(FileError) -> Set<JournalID> {
        guard let bytes = try readFile(path + "/" + DataDirectory.createdJournalsFileName) else { return [] }
        let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        return Set(lines.compactMap { ULID(text: $0).map(JournalID.init) })
    }

    func store(made: Set<JournalID>) throws(FileError) {
        let lines = made.sorted().map { "\($0)\n" }.joined()
        try writeFileAtomically(DataDirectory.createdJournalsFileName, in: path, Array(lines.utf8))
    }

    /// Nil if the file is damaged. The node then rediscovers its peers.
    func loadKnownPeers() throws(FileError) -> [KnownPeer]? {
        guard let bytes = try readFile(path + "/" + DataDirectory.knownPeersFileName) else { return [] }
        return KnownPeer.decode(bytes)
    }

    func store(_ acquainted: [KnownPeer]) throws(FileError) {
        try writeFileAtomically(DataDirectory.knownPeersFileName, in: path, KnownPeer.encode(acquainted))
    }

    /// Nil if the file is damaged.
    static func loadProgress(in path: String) throws(FileError) -> DiskProgress? {
        guard let bytes = try readFile(path + "/" + DataDirectory.progressFileName) else { return DiskProgress() }
        guard var reader = Checksummed.unwrap(bytes, magic: DataDirectory.progressMagic) else { return nil }
        return try? DiskProgress(from: &reader)
    }

    func store(_ progress: DiskProgress) throws(FileError) {
        var writer = ByteWriter()
        progress.write(to: &writer)
        try writeFileAtomically(
            DataDirectory.progressFileName, in: path, Checksummed.wrap(writer.bytes, magic: DataDirectory.progressMagic)
        )
    }

    /// Writes cluster records, which carry their own checksums. Offset 0 replaces the whole file.
    func storeRecords(_ records: [UInt8], at offset: UInt64) throws(FileError) {
        guard offset > 0 else { return try writeFileAtomically(DataDirectory.recordsFileName, in: path, records) }
        let file = try OpenFile.openWaitingForDescriptor(path + "/" + DataDirectory.recordsFileName, .readWrite)
        try file.write(records[...], at: offset)
        try file.synchronize()
    }

    func loadRecords() throws(FileError) -> [UInt8]? { try readFile(path + "/" + DataDirectory.recordsFileName) }

    /// Renames an unreadable file to `NAME.damaged`, for the operator to inspect.
    func setAside(_ name: String) { rename("\(path)/\(name)", "\(path)/\(name).damaged") }
}

/// The contents of `node.json`.
private struct Identity: Codable {
    var format: Int
    var cluster: String
    var node: String
    var disk: String
    /// See `VersionGate.isNewCluster`.
    var newCluster: Bool?

    static func make(cluster: String, node: String) -> Identity {
        let disk = ULID(high: randomBits(), low: randomBits())
        return Identity(
            format: DataDirectory.format, cluster: cluster, node: node, disk: disk.description, newCluster: true)
    }

    static func load(from path: String) throws -> Identity? {
        let bytes: [UInt8]
        do throws(FileError) {
            bytes = try OpenFile(path, .read).read(at: 0, count: 65536)
        } catch {
            guard error.code == ENOENT else { throw error }
            return nil
        }
        do {
            return try JSONDecoder().decode(Identity.self, from: Data(bytes))
        } catch {
            throw DataDirectoryError("\(path) is damaged and cannot be read; restore it from a backup")
        }
    }

    var encoded: [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        guard let data = try? encoder.encode(self) else { preconditionFailure("texts and a number can be written") }
        return Array(data) + [0x0a]
    }
}
