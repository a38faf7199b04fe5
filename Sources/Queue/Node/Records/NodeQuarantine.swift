internal import Cluster
package import Crashes
package import Primitives

struct QuarantineState: Sendable {
    var current = Quarantine()
    /// The value of `ClusterRecords.changes(ofKind:)` when `current` was read.
    var changes: UInt64?
    /// This node's crashes that could not be stored as cluster records. Only this node quarantines their items.
    var unrecorded: [RecordWrite] = []
}

/// Quarantines a message or request that crashed a node, so that it cannot crash another node (`architecture.md`, 'Crashes').
extension Node {
    /// Records the crashes of earlier processes. Call it after the records are recovered, and before `start`.
    ///
    /// - Returns: The quarantined items; `NodeEffect.quarantineChanged` reports later changes.
    package mutating func recover(crashes: [Crash], at now: Now) -> Set<ULID> {
        loadQuarantine(now)
        for crash in crashes {
            // Skip a crash that is already recorded: it stays in the crash file until a majority has its record.
            if shared.quarantine.current.entries[crash.id]?.crashes
                .contains(where: { $0.node == crash.node && $0.time == crash.time }) == true
            {
                continue
            }
            let isRepeat = shared.records.all(ofKind: Quarantine.kind).contains {
                $0.key.hasPrefix(bytes: crash.keyPrefix) && !$0.value.isEmpty
            }
            let record = Quarantine.record(of: crash, isRepeat: isRepeat, at: now.wall)
            do { _ = try shared.records.set([record], at: now.wall) } catch {
                shared.quarantine.unrecorded.append(record)
            }
        }
        loadQuarantine(now)
        return shared.quarantine.current.items
    }

    package var hasUnrecordedCrashes: Bool { !shared.quarantine.unrecorded.isEmpty }

    package var quarantine: Quarantine { shared.quarantine.current }

    func isQuarantined(_ key: MessageKey) -> Bool {
        !shared.quarantine.current.entries.isEmpty && shared.quarantine.current.entries[queue[key].id.ulid] != nil
    }

    /// Called when the records change, and with each heartbeat.
    mutating func applyQuarantine(_ now: Now, _ effects: inout [NodeEffect]) {
        let before = shared.quarantine.current
        if shared.quarantine.changes != shared.records.changes(ofKind: Quarantine.kind)
            || before.entries.values.contains(where: { $0.until.map { $0 <= now.wall } == true })
        {
            loadQuarantine(now)
            let items = shared.quarantine.current.items
            if items != before.items { effects.append(.quarantineChanged(items)) }
            // A quarantined message that could not be held has no due time, so schedule it when its quarantine ends.
            for id in before.items.subtracting(items).sorted() {
                if let key = ownMessage(id) { queue.schedule(key) }
            }
        }
        for id in shared.quarantine.current.entries.keys.sorted() {
            if let key = ownMessage(id) { holdQuarantined(key, now, &effects) }
        }
    }

    /// Writes an ordinary `hold` frame, which older releases honour too.
    mutating func holdQuarantined(_ key: MessageKey, _ now: Now, _ effects: inout [NodeEffect]) {
        let isHeld = queue[key].recipients.indices.allSatisfy {
            queue[key].recipients.state($0) == .held || queue[key].recipients.state($0).isFinished
        }
        guard !isHeld else { return }
        let hold = Command(.hold, queue[key].id, by: Node.ownName, reason: "quarantined because it crashed a node")
        command(ticket(), hold, now, &effects)
    }

    private func ownMessage(_ id: ULID) -> MessageKey? {
        queue.key(of: MessageID(id)).flatMap { queue[$0].isCommitted && isActive(queue[$0].journal) ? $0 : nil }
    }

    private mutating func loadQuarantine(_ now: Now) {
        shared.quarantine.changes = shared.records.changes(ofKind: Quarantine.kind)
        shared.quarantine.current = Quarantine(
            shared.records.records(prefix: Quarantine.prefix, at: now.wall).map { RecordWrite($0) }
                + shared.quarantine.unrecorded.filter { $0.expiry.map { now.wall < $0 } ?? true })
    }
}
