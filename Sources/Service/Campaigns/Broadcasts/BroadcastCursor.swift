internal import Primitives

/// Counts the contacts processed so far, by outcome. It is stored as the cursor of the broadcast's journal.
package struct BroadcastCursor: Codable, Hashable, Sendable {
    package var queued = 0
    // Contacts that were skipped, by reason.
    package var unsubscribed = 0, suppressed = 0, removed = 0
    /// Contacts whose message could not be rendered, or was rejected.
    package var failed = 0

    /// The index of the next contact.
    package var position: Int { queued + unsubscribed + suppressed + removed + failed }

    var counts: [Int] { [queued, unsubscribed, suppressed, removed, failed] }

    var encoded: [UInt8] {
        var writer = ByteWriter()
        for count in counts { writer.writeVariable(UInt64(count)) }
        return writer.bytes
    }
}

extension BroadcastCursor {
    init(encoded: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(encoded)
        func next() throws(MalformedBytes) -> Int { Int(UInt32(clamping: try reader.readVariable())) }
        try self.init(queued: next(), unsubscribed: next(), suppressed: next(), removed: next(), failed: next())
    }
}
