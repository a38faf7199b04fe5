internal import Cluster
package import Crashes
package import Primitives

/// Quarantines a message or request that crashed a node, so that it cannot crash another node (`architecture.md`, 'Crashes').
extension Node {
    /// Records the crashes of earlier processes. Call it after the records are recovered, and before `start`.
    ///
    /// - Returns: The quarantined items; `NodeEffect.quarantineChanged` reports later changes.
    package mutating func recover(crashes: [Crash], at now: Now) -> Set<ULID> {
        quarantined.record(crashes, in: &records, now)
        return quarantined.current.items
    }

    package var hasUnrecordedCrashes: Bool { !quarantined.unrecorded.isEmpty }

    package var quarantine: Quarantine { quarantined.current }

    func isQuarantined(_ key: MessageKey) -> Bool {
        !quarantined.current.entries.isEmpty && quarantined.current.entries[queue[key].id.ulid] != nil
    }

    /// Called when the records change, and with each heartbeat.
    mutating func applyQuarantine() {
        if let before = quarantined.update(from: records, now) {
            let items = quarantined.current.items
            if items != before { turn.emit(.quarantineChanged(items)) }
            // A quarantined message that could not be held has no due time, so schedule it when its quarantine ends.
            for id in before.subtracting(items).sorted() {
                if let key = queue.ownedMessageKey(id, cluster) { queue.schedule(key) }
            }
        }
        for id in quarantined.current.entries.keys.sorted() {
            if let key = queue.ownedMessageKey(id, cluster) { holdQuarantined(key) }
        }
    }

    /// Writes an ordinary `hold` frame.
    mutating func holdQuarantined(_ key: MessageKey) {
        let isHeld = queue[key].recipients.indices.allSatisfy {
            queue[key].recipients.state($0) == .held || queue[key].recipients.state($0).isFinished
        }
        guard !isHeld else { return }
        let hold = Command(
            .hold, queue[key].id, by: Node.systemActorName, reason: "quarantined because it crashed a node")
        handleCommand(turn.makeTicket(), hold)
    }
}
