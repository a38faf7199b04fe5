package import Cluster
package import SMTP

/// What a lookup in the store found, including removed and expired entries.
package struct SuppressionLookupResult: Sendable {
    private(set) var records: [String: ClusterRecord] = [:]

    package init() {}
    package init(_ found: [ClusterRecord]) { for record in found { records[record.key] = record } }

    package var isEmpty: Bool { records.isEmpty }
}

package enum SuppressionEvent: Sendable {
    /// Until `keysLoaded`, every address needs a lookup.
    case storeOpened
    /// These keys are in the store.
    case keysStored([KeyFilter.Hash])
    case keysLoaded
    /// Whether other nodes may have keys that this node's store lacks. Every address then needs a lookup.
    case storeBehind(Bool)
    /// These keys of the preceding `.keysStored` event are new unsubscriptions, or suppressions that stop queued mail.
    case optedOut([KeyFilter.Hash])
    case lookupCompleted(Ticket, SuppressionLookupResult)
}

package enum SuppressionRequest: Sendable {
    /// Answered by `lookupCompleted`.
    case find(Ticket, keys: [String])
    case change(SuppressionChange)
}

/// The suppression list is in the store (`store.md`). Before a suppression check, the caller looks the address up in the store,
/// unless the Bloom filter rules the address out, and passes the result to the node.
extension Node {
    mutating func handle(_ event: SuppressionEvent) {
        switch event {
        case .storeOpened: suppressions.index.beginLoading()
        case .keysStored(let hashes): for hash in hashes { suppressions.index.insert(hash) }
        case .keysLoaded: suppressions.index.endLoading()
        case .storeBehind(let isBehind): suppressions.index.setBehind(isBehind)
        case .optedOut(let hashes): suppressions.index.recordOptOuts(hashes)
        case .lookupCompleted(let ticket, let stored):
            guard let (key, forced) = suppressions.index.resumeTry(ticket), queue.contains(key)
            else { return }
            guard state == .serving else { return queue.schedule(key) }
            beginTry(key, forcing: forced, stored: stored)
        }
    }

    /// The keys to look up for `blockedRecipientReply`; nearly always none.
    package mutating func keysToCheck(atRCPT address: Address) -> [String] {
        suppressions.index.mayHaveEntries && configuration.checksSuppressionsAtSubmission
            ? suppressions.index.storedKeys(of: address) : []
    }

    package mutating func keysToCheck(atAcceptanceOf submission: Submission) -> [String] {
        suppressions.keysToCheck(atAcceptanceOf: submission, configuration)
    }
}
