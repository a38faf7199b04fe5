internal import Journal
internal import Primitives

/// Finds *twins*: messages that a client has submitted twice, and that were accepted under two ids.
struct Twins: Sendable {
    private struct Sighting {
        let at: Instant
        let message: UInt32
        /// A hash of the Message-ID. It tells apart identical API requests without a key, which are separate messages.
        let name: UInt16
        var hasTwin = false
    }

    /// The most entries that fit a table of 2¹⁶ buckets.
    private static let generationSize = 49_000

    private var newer: [UInt64: Sighting] = [:]
    private var older: [UInt64: Sighting] = [:]

    /// Returns true if the message has a twin.
    mutating func add(_ entry: RecentAccepts.Entry, messageID: [UInt8]) -> Bool {
        let key = entry.fingerprint.low
        var new = Sighting(
            at: entry.at, message: entry.shortID,
            name: entry.fingerprint.kind == .key ? 0 : UInt16(truncatingIfNeeded: nameKey(messageID) >> 32))
        if let known = self[key], known.name == new.name, entry.at - known.at < RecentAccepts.memory {
            guard known.message != new.message else { return false }
            new.hasTwin = true
        }
        if newer.count == Twins.generationSize {
            swap(&older, &newer)
            newer.removeAll(keepingCapacity: true)
        }
        newer[key] = new
        return new.hasTwin
    }

    func hasTwin(_ entry: RecentAccepts.Entry) -> Bool { self[entry.fingerprint.low]?.hasTwin == true }

    /// Forgets an accept that will never be delivered, so that its client's retry is no twin.
    mutating func forget(_ entry: RecentAccepts.Entry) {
        let key = entry.fingerprint.low
        guard let known = self[key], known.message == entry.shortID, !known.hasTwin else { return }
        (newer[key], older[key]) = (nil, nil)
    }

    private subscript(key: UInt64) -> Sighting? { newer[key] ?? older[key] }
}

extension RecentAccepts.Entry {
    fileprivate var shortID: UInt32 { UInt32(truncatingIfNeeded: id.ulid.low) }
}
