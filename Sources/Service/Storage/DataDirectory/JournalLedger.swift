package import Cluster
package import Primitives

/// The durable state of a disk's journals besides their frames (`protocol.md`, 'What a replica keeps').
///
/// The ledger is one checksummed file (7 kB for 100 journals) that is replaced atomically. So one sync stores the promises for all
/// journals of a dead owner, and a tombstone replaces a promise in one step. A crash cannot tear the file, so an unreadable ledger
/// means damage, and the disk counts as lost.
package struct JournalLedger: Hashable, Sendable {
    private static let magic: UInt32 = 0x4c44_4731

    package var promises: [JournalID: Promise] = [:]
    /// Retired journals, with every disk that ever held a copy.
    package var tombstones: [JournalID: Set<ReplicaID>] = [:]
    /// Journals whose local copy may have lost acknowledged frames (`protocol.md`, 'Damaged copy').
    package var damagedJournals: Set<JournalID> = []

    var encoded: [UInt8] {
        var writer = ByteWriter(reserving: 64 * (promises.count + tombstones.count) + 16)
        writer.writeVarint(UInt64(promises.count))
        for (journal, promise) in promises.sorted(by: { $0.key < $1.key }) {
            writer.write(journal.ulid)
            writer.write(promise.epoch)
            writer.write(promise.owner)
            writer.write(UInt64(max(0, promise.lease.nanoseconds)))
        }
        writer.writeVarint(UInt64(tombstones.count))
        for (journal, disks) in tombstones.sorted(by: { $0.key < $1.key }) {
            writer.write(journal.ulid)
            writer.writeVarint(UInt64(disks.count))
            for disk in disks.sorted() { writer.write(disk) }
        }
        writer.writeVarint(UInt64(damagedJournals.count))
        for journal in damagedJournals.sorted() { writer.write(journal.ulid) }
        return Checksummed.wrap(writer.bytes, magic: JournalLedger.magic)
    }

    package init() {}

    /// Nil if the bytes are damaged.
    init?(_ bytes: [UInt8]) {
        guard var reader = Checksummed.unwrap(bytes, magic: JournalLedger.magic) else { return nil }
        do throws(MalformedBytes) {
            for _ in 0..<(try reader.readVarint()) {
                let journal = JournalID(try reader.readULID())
                let epoch: UInt64 = try reader.read()
                let owner = try reader.readReplica()
                let lease: UInt64 = try reader.read()
                promises[journal] = Promise(
                    epoch: epoch, owner: owner, lease: .nanoseconds(Int64(clamping: lease)))
            }
            for _ in 0..<(try reader.readVarint()) {
                let journal = JournalID(try reader.readULID())
                var disks: Set<ReplicaID> = []
                for _ in 0..<(try reader.readVarint()) { disks.insert(try reader.readReplica()) }
                tombstones[journal] = disks
            }
            for _ in 0..<(try reader.readVarint()) { damagedJournals.insert(JournalID(try reader.readULID())) }
            guard reader.isAtEnd else { return nil }
        } catch {
            return nil
        }
    }
}

/// A peer that this node has been in contact with, and its last known address.
package struct KnownPeer: Hashable, Sendable {
    package var replica: ReplicaID
    package var address: String
    /// The incarnation in the peer's last `Hello`; 0 if unknown.
    package var incarnation: UInt64

    private static let magic: UInt32 = 0x4143_5131

    package init(_ replica: ReplicaID, address: String, incarnation: UInt64 = 0) {
        self.replica = replica
        self.address = address
        self.incarnation = incarnation
    }

    static func encode(_ all: [KnownPeer]) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeVarint(UInt64(all.count))
        for one in all {
            writer.write(one.replica)
            writer.writeString(one.address)
        }
        // Incarnations come last, because the files of 0.1.0 end after the addresses.
        for one in all { writer.write(one.incarnation) }
        return Checksummed.wrap(writer.bytes, magic: magic)
    }

    /// Nil if the bytes are damaged.
    static func decode(_ bytes: [UInt8]) -> [KnownPeer]? {
        guard var reader = Checksummed.unwrap(bytes, magic: magic) else { return nil }
        var all: [KnownPeer] = []
        do throws(MalformedBytes) {
            for _ in 0..<(try reader.readVarint()) {
                let replica = try reader.readReplica()
                all.append(KnownPeer(replica, address: try reader.readText()))
            }
            if !reader.isAtEnd { for index in all.indices { all[index].incarnation = try reader.read() } }
        } catch {
            return nil
        }
        return all
    }
}

extension ByteWriter {
    fileprivate mutating func write(_ replica: ReplicaID) {
        writeString(replica.node)
        write(replica.disk.bits)
    }
}

extension ByteReader {
    fileprivate mutating func readReplica() throws(MalformedBytes) -> ReplicaID {
        let node = try readText()
        return ReplicaID(node: node, disk: DiskID(try readULID()))
    }
}
