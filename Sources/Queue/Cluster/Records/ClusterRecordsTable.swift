internal import Primitives

/// Cluster records by key, with a version vector (`heads`). The table has every write that a disk made up to that disk's time in
/// `heads`, unless the write was superseded or expired long ago.
struct RecordsTable: Sendable {
    /// The most writers in the version vector. When it is full, the least recent writer that has no records is evicted.
    static let maximumWriters = 1024
    /// Records from peers may exceed the budget by this factor, because each side of a partition can fill the whole budget.
    static let peerBudgetFactor = 2

    /// The records of one kind. The kind is the part of a key before the first slash, such as `ban` or `drain`.
    struct KindIndex: Sendable {
        var keys: Set<String> = []
        /// How often a record of this kind was changed or deleted.
        var changeCount: UInt64 = 0

        mutating func recordChange(_ key: String, isNew: Bool) {
            if isNew { keys.insert(key) }
            changeCount += 1
        }
    }

    /// The space that records use, including removal markers.
    struct Usage: Sendable {
        var count = 0
        var bytes = 0

        /// Whether `more` fits. A change that adds nothing always fits, so a full table still accepts removals.
        func hasRoom(for more: Usage, slack: Int = 1) -> Bool {
            (more.count <= 0 || count + more.count <= ClusterRecords.maximumRecords * slack)
                && (more.bytes <= 0 || bytes + more.bytes <= ClusterRecords.maximumBytes * slack)
        }

        mutating func add(count: Int, bytes: Int) {
            self.count += count
            self.bytes += bytes
        }
    }

    private(set) var records: [String: ClusterRecord] = [:]
    private(set) var kinds: [String: KindIndex] = [:]
    private(set) var versionVector: [ReplicaID: WallTime] = [:]
    private(set) var usage = Usage()
    /// The most recent changes, in order of arrival. A delta can nearly always be built from these, without scanning all records.
    private var recentChanges: [(version: RecordVersion, key: String)] = []
    private static let maximumRecentChanges = 1024
    /// For each writer, the newest version that has been dropped from `recentChanges`.
    private var newestEvictedVersions: [ReplicaID: WallTime] = [:]
    /// No record expires before this.
    private var firstExpiry = ClusterRecords.maximumWallTime

    func latestWriteTime(_ node: ReplicaID) -> WallTime { versionVector[node] ?? WallTime(milliseconds: 0) }

    var bytes: Int { usage.bytes }

    // MARK: Changing

    enum MergeResult { case new, old, refused }

    /// Stores a record if it is newer than the existing one and fits the budget.
    @discardableResult
    mutating func merge(_ record: ClusterRecord) -> MergeResult {
        let old = records[record.key]
        if let old, old.version >= record.version { return .old }
        let growth = Usage(count: old == nil ? 1 : 0, bytes: record.size - (old?.size ?? 0))
        guard usage.hasRoom(for: growth, slack: RecordsTable.peerBudgetFactor) else {
            return .refused
        }
        put(record)
        return .new
    }

    /// Stores a record unconditionally, ignoring versions and the budget.
    mutating func put(_ record: ClusterRecord) {
        let old = records.updateValue(record, forKey: record.key)
        usage.add(count: old == nil ? 1 : 0, bytes: record.size - (old?.size ?? 0))
        recentChanges.append((record.version, record.key))
        if recentChanges.count >= 2 * RecordsTable.maximumRecentChanges { forgetRecentChanges() }
        if let expiry = record.expiry, !record.isPermanent { firstExpiry = min(firstExpiry, expiry) }
        kinds[RecordsTable.kind(of: record.key), default: KindIndex()].recordChange(record.key, isNew: old == nil)
    }

    private mutating func forgetRecentChanges() {
        for (version, _) in recentChanges.prefix(RecordsTable.maximumRecentChanges) {
            newestEvictedVersions[version.node] = max(version.wall, newestEvictedVersions[version.node] ?? version.wall)
        }
        recentChanges.removeFirst(RecordsTable.maximumRecentChanges)
    }

    static func kind(of key: String) -> String { String(key.unicodeScalars.prefix { $0 != "/" }) }

    /// Replaces the version vector with the one that was written to the file.
    mutating func replaceVersionVector(_ heads: [ReplicaID: WallTime]) { self.versionVector = heads }

    /// Advances a writer's head to `wall`. Returns false if the head is already there, or the vector has no room for
    /// the writer.
    mutating func advanceWriterVersion(_ node: ReplicaID, through wall: WallTime) -> Bool {
        guard wall > latestWriteTime(node) else { return false }
        if versionVector[node] == nil, versionVector.count >= RecordsTable.maximumWriters {
            let writers = Set(records.values.lazy.map(\.version.node))
            let silent = versionVector.filter { !writers.contains($0.key) }.min { $0.value < $1.value }
            // No entry can be evicted, so this writer gets none. Peers keep resending its records: slow, but nothing is lost.
            guard let silent else { return false }
            versionVector[silent.key] = nil
        }
        versionVector[node] = wall
        return true
    }

    /// Deletes the records that expired before `limit`. Returns true if there were any.
    mutating func forget(expiredBefore limit: WallTime) -> Bool {
        guard firstExpiry < limit else { return false }
        var expired: [ClusterRecord] = []
        firstExpiry = ClusterRecords.maximumWallTime
        for record in records.values {
            guard let expiry = record.expiry, !record.isPermanent else { continue }
            if expiry < limit { expired.append(record) } else { firstExpiry = min(firstExpiry, expiry) }
        }
        for record in expired { remove(record) }
        return !expired.isEmpty
    }

    /// Deletes a record without leaving a removal marker. Does nothing if the record has been replaced.
    mutating func remove(_ record: ClusterRecord) {
        guard records[record.key]?.version == record.version else { return }
        records[record.key] = nil
        usage.add(count: -1, bytes: -record.size)
        let kind = RecordsTable.kind(of: record.key)
        kinds[kind]?.keys.remove(record.key)
        kinds[kind]?.changeCount += 1
    }

    // MARK: Replication

    var digest: RecordsDigest {
        RecordsDigest(heads: versionVector.map { RecordsDigest.WriterVersion(node: $0.key, through: $0.value) })
    }

    /// The next part of the records that the digest's sender lacks, ordered by key hash and starting after
    /// `digest.after`.
    func delta(for digest: RecordsDigest) -> RecordsDelta? {
        let mine = self.digest
        guard !digest.covers(mine) || digest.afterKeyHash != nil else { return nil }
        var known: [ReplicaID: WallTime] = [:]
        for head in digest.heads { known[head.node] = head.through }
        var lacking: [(place: UInt32, key: String)] = []
        func visit(at record: ClusterRecord) {
            guard record.version.wall > known[record.version.node] ?? RecordsDigest.noWritesTime else { return }
            let place = RecordsDelta.keyHash(of: record.key)
            if digest.afterKeyHash.map({ place > $0 }) ?? true { lacking.append((place, record.key)) }
        }
        if newestEvictedVersions.allSatisfy({ known[$0.key] ?? RecordsDigest.noWritesTime >= $0.value }) {
            for key in Set(recentChanges.map(\.key)) { if let record = records[key] { visit(at: record) } }
        } else {
            for record in records.values { visit(at: record) }
        }
        var delta = RecordsDelta(
            senderHeads: mine.heads, afterKeyHash: digest.afterKeyHash, upToKeyHash: nil, records: [])
        var room = RecordsDelta.maximumBytes - mine.size
        let end = trimToLowestHashes(&lacking, after: digest.afterKeyHash, filling: room)
        lacking.sort { $0.place == $1.place ? $0.key < $1.key : $0.place < $1.place }
        for (place, key) in lacking {
            guard let record = records[key] else { continue }
            room -= record.size
            // Records with the same hash must stay in one part, and a part always has at least one record.
            if room < 0, let last = delta.records.last.map({ RecordsDelta.keyHash(of: $0.key) }), last < place {
                delta.upToKeyHash = last
                break
            }
            delta.records.append(record)
        }
        if delta.upToKeyHash == nil { delta.upToKeyHash = end }
        return delta
    }

    /// Shortens a very long `lacking` list before it is sorted: keeps only the entries with the lowest hashes, provided that they
    /// fill a part. Returns the hash up to which the list is complete, or nil if nothing was dropped.
    private func trimToLowestHashes(
        _ lacking: inout [(place: UInt32, key: String)], after: UInt32?, filling room: Int
    ) -> UInt32? {
        // Twice the number of records that a part can hold. Hashes are uniform, so the range below selects about `enough` entries.
        let enough = 4096
        guard lacking.count > 2 * enough else { return nil }
        let start = after.map { UInt64($0) + 1 } ?? 0
        let end = UInt32(start + (UInt64(UInt32.max) - start) / UInt64(lacking.count / enough))
        let near = lacking.filter { $0.place <= end }
        guard near.reduce(0, { $0 + (records[$1.key]?.size ?? 0) }) > room else { return nil }
        lacking = near
        return end
    }
}
