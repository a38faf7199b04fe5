package import Primitives

/// Replicated key-value state that belongs to no journal, such as drained nodes, disabled upstreams, rules and
/// bans (`queue.md`, 'Cluster records').
///
/// Every node stores every record and may write any; of two writes to one key, the higher version wins. A version is a wall time
/// and the writer's disk. Even if the clock goes back, a new version is higher than the one it replaces and than every earlier
/// version from that disk. A version vector with one time per disk therefore says which writes a node has. Peers send the missing
/// writes in bounded parts; repeated, late or reordered parts are harmless.
///
/// A node announces and forwards only what is synced on its disk. The host writes what `takeNextFileWrite` returns and
/// calls `markStored` when it is durable. A command completes when a majority has its version on disk (`isStored`).
///
/// A removed record is a marker without a value. An expired record is hidden at once and deleted after `expiredRecordRetention`,
/// unless it is of one of the `permanentKinds`.
package struct ClusterRecords: Sendable {
    /// The most records, including removal markers.
    package static let maximumRecords = 100_000
    /// The limit for keys and values together. It bounds the cost of rewriting the file.
    package static let maximumBytes = 32 << 20
    package static let maximumKeyBytes = 255
    package static let maximumValueBytes = 4096
    /// How long an expired record is kept, so that it still overrides older values on nodes that were down.
    package static let expiredRecordRetention = Duration.days(7)
    /// The kinds whose removal markers are never deleted, so that a node cannot revive a record however long it was down.
    static let permanentKinds: Set = [
        "key", "user", "dkim", "dkim-active", "rule", "webhook", "alert", "upstream", "drain",
    ]
    /// The latest valid time, 31 December 9999. A clock beyond it is wrong, and the limit keeps versions from
    /// overflowing.
    package static let maximumWallTime = WallTime(milliseconds: 253_402_300_799_999)
    /// The most peers that are tracked; further ones are ignored. No real cluster has that many.
    static let maximumPeers = 1024

    package let me: ReplicaID
    /// All records, including unsynced ones. Local queries read this table.
    private(set) var currentTable = RecordsTable()
    /// The records that are synced to disk. Only these are announced and sent to peers.
    private(set) var durableTable = RecordsTable()
    /// The write in flight: the changes that are added to `durableTable` when it completes.
    private var writeInFlight: (mark: DiskWriteSequence, records: [ClusterRecord], heads: [ReplicaID: WallTime])?
    private var lastMark = DiskWriteSequence(0)
    private var hasUnwrittenChanges = false
    /// The keys of the records that changed since the last write began.
    private var unwrittenKeys: Set<String> = []
    /// The length of the file. It is 0 until this process has written it, which makes the first write a full rewrite.
    private var fileEnd: UInt64 = 0
    /// The length of the file's first part, which is a full snapshot.
    private var snapshotEnd: UInt64 = 0
    /// At least this many bytes of changes are appended before the file is rewritten, however small the snapshot is.
    static let minimumBytesBeforeRewrite: UInt64 = 256 << 10
    /// What each peer has reported to have on its disk.
    private var peerDigests: [ReplicaID: RecordsDigest] = [:]
    /// The progress of each peer's multi-part delta: the version vector of its first part, and the key hash at which its latest
    /// part ended.
    private var partialDeltas: [ReplicaID: (claims: [RecordsDigest.WriterVersion], upTo: UInt32)] = [:]
    /// The highest version of this disk's own writes that a peer has reported; new versions must exceed it. This value is ahead of
    /// the local file only after the disk was rolled back.
    private var highestOwnVersionAtPeers = WallTime(milliseconds: 0)
    private var clockStepCount: UInt64 = 0

    package init(me: ReplicaID) { self.me = me }

    /// Loads the records file. The file must be synced first, because a killed process may have left data in the page
    /// cache.
    package init(me: ReplicaID, file bytes: [UInt8]) throws(RecordsError) {
        self.me = me
        currentTable = try RecordsTable(file: bytes)
        durableTable = currentTable
    }

    package static var emptyFile: [UInt8] { RecordsTable().encoded() }

    // MARK: Queries

    /// The value, unless the record was removed or has expired.
    package func value(_ key: String, at now: WallTime) -> [UInt8]? {
        currentTable.records[key].flatMap { $0.isVisible(at: now) ? $0.value : nil }
    }

    /// The stored record, even if it is a removal marker or has expired.
    package func record(_ key: String) -> ClusterRecord? { currentTable.records[key] }

    package func records(prefix: String, at now: WallTime) -> [ClusterRecord] {
        unsortedRecords(prefix: prefix, at: now).sorted { $0.key < $1.key }
    }

    /// Like `records(prefix:at:)`, but unsorted. If the prefix contains a slash, only records of that kind are scanned.
    package func unsortedRecords(prefix: String, at now: WallTime) -> [ClusterRecord] {
        guard prefix.unicodeScalars.contains("/") else {
            return currentTable.records.values.filter { $0.key.hasPrefix(bytes: prefix) && $0.isVisible(at: now) }
        }
        let keys = currentTable.kinds[RecordsTable.kind(of: prefix)]?.keys ?? []
        return keys.lazy.filter { $0.hasPrefix(bytes: prefix) }.compactMap { key in
            currentTable.records[key].flatMap { $0.isVisible(at: now) ? $0 : nil }
        }
    }

    /// All records of a kind, including removal markers and expired ones, in no order.
    package func all(ofKind kind: String) -> [ClusterRecord] {
        currentTable.kinds[kind]?.keys.compactMap { currentTable.records[$0] } ?? []
    }

    /// Counts the visible records of a kind, such as `ban`. It visits each record of that kind.
    package func count(ofKind kind: String, at now: WallTime) -> Int {
        currentTable.kinds[kind]?.keys.count { currentTable.records[$0]?.isVisible(at: now) ?? false } ?? 0
    }

    /// A counter that increases whenever a record of this kind changes, or the clock steps. Reaching an expiry time does not
    /// increase it.
    package func changeCount(ofKind kind: String) -> UInt64 {
        currentTable.kinds[kind].map { $0.changeCount + clockStepCount } ?? 0
    }

    /// Invalidates caches of the records, because records that had expired by the wrong clock may be in force again.
    package mutating func recordClockStep() { clockStepCount += 1 }

    /// Whether any record of this kind exists, including removed and expired ones.
    package func has(kind: String) -> Bool { !(currentTable.kinds[kind]?.keys.isEmpty ?? true) }

    /// How full the records are, 0 to 1: by number or by bytes, whichever is nearer to its limit.
    package var fullness: Double {
        let usage = currentTable.usage
        return max(
            Double(usage.count) / Double(ClusterRecords.maximumRecords),
            Double(usage.bytes) / Double(ClusterRecords.maximumBytes))
    }

    /// The number of records, including removal markers.
    package var count: Int { currentTable.records.count }

    // MARK: Writing

    /// Writes several records atomically. They share one version, so that thousands of writes do not push the version
    /// ahead of the clock. Of two writes to one key, the later wins.
    ///
    /// Pass the returned version to `isStored` to await replication. A removal marker never expires before that version's time.
    package mutating func set(_ writes: [RecordWrite], at now: WallTime) throws(RecordsError) -> RecordVersion {
        var above = max(currentTable.latestWriteTime(me), highestOwnVersionAtPeers)
        var growth = RecordsTable.Usage()
        for write in writes {
            guard (1...ClusterRecords.maximumKeyBytes).contains(write.key.utf8.count) else {
                throw .keyLength(write.key.utf8.count)
            }
            guard write.value.count <= ClusterRecords.maximumValueBytes else { throw .valueLength(write.value.count) }
            let old = currentTable.records[write.key]
            growth.add(
                count: old == nil ? 1 : 0, bytes: max(0, ClusterRecord.size(write.key, write.value) - (old?.size ?? 0)))
            if let old { above = max(above, old.version.wall) }
        }
        let wall = max(now, above + .milliseconds(1))
        guard wall <= ClusterRecords.maximumWallTime else { throw .clock }
        guard currentTable.usage.hasRoom(for: growth), currentTable.advanceWriterVersion(me, through: wall) else {
            throw .full
        }
        let version = RecordVersion(wall: wall, node: me)
        for write in writes {
            let end = write.value.isEmpty ? max(write.expiry ?? wall, wall) : write.expiry
            let record = ClusterRecord(
                key: write.key, value: write.value, version: version,
                // Times are stored unsigned, and 0 stands for no expiry.
                expiry: end.map { min(max($0, WallTime(milliseconds: 1)), ClusterRecords.maximumWallTime) })
            currentTable.put(record)
            unwrittenKeys.insert(record.key)
        }
        hasUnwrittenChanges = true
        return version
    }

    /// Deletes records that expired more than `expiredRecordRetention` ago. Peers do not resend them, because the version vector
    /// still covers them.
    package mutating func expire(at now: WallTime) {
        let before = now + (.zero - ClusterRecords.expiredRecordRetention)
        _ = durableTable.forget(expiredBefore: before)
        if currentTable.forget(expiredBefore: before) { hasUnwrittenChanges = true }
    }

    /// Takes the records of one kind out of a file, including removal markers and expired ones; nil if it has none. Peers do not
    /// resend them, because the version vector still covers them.
    package static func extract(kind: String, fromFile bytes: [UInt8]) throws(RecordsError) -> (
        records: [ClusterRecord], remainingFile: [UInt8]
    )? {
        var table = try RecordsTable(file: bytes)
        guard let keys = table.kinds[kind]?.keys else { return nil }
        let records = keys.compactMap { table.records[$0] }
        for record in records { table.remove(record) }
        return (records, table.encoded())
    }

    // MARK: Persistence

    package struct RecordsFileWrite: Sendable {
        package var mark: DiskWriteSequence
        /// The file offset to write at. At 0 the bytes replace the file atomically (write a temporary file, sync,
        /// rename, sync the directory). Otherwise they are appended and synced.
        package var offset: UInt64
        package var bytes: [UInt8]
    }

    /// Returns the next write, or nil if nothing changed or a write is in flight. Call `markStored(through:)` when it is
    /// synced.
    package mutating func takeNextFileWrite() -> RecordsFileWrite? {
        guard hasUnwrittenChanges, writeInFlight == nil else { return nil }
        lastMark.number += 1
        let changed = unwrittenKeys.compactMap { currentTable.records[$0] }
        writeInFlight = (lastMark, changed, currentTable.versionVector)
        unwrittenKeys = []
        hasUnwrittenChanges = false
        // Damage to an appended part can pass for a torn write, so rules are only ever in the snapshot.
        let hasRule = changed.contains { $0.key.hasPrefix(bytes: "rule/") }
        // Append until the changes are as large as the snapshot. Then rewrite the file, which makes it shorter and
        // faster to load.
        if !hasRule, fileEnd > 0, fileEnd - snapshotEnd < max(snapshotEnd, ClusterRecords.minimumBytesBeforeRewrite) {
            let part = RecordsTable.encodePart(currentTable.digest.heads, changed)
            defer { fileEnd += UInt64(part.count) }
            return RecordsFileWrite(mark: lastMark, offset: fileEnd, bytes: part)
        }
        let whole = currentTable.encoded()
        fileEnd = UInt64(whole.count)
        snapshotEnd = fileEnd
        return RecordsFileWrite(mark: lastMark, offset: 0, bytes: whole)
    }

    package var isSynced: Bool { !hasUnwrittenChanges && writeInFlight == nil }

    /// Completes the write in flight. Its records may now be announced and sent to peers.
    package mutating func markStored(through mark: DiskWriteSequence) {
        guard let written = writeInFlight, written.mark <= mark else { return }
        for record in written.records { durableTable.put(record) }
        durableTable.replaceVersionVector(written.heads)
        writeInFlight = nil
    }

    // MARK: Replication

    /// The version vector of this node's disk. It is sent to every peer with each heartbeat, and after each completed
    /// write.
    package func digest(for peer: ReplicaID) -> RecordsDigest {
        var digest = durableTable.digest
        digest.afterKeyHash = partialDeltas[peer]?.upTo
        return digest
    }

    /// The synced records that the digest's sender lacks, up to `RecordsDelta.maximumBytes`; nil if it lacks none.
    package func delta(for digest: RecordsDigest) -> RecordsDelta? { durableTable.delta(for: digest) }

    /// Like `delta(for:)`, using the peer's last digest. A peer that has sent none is assumed to have nothing.
    package func delta(forPeer peer: ReplicaID) -> RecordsDelta? {
        durableTable.delta(for: peerDigests[peer] ?? RecordsDigest(heads: []))
    }

    package enum MergeResult: Hashable, Sendable {
        case nothing
        /// The caller must store the file, and then send this node's digest to all peers.
        case changed
        /// The delta has more parts. The caller must send this node's digest to the peer at once, to request the next.
        case needsNextPart
    }

    package mutating func merge(_ delta: RecordsDelta, from peer: ReplicaID) -> MergeResult {
        let results = take(delta.records)
        let wasChanged = hasUnwrittenChanges
        if results.contains(.new) { hasUnwrittenChanges = true }
        let taken: MergeResult = results.contains(.new) ? .changed : .nothing
        // If a record did not fit, leave the version vector unchanged, so that the record is requested again later.
        guard !results.contains(.refused) else { return taken }

        let claims: [RecordsDigest.WriterVersion]
        switch (partialDeltas[peer], delta.afterKeyHash) {
        case (nil, nil): claims = delta.senderHeads
        case (let earlier?, let after?) where earlier.upTo == after:
            claims = earlier.claims
            // A part whose version vector is older than the first part's belongs to an earlier delta, so start over.
            guard RecordsDigest(heads: delta.senderHeads).covers(RecordsDigest(heads: claims)) else {
                partialDeltas[peer] = nil
                return taken
            }
        default: return taken  // A duplicate or late part.
        }
        if let upTo = delta.upToKeyHash {
            guard partialDeltas[peer] != nil || partialDeltas.count < ClusterRecords.maximumPeers else { return taken }
            partialDeltas[peer] = (claims, upTo)
            // The version vector advances only with the last part, so the file is not worth writing yet.
            hasUnwrittenChanges = wasChanged
            return .needsNextPart
        }
        partialDeltas[peer] = nil
        let isMore = claims.map { currentTable.advanceWriterVersion($0.node, through: $0.through) }.contains(true)
        guard isMore else { return taken }
        hasUnwrittenChanges = true
        return .changed
    }

    /// Merges records without the version vector of their sender. Returns whether any was new.
    package mutating func adopt(_ records: [ClusterRecord]) -> Bool {
        guard take(records).contains(.new) else { return false }
        hasUnwrittenChanges = true
        return true
    }

    private mutating func take(_ records: [ClusterRecord]) -> Set<RecordsTable.MergeResult> {
        var results: Set<RecordsTable.MergeResult> = []
        for record in records where record.version.wall <= ClusterRecords.maximumWallTime {
            let taken = currentTable.merge(record)
            if taken == .new { unwrittenKeys.insert(record.key) }
            results.insert(taken)
        }
        return results
    }

    /// Records a peer's digest, which reports what is on its disk.
    package mutating func recordAcknowledgement(by peer: ReplicaID, _ digest: RecordsDigest) {
        guard peer != me, peerDigests[peer] != nil || peerDigests.count < ClusterRecords.maximumPeers else { return }
        // Digests can arrive out of order, and a disk's version vector only grows, so keep the maximum.
        peerDigests[peer] = peerDigests[peer].map { $0.merged(with: digest) } ?? digest
        highestOwnVersionAtPeers = max(highestOwnVersionAtPeers, digest.latestWriteTime(me))
    }

    /// Whether this node has every write of other nodes that the digest announces.
    package func covers(_ digest: RecordsDigest) -> Bool {
        digest.heads.allSatisfy { $0.node == me || currentTable.latestWriteTime($0.node) >= $0.through }
    }

    /// Like `covers`, counting only what is on this node's disk, and so is passed on.
    package func hasStored(_ digest: RecordsDigest) -> Bool {
        digest.heads.allSatisfy { $0.node == me || durableTable.latestWriteTime($0.node) >= $0.through }
    }

    /// Whether a majority of the known nodes, counting this one, has this version or its replacement on disk. A node
    /// with several known disks counts once, if any of them has it.
    ///
    /// - Parameter names: Nodes that count even if none of their disks is known.
    package func isStored(
        _ version: RecordVersion, byMajorityOf known: some Sequence<ReplicaID>, and names: Set<String> = []
    ) -> Bool {
        var holders = Dictionary(uniqueKeysWithValues: names.map { ($0, false) })
        holders[me.node] = durableTable.latestWriteTime(version.node) >= version.wall
        for peer in known where peer.node != me.node {
            let holds = (peerDigests[peer]?.latestWriteTime(version.node) ?? WallTime(milliseconds: 0)) >= version.wall
            holders[peer.node] = holders[peer.node] ?? false || holds
        }
        return holders.values.count(where: \.self) > holders.count / 2
    }

    /// Stops tracking a peer after `baton node forget`. The records that it wrote remain.
    package mutating func forget(_ peer: ReplicaID) {
        peerDigests[peer] = nil
        partialDeltas[peer] = nil
    }
}

/// One write of an atomic batch. An empty value removes the record.
package struct RecordWrite: Hashable, Sendable {
    package var key: String
    package var value: [UInt8]
    package var expiry: WallTime?

    package init(key: String, value: [UInt8]?, expiry: WallTime? = nil) {
        self.key = key
        self.value = value ?? []
        self.expiry = expiry
    }
}

/// The version of a record: the writer's wall time, raised above the replaced version if necessary. The writer's id
/// breaks ties.
package struct RecordVersion: Hashable, Comparable, Sendable {
    package var wall: WallTime
    /// The writer. A node whose disk was wiped counts as a new writer.
    package var node: ReplicaID

    package init(wall: WallTime, node: ReplicaID) {
        self.wall = wall
        self.node = node
    }

    package static func < (a: RecordVersion, b: RecordVersion) -> Bool {
        a.wall == b.wall ? a.node < b.node : a.wall < b.wall
    }
}

package struct ClusterRecord: Hashable, Sendable {
    package var key: String
    /// Empty in a removal marker.
    package var value: [UInt8]
    package var version: RecordVersion
    package var expiry: WallTime?

    package init(key: String, value: [UInt8], version: RecordVersion, expiry: WallTime?) {
        self.key = key
        self.value = value
        self.version = version
        self.expiry = expiry
    }

    package func isVisible(at now: WallTime) -> Bool { !value.isEmpty && expiry.map { now < $0 } ?? true }

    var isPermanent: Bool { ClusterRecords.permanentKinds.contains(RecordsTable.kind(of: key)) }

    /// The size charged against the budget: key, value, and an estimate for the other fields.
    var size: Int { ClusterRecord.size(key, value) }

    static func size(_ key: String, _ value: [UInt8]) -> Int { key.utf8.count + value.count + 32 }
}

/// Why a record could not be written, or the records file not read, worded for the operator. The caller adds the file
/// name.
package enum RecordsError: Error, Hashable, Sendable, CustomStringConvertible {
    case keyLength(Int)
    case valueLength(Int)
    case full
    case clock
    case unreadable(String)

    package var description: String {
        switch self {
        case .keyLength(let count):
            "a record's name must have 1 to \(ClusterRecords.maximumKeyBytes) bytes, got \(count)"
        case .valueLength(let count):
            "a record can hold at most \(ClusterRecords.maximumValueBytes) bytes, got \(count)"
        case .full:
            "the cluster's records are full (the limit is \(ClusterRecords.maximumRecords) "
                + "records or \(ClusterRecords.maximumBytes >> 20) MiB)"
        case .clock: "the system clock is beyond the year 9999"
        case .unreadable(let reason): "the cluster's records cannot be read: \(reason)"
        }
    }
}
