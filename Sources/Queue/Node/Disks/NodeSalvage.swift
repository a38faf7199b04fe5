internal import Cluster
internal import Journal
internal import Primitives

/// Salvages a single node's damaged journal: its readable messages are accepted again, with their ids, into the current
/// journal (`queue.md`, 'Recovery').
extension Node {

    /// Replaces a damaged journal's entries in the index by the messages that could be salvaged.
    mutating func takeSalvaged(_ report: SalvageReport, of id: JournalID) {
        forgetMessages(of: id)
        for salvaged in report.messages where queue.key(of: salvaged.accept.id) == nil {
            let message = Message(salvaged: salvaged, in: id, configuration, at: now)
            _ = insert(message, salvaged.accept)
            damage.keepForSalvage(salvaged.accept)
        }
        damage.reportLosses(in: report)
    }

    /// Accepts a salvaged message into the current journal, once its content has been read.
    mutating func reaccept(_ key: MessageKey, _ bytes: [UInt8]?) {
        guard let current = journals.current, let old = queue.remove(key) else { return }
        let original = damage.takeAccept(of: old.id)
        if let bytes {
            var record = old.acceptRecord(replacing: original)
            do {
                let new = try accept(&record, prefix: [], content: bytes, in: current)
                journals.restoreRecipientStates(from: old, to: new, &queue, now)
            } catch {
                damage.report(
                    "message \(record.id): its envelope is too large (\(error)); it remains in the damaged file")
            }
        } else {
            damage.report("message \(old.id): its content could not be read; it remains in the damaged file")
        }
        let target = HeldJournal.SalvageTarget(journal: current, end: journals.end(of: current))
        journals[old.journal]?.recordSalvagedMessage(to: target)
        damage.setAsideIfSalvaged(old.journal, &journals, cluster, &turn)
        rollIfFull()
    }

}
