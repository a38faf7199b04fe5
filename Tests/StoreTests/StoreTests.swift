import Foundation
import Primitives
import SQLiteDatabase
import TestSupport
import Testing

@testable import Store

/// A store whose clock stands still, and whose peers never respond.
struct TestStore {
    static let now = Now(instant: Instant(nanoseconds: 0), wall: WallTime(milliseconds: 1_790_000_000_000))
    let store: Store

    init(_ directory: String, peers: Set<String> = []) {
        store = Store(
            directory: directory, peers: peers,
            Store.Environment(now: { TestStore.now }, send: { _, _ in }, onChange: { _ in }, onFailure: { _ in }))
    }

    static func entries(_ numbers: Range<Int>) -> [StoreEntry] {
        numbers.map { StoreEntry(collection: "x", key: "key\($0)", value: Array("value of \($0);".utf8)) }
    }

    func count() async -> Result<Int, DatabaseError> {
        await store.read { file throws(DatabaseError) in
            try file.scan("x", after: "", limit: 100_000, at: TestStore.now.wall).entries.count
        }
    }
}

@Suite("The store on disk", .timeLimited)
struct StoreTests {
    @Test("a write is all or none, and is not acknowledged without a majority")
    func writes() async throws {
        let folder = try TemporaryDirectory()
        let test = TestStore(folder.path, peers: ["b", "c"])
        defer { test.store.stop() }
        let long = StoreEntry(
            collection: "x", key: "long", value: .init(repeating: 1, count: StoreEntry.maximumValueSize + 1))
        let refused = await test.store.write(TestStore.entries(0..<3) + [long], within: .zero)
        #expect(refused == .failure(.invalid("a value can have at most 1048576 bytes, got 1048577")))
        #expect(await test.count() == .success(0))
        #expect(await test.store.write(TestStore.entries(0..<3), within: .zero) == .success(false))
        #expect(await test.count() == .success(3) && test.store.status.entryCounts == ["x": 3])
    }

    @Test("a scan pages through one collection, and skips removed and expired entries")
    func scan() throws {
        let (file, now) = (try StoreFile(":memory:"), TestStore.now.wall)
        var entries = TestStore.entries(10..<30) + [StoreEntry(collection: "y", key: "key11", value: [1])]
        entries[0].value = []
        entries[2].expiry = now
        _ = try file.commit(entries, .write, session: 1, at: now)
        var (keys, next) = ([String](), String?.some(""))
        while let after = next {
            let page = try file.scan("x", after: after, containing: "y1", limit: 3, at: now)
            keys += page.entries.map(\.key)
            next = page.next
        }
        #expect(keys == ["key11"] + (13...19).map { "key\($0)" })
    }

    @Test("a cursor is stored with the next change, or when it is saved")
    func cursors() throws {
        let folder = try TemporaryDirectory()
        let file = try StoreFile(folder.path + "/store.db")
        func stored() throws -> [String: Int64] {
            try StoreFile(file.path).logState.cursorsByPeer.mapValues(\.position)
        }
        func receive(_ numbers: Range<Int>, from peer: String) throws {
            let cursor = ChangeLogCursor(session: 7, position: Int64(numbers.upperBound))
            _ = try file.commit(
                TestStore.entries(numbers), .peer(peer, session: 7, cursor: cursor), session: 1, at: TestStore.now.wall)
        }
        try receive(0..<2, from: "b")
        try receive(0..<2, from: "c")
        #expect(try stored() == ["b": 2])
        try receive(2..<3, from: "b")
        #expect(try stored() == ["b": 3, "c": 2])
        try receive(2..<3, from: "c")
        try file.saveCursors()
        #expect(try stored() == ["b": 3, "c": 3])
        withExtendedLifetime(folder) {}
    }

    @Test("a file of a later schema is left alone")
    func laterSchema() async throws {
        let folder = try TemporaryDirectory()
        try Database(folder.path + "/store.db", .create).execute("PRAGMA user_version = 99")
        let test = TestStore(folder.path)
        defer { test.store.stop() }
        _ = await test.count()
        #expect(test.store.status.readFailure?.description.contains("has schema 99") == true)
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder.path) == ["store.db"])
    }

    @Test("of a damaged file, the intact entries are kept", arguments: [(1, 2999...2999), (4096, 2700...2999)])
    func salvage(damagedBytes: Int, kept: ClosedRange<Int>) async throws {
        let folder = try TemporaryDirectory()
        let url = URL(filePath: folder.path + "/store.db")
        _ = try StoreFile(url.path).commit(TestStore.entries(0..<3000), .write, session: 1, at: TestStore.now.wall)
        var bytes = try Data(contentsOf: url)
        let start = try #require(bytes.range(of: Data("value of 1500;".utf8))).lowerBound / damagedBytes * damagedBytes
        bytes.resetBytes(in: start..<start + damagedBytes)
        try bytes.write(to: url)

        let test = TestStore(folder.path)
        defer { test.store.stop() }
        let before = await test.count()
        #expect(throws: DatabaseError.self) { try before.get() }
        for _ in 0..<10_000 where test.store.status.damagedFiles.first?.hasSuffix(".damaged") != true {
            await test.store.tick(peers: [])
        }
        #expect(test.store.status.damagedFiles == ["\(folder.path)/1790000000000.damaged"])
        #expect(kept.contains(try await test.count().get()))
    }
}
