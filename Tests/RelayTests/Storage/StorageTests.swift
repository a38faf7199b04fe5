import Cluster
import Foundation
import Journal
import Primitives
import TestSupport
import Testing

@testable import DataDirectory

@Suite("The data directory", .timeLimited)
struct DataDirectoryTests {
    @Test("keeps its disk id, and its incarnation only grows")
    func identity() throws {
        let temporary = try TemporaryDirectory()
        var first: DataDirectory? = try DataDirectory(path: temporary.path + "/x/y", cluster: "mail", node: "a")
        let replica = first?.replica
        let incarnation = try #require(first?.incarnation)
        first = nil
        let second = try DataDirectory(path: temporary.path + "/x/y", cluster: "mail", node: "a")
        #expect(second.replica == replica)
        #expect(second.incarnation > incarnation)
        #expect(second.previousIncarnation == incarnation)
    }

    @Test("refuses a second process, and another name for a used directory, in one line that says what to do")
    func refusals() throws {
        let temporary = try TemporaryDirectory()
        var directory: DataDirectory? = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        let inUse = #expect(throws: DataDirectoryError.self) {
            try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        }
        #expect(inUse?.description.contains("in use by another process") == true)
        #expect(directory != nil)
        let peer = ReplicaID(node: "c", disk: DiskID(.zero))
        try directory?.store([KnownPeer(peer, address: "10.0.0.3:7400")])
        directory = nil
        for (cluster, node) in [("other", "a"), ("mail", "b")] {
            let error = #expect(throws: DataDirectoryError.self) {
                try DataDirectory(path: temporary.path, cluster: cluster, node: node)
            }
            #expect(error?.description.contains("belongs to") == true)
            #expect(error?.description.contains("\n") == false)
        }
    }

    @Test("a build that can't read what a disk is marked with does not start there")
    func marked() throws {
        let temporary = try TemporaryDirectory()
        var directory: DataDirectory? = try DataDirectory(
            path: temporary.path, cluster: "mail", node: "a", readable: 4...5)
        let replica = directory?.replica
        #expect(directory?.versionGate.mayWrite(5) == false)
        directory = nil
        directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a", readable: 4...4)
        try directory?.storeClusterVersion(version: 5)
        directory = nil
        let error = #expect(throws: DataDirectoryError.self) {
            try DataDirectory(path: temporary.path, cluster: "mail", node: "a", readable: 4...4)
        }
        #expect(
            error?.description.contains("format 6, but this version supports only up to 5; start the newer") == true)
        directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a", readable: 4...5)
        #expect(directory?.versionGate.mayWrite(5) == true && directory?.replica == replica)
    }

    @Test("a damaged node.json is said to be damaged")
    func damagedIdentity() throws {
        let temporary = try TemporaryDirectory()
        _ = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        try Data("{".utf8).write(to: URL(filePath: temporary.path + "/node.json"))
        let error = #expect(throws: DataDirectoryError.self) {
            try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        }
        #expect(error?.description.contains("damaged") == true)
    }

    @Test("a missing or damaged ledger makes this a lost disk, and one line says what to do")
    func lostLedger() throws {
        let temporary = try TemporaryDirectory()
        let directory = try DataDirectory(path: temporary.path, cluster: "mail", node: "a")
        #expect(try directory.loadLedger() == JournalLedger())
        let path = temporary.path + "/ledger"
        try Data([1, 2, 3]).write(to: URL(filePath: path))
        let damaged = #expect(throws: DataDirectoryError.self) { try directory.loadLedger() }
        #expect(damaged?.description.contains("move \(temporary.path) away") == true)
        try FileManager.default.removeItem(atPath: path)
        let missing = #expect(throws: DataDirectoryError.self) { try directory.loadLedger() }
        #expect(missing?.isConfigurationError == true)
    }
}

@Suite("The ledger", .timeLimited)
struct LedgerTests {
    private var ledger: JournalLedger {
        let (a, b) = (
            ReplicaID(node: "a", disk: DiskID(ULID(high: 1, low: 2))),
            ReplicaID(node: "b", disk: DiskID(ULID(high: 3, low: 4)))
        )
        var ledger = JournalLedger()
        for index in 1...3 {
            ledger.promises[JournalID(ULID(high: UInt64(index) << 20, low: 3))] = Promise(
                epoch: UInt64(index), owner: a, lease: .seconds(2))
        }
        ledger.tombstones[JournalID(ULID(high: 9 << 20, low: 3))] = [a, b]
        ledger.damagedJournals = [JournalID(ULID(high: 1 << 20, low: 3))]
        return ledger
    }

    @Test("comes back as it was")
    func roundTrip() { #expect(JournalLedger(ledger.encoded) == ledger) }

    @Test("is not believed with a flipped bit or cut short, wherever")
    func damage() {
        let bytes = ledger.encoded
        for index in bytes.indices {
            var flipped = bytes
            flipped[index] ^= 1
            #expect(JournalLedger(flipped) == nil)
            #expect(JournalLedger(Array(bytes[..<index])) == nil)
        }
    }

    @Test("acquaintances come back with address and incarnation, and damaged ones are not believed")
    func acquaintances() {
        let disk = ReplicaID(node: "b", disk: DiskID(ULID(high: 3, low: 4)))
        let all = [KnownPeer(disk, address: "10.0.0.2:7400", incarnation: 77)]
        var bytes = KnownPeer.encode(all)
        #expect(KnownPeer.decode(bytes) == all)
        bytes[9] ^= 1
        #expect(KnownPeer.decode(bytes) == nil)
    }
}
