import Cluster
import EventLoop
import Foundation
import MailHistory
import Node
import Primitives
import SQLiteDatabase
import TestSupport
import Testing

@testable import Configuration
@testable import DataDirectory
@testable import Migration
@testable import Store

/// A directory at cluster version 1, with suppressions among its records and 2,500 entries in `audit.db`.
private struct OldDirectory {
    static let auditEntries = 2500

    private let temporary: TemporaryDirectory
    var configuration: Configuration
    var path: String { configuration.node.dataDirectory }

    init(peers: [String] = []) throws {
        temporary = try TemporaryDirectory()
        configuration = .test(temporary, upstreams: [])
        let directory = try DataDirectory(path: path, cluster: configuration.cluster.name, node: "a")
        try directory.storeClusterVersion(version: 1)
        try directory.store(peers.map { KnownPeer(ReplicaID(node: $0, disk: directory.replica.disk), address: "") })
        var records = ClusterRecords(me: directory.replica)
        let entry = Suppression(
            address: "ann@example.net", cause: .manual, reason: "", by: "test", upstream: "", at: Clock.wall(),
            until: nil)
        let others = [
            RecordWrite(key: "suppression/bob@example.net", value: nil), RecordWrite(key: "drain/b", value: [1]),
        ]
        _ = try records.set([entry.write] + others, at: Clock.wall())
        let file = records.takeNextFileWrite()
        try directory.storeRecords(try #require(file).bytes, at: 0)
        let audit = try Database(path + "/audit.db", .create)
        try audit.execute(
            "CREATE TABLE actions (id TEXT PRIMARY KEY, who, origin, node, action, subject, count, reason) WITHOUT ROWID; BEGIN"
        )
        for number in 0..<Self.auditEntries {
            let id = ULID(high: UInt64(Clock.wall().milliseconds) << 16, low: UInt64(number))
            try audit.run(
                "INSERT INTO actions VALUES (?, 'ann', 'socket', 'a', 'drain', 'b', NULL, '')", [.text("\(id)")])
        }
        try audit.execute("COMMIT")
    }

    @discardableResult
    func start() throws -> (directory: DataDirectory, report: Migration.Report) {
        var report = Migration.Report()
        let directory = try DataDirectory(path: path, cluster: configuration.cluster.name, node: "a") {
            report = try Migration($0, configuration).runAtStart()
        }
        return (directory, report)
    }

    func keys(_ collection: String, of store: String) throws -> [String] {
        try StoreFile("\(path)/\(store)/store.db").entries(
            in: collection, after: "", before: "~", descending: false, limit: 10_000
        )
        .map(\.key)
    }

    func files() throws -> [String: Data?] {
        let names = try FileManager.default.subpathsOfDirectory(atPath: path)
        return Dictionary(
            uniqueKeysWithValues: names.map { ($0, FileManager.default.contents(atPath: "\(path)/\($0)")) })
    }

    func expectMigrated() throws {
        #expect(try keys("actions", of: "audit").count == Self.auditEntries)
        let stored = try StoreFile(path + "/store/store.db").entries(
            ["ann@example.net", "bob@example.net"], in: "suppressions")
        #expect(
            stored.sorted { $0.key < $1.key }.map(\.value.isEmpty) == [false, true], "the removal marker moves too")
        let file = try Data(contentsOf: URL(filePath: path + "/records"))
        let records = try ClusterRecords(me: ReplicaID(node: "a", disk: DiskID(.zero)), file: Array(file))
        #expect(records.count == 1 && records.record("drain/b") != nil)
        #expect(try files()["audit.db"] == nil)
    }
}

@Suite("The migration of a data directory", .timeLimited)
struct MigrationTests {
    @Test("a standalone node migrates once, and keeps the time of that")
    func standalone() throws {
        let old = try OldDirectory()
        let migratedAt = try { () in
            let (directory, report) = try old.start()
            #expect(report.formerVersion == 1 && directory.versionGate.activeVersion == 4)
            return try #require(directory.migratedAt)
        }()
        try old.expectMigrated()
        let (directory, report) = try old.start()
        #expect(report.formerVersion == nil && directory.migratedAt == migratedAt)
    }

    @Test("a member changes nothing and names both ways on, of which the offline way works", arguments: [true, false])
    func member(hasClusterSection: Bool) throws {
        var old = try OldDirectory(peers: ["b", "c"])
        if hasClusterSection { old.configuration.cluster.listen = HostPort(host: "127.0.0.1", port: 0) }
        let before = try old.files()
        let error = #expect(throws: DataDirectoryError.self) { try old.start() }
        #expect(error?.isConfigurationError == true)
        #expect(error?.description.contains(/install 0.5.0.*or stop all nodes.*baton cluster finalize 4/) == true)
        #expect(try old.files() == before)
        #expect(try OfflineMigration(old.configuration).members == ["a", "b", "c"])
        #expect(try OfflineMigration(old.configuration).run().formerVersion == 1)
        try old.start()
        try old.expectMigrated()
    }

    @Test(
        "a failed step names its file, deletes nothing, and is repeated",
        arguments: ["store", "audit", "node.json.new"])
    func failure(obstacle: String) throws {
        let old = try OldDirectory()
        let blocked = "\(old.path)/\(obstacle)" + (obstacle.hasSuffix(".new") ? "" : "/store.db")
        try FileManager.default.createDirectory(atPath: blocked, withIntermediateDirectories: true)
        let before = try old.files()
        let error = #expect(throws: DataDirectoryError.self) { try old.start() }
        #expect(error?.description.hasPrefix("cannot migrate \(old.path)/") == true)
        for name in ["node.json", "records", "audit.db"] { #expect(try old.files()[name] == before[name]) }
        try FileManager.default.removeItem(atPath: blocked)
        try old.start()
        try old.expectMigrated()
    }

    @Test("files that an earlier release left after raising the format are migrated, also on a member")
    func leftovers() throws {
        var old = try OldDirectory(peers: ["b"])
        old.configuration.cluster.listen = HostPort(host: "127.0.0.1", port: 0)
        try DiskIdentity(ReplicaID(node: "a", disk: DiskID(.zero)), in: old.configuration.cluster.name, version: 4)
            .store(in: old.path)
        #expect(try old.start().directory.migratedAt == nil)
        try old.expectMigrated()
    }

    @Test("a damaged database keeps its readable rows, and does not stop the start")
    func damage() throws {
        let old = try OldDirectory()
        var bytes = try Data(contentsOf: URL(filePath: old.path + "/audit.db"))
        bytes.resetBytes(in: bytes.count - 4096..<bytes.count)
        try bytes.write(to: URL(filePath: old.path + "/audit.db"))
        try Data(repeating: 7, count: 5000).write(to: URL(filePath: old.path + "/requests.db"))
        #expect(try old.start().report.warnings.count == 2)
        #expect((1000..<OldDirectory.auditEntries).contains(try old.keys("actions", of: "audit").count))
        let files = try old.files()
        #expect(files["audit/audit.db.damaged"] == bytes && files["requests/requests.db.damaged"] != nil)
        #expect(files["audit.db"] == nil && files["requests.db"] == nil)
    }
}
