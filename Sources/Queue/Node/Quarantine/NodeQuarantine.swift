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

    /// Holds the message as a command does, which also ends its transactions.
    mutating func holdQuarantined(_ key: MessageKey) {
        let isHeld = queue[key].recipients.allSatisfy { $0.state == .held || $0.isFinished }
        guard !isHeld, let hold = Stop.quarantine(queue[key].id).hold else { return }
        var command = Command(.hold, queue[key].id, by: hold.by, reason: hold.reason)
        command.cause = hold.cause
        handleCommand(turn.makeTicket(), command)
    }
}
