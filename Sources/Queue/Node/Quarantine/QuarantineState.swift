internal import Cluster
internal import Crashes
internal import Primitives

/// Keeps the quarantine in step with the cluster records.
struct QuarantineState: Sendable {
    private(set) var current = Quarantine()
    /// The value of `ClusterRecords.changeCount(ofKind:)` when `current` was read.
    private var recordChangeCount: UInt64?
    /// This node's crashes that could not be stored as cluster records. Only this node quarantines their items.
    private(set) var unrecorded: [RecordWrite] = []

    /// Writes the crashes of earlier processes to the records.
    mutating func record(_ crashes: [Crash], in records: inout ClusterRecords, _ now: Now) {
        load(records, now)
        for crash in crashes {
            // Skip a crash that is already recorded: it stays in the crash file until a majority has its record.
            if current.entries[crash.id]?.crashes
                .contains(where: { $0.node == crash.node && $0.time == crash.time }) == true
            {
                continue
            }
            let isRepeat = records.all(ofKind: Quarantine.kind).contains {
                $0.key.hasPrefix(bytes: crash.keyPrefix) && !$0.value.isEmpty
            }
            let record = Quarantine.record(of: crash, isRepeat: isRepeat, at: now.wall)
            do { _ = try records.set([record], at: now.wall) } catch {
                unrecorded.append(record)
            }
        }
        load(records, now)
    }

    /// Reads the records again if they have changed or an entry has expired, and then returns the former items.
    mutating func update(from records: ClusterRecords, _ now: Now) -> Set<ULID>? {
        guard
            recordChangeCount != records.changeCount(ofKind: Quarantine.kind)
                || current.entries.values.contains(where: { $0.until.map { $0 <= now.wall } == true })
        else { return nil }
        let before = current.items
        load(records, now)
        return before
    }

    private mutating func load(_ records: ClusterRecords, _ now: Now) {
        recordChangeCount = records.changeCount(ofKind: Quarantine.kind)
        current = Quarantine(
            records.records(prefix: Quarantine.prefix, at: now.wall).map { RecordWrite($0) }
                + unrecorded.filter { $0.expiry.map { now.wall < $0 } ?? true })
    }
}
