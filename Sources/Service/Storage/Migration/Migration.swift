internal import Cluster
package import Configuration
package import DataDirectory
internal import EventLoop
internal import Glibc
package import Logging
internal import MailHistory
internal import Node
internal import Platform
internal import Primitives
internal import Store

/// Brings a data directory of an earlier format to the oldest one that this build runs on (`architecture.md`, 'Migration').
///
/// It needs no peer: each node converts its own files, and the stores' replication then forms the union. Every step is a merge,
/// and old files are deleted last, so it is simply repeated after a kill or a full disk.
package struct Migration {
    package struct Report: Sendable {
        /// The directory's cluster version before the migration; nil if it was not raised.
        package fileprivate(set) var formerVersion: UInt32?
        /// Says which files were damaged and set aside.
        package fileprivate(set) var warnings: [String] = []
        fileprivate var movedSuppressions = 0

        package init() {}

        package func write(to log: LogWriter) {
            if movedSuppressions > 0 {
                log.log("suppressions-moved", .info, [.init("records", "\(movedSuppressions)")])
            }
            for warning in warnings { log.log("recovery", .warning, [.init("reason", warning)]) }
            if formerVersion != nil { log.log("version-active", .info, [.init("version", "\(Migration.version)")]) }
        }
    }

    package static let version = VersionGate.readableVersions.lowerBound

    private let directory: LockedDirectory
    private let configuration: Configuration
    private let progress: StartProgress?

    package init(_ directory: LockedDirectory, _ configuration: Configuration, progress: StartProgress? = nil) {
        (self.directory, self.configuration, self.progress) = (directory, configuration, progress)
    }

    var isVersionTooLow: Bool { directory.identity.map { $0.version < Migration.version } ?? false }

    /// Refuses to migrate a member of a cluster, because its running peers would adopt the version permanently.
    package func runAtStart() throws -> Report {
        if let identity = directory.identity, isVersionTooLow, try isMember() {
            let command = "baton cluster finalize \(Migration.version)"
            throw DataDirectoryError(
                "data directory \(directory.path) is at cluster version \(identity.version), but this release needs "
                    + "\(Migration.version); nothing was changed. Either install \(Release.oldestPeer) on all nodes "
                    + "(\(Release.intermediateStep)), run \(command), and upgrade then; or stop all nodes, install this release, and run \(command) "
                    + "on each host before you start them", isConfigurationError: true)
        }
        return try DataDirectory.tryWriting(in: directory.path) == nil ? run() : Report()
    }

    /// The stored peers decide, because a member may be started once without its `cluster` section.
    private func isMember() throws -> Bool {
        try DataDirectory.loadKnownPeers(in: directory.path).map { !$0.isEmpty }
            ?? (configuration.cluster.listen != nil)
    }

    /// A nearly full disk gives up its reserve, so that the node can start and drain its queue. The node refills it.
    func run() throws -> Report {
        do { return try convert() } catch {
            var reserve = DiskReserve(path: directory.path + "/reserve", total: 0)
            guard let space = DiskSpace(at: directory.path), space.free.bytes < DiskReserve.maximumSize,
                reserve.release(bytes: DiskReserve.maximumSize)
            else { throw error }
            return try convert()
        }
    }

    /// The files are converted whatever the format, because earlier releases raised it first and converted them afterwards.
    private func convert() throws -> Report {
        guard let identity = directory.identity else { return Report() }
        var report = Report()
        let records = try step(DataDirectory.recordsFileName) { _ in try mergeSuppressions(&report) }
        var oldFiles: [String] = []
        for database in ReplacedDatabase.allCases {
            oldFiles += try step(database.rawValue) { try merge(database, at: $0, &report) }
        }
        oldFiles += try step("history") { try FeedbackFiles(in: $0, of: identity, progress: progress).importAll() }
        if isVersionTooLow {
            var new = DiskIdentity(
                ReplicaID(node: identity.node, disk: identity.diskID), in: identity.cluster, version: Migration.version)
            new.migratedAt = Clock.systemNow().wall.milliseconds
            try step("node.json") { _ in try directory.store(new) }
            report.formerVersion = identity.version
        }
        if let records {
            try step(DataDirectory.recordsFileName) { _ in
                try writeFileAtomically(DataDirectory.recordsFileName, in: directory.path, records)
            }
        }
        for path in oldFiles { try removeFile(at: path) }
        return report
    }

    /// Runs `work` with the path of a file in the directory, and names that file in an error.
    private func step<Value>(_ name: String, _ work: (String) throws -> Value) throws(DataDirectoryError) -> Value {
        let path = "\(directory.path)/\(name)"
        do { return try work(path) } catch {
            throw DataDirectoryError(
                "cannot migrate \(path): \(error); nothing is lost. Check the free space and the permissions, and try again"
            )
        }
    }

    /// Returns the file's content without its suppressions; nil if it has none.
    private func mergeSuppressions(_ report: inout Report) throws -> [UInt8]? {
        // `JournalRecovery` reports a damaged file, and sets it aside.
        guard let bytes = try DataDirectory.loadRecords(in: directory.path),
            let (records, rest) = try? ClusterRecords.extract(kind: Suppression.kind, fromFile: bytes)
        else { return nil }
        let store = OfflineStore(.store, in: directory.path)
        defer { store.close() }
        try store.merge(records.map(StoreEntry.init(suppression:)))
        report.movedSuppressions = records.count
        return rest
    }

    /// Returns the files to delete. The write-ahead log comes first, so that it never outlives its database.
    private func merge(_ database: ReplacedDatabase, at path: String, _ report: inout Report) throws -> [String] {
        guard access(path, F_OK) == 0 else { return [] }
        let channel: StoreChannel = database == .audit ? .audit : .requests
        let store = OfflineStore(channel, in: directory.path)
        defer { store.close() }
        do {
            try database.read(at: path) { entries in
                progress?.report("migrating \(database.rawValue)")
                try store.merge(entries)
            }
            return ["-shm", "-wal", ""].map { path + $0 }
        } catch let error as DatabaseError where error.isDamaged {
            // It must not keep mail from flowing. `status` lists the damaged files in a store's folder.
            let folder = "\(directory.path)/\(channel)"
            let aside = "\(folder)/\(database.rawValue)"
            try makeDirectory(folder)
            for suffix in ["-wal", ""] where rename(path + suffix, aside + suffix + ".damaged") != 0 && errno != ENOENT
            {
                throw FileError("rename", path + suffix)
            }
            try removeFile(at: path + "-shm")
            report.warnings.append(
                "\(path) is damaged (\(error)); its readable entries were kept, and it was moved to \(aside).damaged")
            return []
        }
    }
}
