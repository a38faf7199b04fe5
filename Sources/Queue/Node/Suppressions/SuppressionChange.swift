package import Cluster
internal import Primitives

/// A change that Baton itself makes to the suppression list. Its effect depends on the existing entries, so the store
/// evaluates it.
package enum SuppressionChange: Sendable {
    /// Adds the entry, unless the address is already suppressed for about as long.
    case add(Suppression)
    /// Removes the entries with these keys that bounces caused. Complaints and an operator's entries remain.
    case withdraw([String])

    package var keys: [String] {
        switch self {
        case .add(let entry): Suppression.keys(entry.address)
        case .withdraw(let keys): keys
        }
    }

    /// What to write and to log, given the entries in force by key; nil if nothing changes.
    package func effect(on existing: (String) -> Suppression?) -> (writes: [RecordWrite], logEvent: LogEvent)? {
        switch self {
        case .add(var entry):
            if let old = keys.compactMap(existing).first {
                // Extending the entry by a day or less is not worth a write to every disk of the cluster.
                guard let end = old.expiresAt, let until = entry.until,
                    end + .days(1) < until || old.isBrief && !entry.isBrief
                else { return nil }
                entry = entry.merged(with: old)
            }
            return ([entry.write], .suppressed(entry))
        case .withdraw(let keys):
            let writes = keys.filter { existing($0).map { $0.isAutomatic && $0.cause == .bounce } ?? false }
                .map { RecordWrite(key: $0, value: nil) }
            return LogEvent(suppressionsIn: writes, by: Node.systemActorName).map { (writes, $0) }
        }
    }
}

extension LogEvent {
    /// One log entry for all suppressions among these writes; nil if there are none.
    package init?(suppressionsIn writes: [RecordWrite], by: String) {
        let mine = writes.filter { $0.key.hasPrefix(bytes: Suppression.prefix) }
        guard let first = mine.first else { return nil }
        let added = mine.count { !$0.value.isEmpty }
        let address = mine.count == 1 ? first.key.removing(prefix: Suppression.prefix) ?? "" : ""
        self = .suppressionsChanged(added: added, removed: mine.count - added, address: address, by: by)
    }
}
