internal import Primitives

/// Counts the contacts processed so far, by outcome. It is stored as the cursor of the broadcast's journal.
package struct BroadcastCursor: Codable, Hashable, Sendable {
    package var queued = 0
    // Contacts that were skipped, by reason.
    package var unsubscribed = 0, suppressed = 0, removed = 0
    /// Contacts whose message could not be rendered, or was rejected.
    package var failed = 0
    /// The next audience index for each postponed (suspended) domain, and under the key `otherDomainsPassKey` for all
    /// remaining domains. Nil until a contact is postponed, and again once all contacts are processed (`store.md`,
    /// 'Broadcasts').
    var passes: [String: Int]?

    static let otherDomainsPassKey = ""
    /// Limits the size of the cursor, which every message's frame carries.
    static let maximumPasses = 32

    /// The number of contacts that are processed.
    package var processedContactCount: Int { queued + unsubscribed + suppressed + removed + failed }

    var outcomeCounts: [Int] { [queued, unsubscribed, suppressed, removed, failed] }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        for count in outcomeCounts { writer.writeVarint(UInt64(count)) }
        for (domain, index) in passes ?? [:] {
            writer.writeString(domain)
            writer.writeVarint(UInt64(index))
        }
        return writer.bytes
    }

    /// The pass through the audience that processes this domain's contacts.
    func passKey(of domain: String) -> String { passes?[domain] == nil ? BroadcastCursor.otherDomainsPassKey : domain }

    func nextContactIndex(in pass: String) -> Int { passes?[pass] ?? processedContactCount }

    func isComplete(contacts: Int) -> Bool { passes == nil && processedContactCount >= contacts }

    /// Leaves the domain's contacts from this index on for a later pass. False if there are too many passes.
    mutating func postpone(_ domain: String, from index: Int) -> Bool {
        guard passes?.count ?? 0 < BroadcastCursor.maximumPasses else { return false }
        passes = passes ?? [BroadcastCursor.otherDomainsPassKey: index]
        passes?[domain] = index
        return true
    }

    mutating func advance(_ pass: String, to index: Int, contacts: Int) {
        passes?[pass] = index < contacts || pass == BroadcastCursor.otherDomainsPassKey ? index : nil
        guard passes == [BroadcastCursor.otherDomainsPassKey: contacts] else { return }
        // A contact that was removed while it was postponed has no domain, so no pass has counted it.
        (passes, removed) = (nil, removed + contacts - processedContactCount)
    }
}

extension BroadcastCursor {
    init(encoded: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(encoded)
        func next() throws(MalformedBytes) -> Int { Int(UInt32(clamping: try reader.readVarint())) }
        try self.init(queued: next(), unsubscribed: next(), suppressed: next(), removed: next(), failed: next())
        while !reader.isAtEnd {
            let (domain, index) = try (reader.readText(), next())
            passes = (passes ?? [:]).merging([domain: index]) { $1 }
        }
    }
}
