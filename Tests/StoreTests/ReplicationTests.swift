import Primitives
import SQLiteDatabase
import TestSupport
import Testing

@testable import Store

/// Stores on databases in memory, joined by a network that loses, repeats, delays and reorders messages.
private struct Simulation {
    var random: SeededRandom
    let names: [String]
    var replicas: [String: StoreReplica] = [:]
    var down: Set<String> = []
    var network: [(bytes: [UInt8], from: String, to: String)] = []
    var elapsed = Duration.zero
    var skew: [String: Duration] = [:]
    var unacknowledged: [(node: String, position: Int64, entries: [StoreEntry])] = []
    var acknowledged: [StoreEntry] = []
    var replacements = 0
    /// Each with the writes that were acknowledged before it began.
    var barriers: [(node: String, number: Int64, entries: [StoreEntry])] = []
    var passedBarriers = 0

    init(seed: UInt64) throws {
        random = SeededRandom(seed: seed)
        names = Array(["a", "b", "c", "d", "e"].prefix(seed % 4 == 0 ? 5 : 3))
        for name in names {
            skew[name] = .milliseconds(Int64.random(in: -5000...5000, using: &random))
            try start(name, on: StoreFile(":memory:"))
        }
    }

    func now(_ name: String) -> Now {
        Now(
            instant: Instant(nanoseconds: 0) + elapsed,
            wall: WallTime(milliseconds: 1_790_000_000_000) + elapsed + skew[name, default: .zero])
    }

    mutating func start(_ name: String, on file: StoreFile) throws {
        replicas[name] = StoreReplica(file, session: Int64.random(in: 1...Int64.max, using: &random))
        // A few entries per page.
        replicas[name]?.maximumPageBytes = 200
        unacknowledged.removeAll { $0.node == name }
        barriers.removeAll { $0.node == name }
        down.remove(name)
        try tick(name)
    }

    mutating func run(_ name: String, _ work: (inout StoreReplica, Now) throws -> Void) throws {
        guard !down.contains(name), var replica = replicas[name] else { return }
        try work(&replica, now(name))
        network += replica.outbox.map { ($0.message.encoded, name, $0.peer) }
        (replica.outbox, replica.changedEntries) = ([], [])
        replicas[name] = replica
        for write in unacknowledged where write.node == name && replica.replication.isHeldByMajority(write.position) {
            for entry in write.entries {
                // A node that was replaced since it acknowledged the write has lost it.
                #expect(try holders(of: entry) + replacements > names.count / 2, "acknowledged too early: \(entry)")
            }
            if replacements == 0 { acknowledged += write.entries }
            unacknowledged.removeAll { $0.node == name && $0.position == write.position }
        }
        for barrier in barriers where barrier.node == name && replica.replication.hasPassedBarrier(barrier.number) {
            for entry in barrier.entries where replacements == 0 {
                let own = try replica.file.entry(entry.key, in: entry.collection)
                #expect(own.map(entry.supersedes) == false, "\(name) passed a barrier without \(entry)")
            }
            barriers.removeAll { $0.node == name && $0.number == barrier.number }
            passedBarriers += 1
        }
    }

    mutating func beginBarrier(at name: String) throws {
        var number: Int64?
        try run(name) { number = try $0.beginReadBarrier(at: $1) }
        if let number { barriers.append((name, number, acknowledged)) }
    }

    func holders(of entry: StoreEntry) throws -> Int {
        try replicas.values.count { replica in
            try replica.file.entry(entry.key, in: entry.collection).map { !entry.supersedes($0) } ?? false
        }
    }

    mutating func tick(_ name: String) throws {
        let peers = Set(names).subtracting([name])
        try run(name) { try $0.tick(peers: peers, at: $1) }
    }

    mutating func deliver(_ index: Int) throws {
        let (bytes, from, to) = network.remove(at: index)
        try run(to) { try $0.receive(StoreMessage(bytes), from: from, at: $1) }
    }

    mutating func write(at name: String) throws {
        let entries = (0..<Int.random(in: 1...8, using: &random)).map { _ in
            StoreEntry(
                collection: random.chance(0.5) ? "x" : "y", key: "k\(random.next() % 12)",
                value: random.chance(0.3) ? [] : [UInt8(random.next() % 256)],
                expiry: random.chance(0.3) ? now(name).wall + .seconds(Int64(random.next() % 30)) : nil)
        }
        var write: (node: String, position: Int64, entries: [StoreEntry])?
        try run(name) { replica, now in
            let position = try replica.commit(entries, .write, at: now)
            write = (name, position, replica.changedEntries)
        }
        if let write { unacknowledged.append(write) }
    }

    mutating func step(mayReplace: Bool) throws {
        let name = try #require(names.randomElement(using: &random))
        switch random.next() % 100 {
        case 0..<4: try write(at: name)
        case 4..<12:
            elapsed += .milliseconds(500)
            try tick(name)
        case 12: if down.remove(name) == nil, down.count < names.count / 2 { down.insert(name) }
        case 13: try start(name, on: try #require(replicas[name]).file)
        case 14 where mayReplace && replacements < names.count / 2 && random.chance(0.3):
            replacements += 1
            try start(name, on: StoreFile(":memory:"))
        case 15, 16: try beginBarrier(at: name)
        default:
            guard let index = network.indices.randomElement(using: &random) else { return }
            if random.chance(0.1) { network.append(network[index]) }
            if random.chance(0.15) { network.remove(at: index) } else { try deliver(index) }
        }
    }

    /// Ends all faults, and runs until nothing more is sent.
    mutating func heal() throws {
        down = []
        for _ in 0..<3 {
            elapsed += Replication.retryInterval
            for name in names { try tick(name) }
            for name in names where barriers.contains(where: { $0.node == name }) { try beginBarrier(at: name) }
            var budget = 100_000
            while !network.isEmpty, budget > 0 {
                try deliver(0)
                budget -= 1
            }
            try #require(budget > 0, "the exchange does not end")
        }
    }

    func contents(of name: String) throws -> [StoreEntry] {
        let file = try #require(replicas[name]).file
        return try ["x", "y"].flatMap { collection in
            try file.keys(in: collection, after: "", limit: 100).compactMap { try file.entry($0, in: collection) }
        }
    }
}

@Suite("Replication of the store", .timeLimited)
struct ReplicationTests {
    @Test(
        "under faults, acknowledged writes and removals survive and all nodes converge",
        arguments: 0..<scaled(1, full: 4) as Range<UInt64>)
    func seeded(group: UInt64) throws {
        var (acknowledged, passedBarriers) = (0, 0)
        let seeds: UInt64 = scaled(3, full: 15)
        for seed in group * seeds..<(group + 1) * seeds {
            var simulation = try Simulation(seed: seed)
            for _ in 0..<1200 { try simulation.step(mayReplace: seed % 2 == 1) }
            acknowledged += simulation.acknowledged.count
            passedBarriers += simulation.passedBarriers
            try simulation.heal()
            #expect(simulation.unacknowledged.isEmpty && simulation.barriers.isEmpty, "seed \(seed)")
            let (expected, now) = (try simulation.contents(of: "a"), simulation.now("a").wall)
            for (name, replica) in simulation.replicas {
                #expect(try simulation.contents(of: name) == expected, "seed \(seed), node \(name)")
                #expect(replica.replication.caughtUpPeers.count == simulation.names.count - 1, "seed \(seed)")
                let count = try replica.file.counts(at: now).values.reduce(0, +)
                #expect(count == expected.count { $0.isVisible(at: now) }, "seed \(seed)")
            }
            for entry in simulation.acknowledged {
                #expect(try simulation.holders(of: entry) == simulation.names.count, "seed \(seed) lost \(entry)")
            }
        }
        #expect(acknowledged > scaled(20, full: 100), "too few writes were acknowledged during the faults")
        #expect(passedBarriers > scaled(6, full: 30), "too few barriers were passed during the faults")
    }

    @Test("a late status that happens to equal a cursor in the middle of the log acknowledges nothing")
    func lateStatus() {
        var replication = Replication(session: 1, logState: LogState())
        let (middle, now) = (ChangeLogCursor(session: 2, position: 5), Instant(nanoseconds: 0))
        let page = StorePage(
            startCursor: ChangeLogCursor(), requesterSession: 1, senderSession: 2, endPosition: 5,
            head: ChangeLogCursor(session: 2, position: 9), entries: [])
        _ = replication.tick(peers: ["b"])
        _ = replication.handleAppliedPage(page, from: "b", LogState(cursorsByPeer: ["b": middle]), at: now)
        _ = replication.handleMessage(.status(head: middle, held: ChangeLogCursor()), from: "b", at: now)
        #expect(replication.caughtUpPeers.isEmpty)
    }

    @Test("a write takes four messages for each peer, and a peer passes it on at its next tick")
    func messagesPerWrite() throws {
        var simulation = try Simulation(seed: 1)
        func deliverAll() throws -> Int {
            var count = 0
            while !simulation.network.isEmpty {
                try simulation.deliver(0)
                count += 1
            }
            return count
        }
        func write(_ key: String) throws {
            try simulation.run("a") {
                try $0.commit([StoreEntry(collection: "x", key: key, value: [1])], .write, at: $1)
            }
        }
        _ = try deliverAll()
        try write("first")
        #expect(try deliverAll() == 8)
        try write("second")
        simulation.network.removeAll { $0.to == "c" }
        _ = try deliverAll()
        simulation.down = ["a"]
        #expect(try simulation.contents(of: "c").count == 1)
        try simulation.tick("b")
        _ = try deliverAll()
        #expect(try simulation.contents(of: "c").count == 2)
    }

    @Test("a node that was away for years does not bring a removed entry back")
    func longAbsence() throws {
        var simulation = try Simulation(seed: 1)
        try simulation.run("c") { try $0.commit([StoreEntry(collection: "x", key: "k", value: [1])], .write, at: $1) }
        try simulation.heal()
        simulation.down = ["c"]
        try simulation.run("a") { try $0.commit([StoreEntry(collection: "x", key: "k", value: [])], .write, at: $1) }
        simulation.elapsed += .days(3650)
        // Its peer has forgotten how much it had fetched, and is offered everything again.
        try simulation.start("b", on: StoreFile(":memory:"))
        try simulation.heal()
        for name in simulation.names { #expect(try simulation.contents(of: name).map(\.value) == [[]]) }
    }

    @Test("a file restored from an older copy gets its lost writes back, and its new ones are not skipped")
    func restored() throws {
        let folder = try TemporaryDirectory()
        var simulation = try Simulation(seed: 1)
        func write(_ key: String) throws {
            try simulation.run("a") {
                try $0.commit([StoreEntry(collection: "x", key: key, value: [1])], .write, at: $1)
            }
        }
        try simulation.start("a", on: StoreFile(folder.path + "/store.db"))
        try write("1")
        try Database(folder.path + "/store.db", .write).run("VACUUM INTO ?", [.text(folder.path + "/copy.db")])
        try write("2")
        try simulation.heal()
        try simulation.start("a", on: StoreFile(folder.path + "/copy.db"))
        try write("3")
        try simulation.heal()
        for name in simulation.names { #expect(try simulation.contents(of: name).map(\.key) == ["1", "2", "3"]) }
    }

    @Test("values of the largest size replicate, one to a page")
    func largeValues() throws {
        var simulation = try Simulation(seed: 1)
        let entries = (0..<3).map {
            StoreEntry(collection: "x", key: "\($0)", value: [UInt8](repeating: $0, count: StoreEntry.maximumValueSize))
        }
        try simulation.run("a") { try $0.commit(entries, .write, at: $1) }
        while !simulation.network.isEmpty {
            #expect(simulation.network[0].bytes.count < StoreEntry.maximumValueSize + 200)
            try simulation.deliver(0)
        }
        #expect(try simulation.contents(of: "c").map(\.value) == entries.map(\.value))
    }

    @Test("a damaged message is rejected, or survives another encoding")
    func damagedMessages() throws {
        var random = SeededRandom(seed: 1)
        let entry = StoreEntry(collection: "x", key: "ü", value: [1, 2], expiry: WallTime(milliseconds: 7))
        let mark = ChangeLogCursor(session: -3, position: 9)
        let page = StorePage(
            startCursor: mark, requesterSession: 1, senderSession: 2, endPosition: 10, head: mark,
            entries: [entry, entry])
        for message in [
            StoreMessage.page(page), .status(head: mark, held: ChangeLogCursor()), .fetch(after: mark, session: 4),
        ] {
            #expect(try StoreMessage(message.encoded) == message)
            for _ in 0..<1000 {
                var bytes = message.encoded
                bytes[Int.random(in: bytes.indices, using: &random)] = UInt8.random(in: 0...255, using: &random)
                if random.chance(0.3) { bytes.removeLast(Int.random(in: bytes.indices, using: &random)) }
                guard let read = try? StoreMessage(bytes) else { continue }
                #expect(try StoreMessage(read.encoded) == read)
            }
        }
    }
}
