internal import Journal
internal import Primitives

/// Finds *twins*: messages that a client has submitted twice, and that were accepted under two ids.
struct DuplicateAcceptDetector: Sendable {
    private struct Sighting {
        let at: Instant
        let shortID: UInt32
        /// A hash of the Message-ID. It tells apart identical API requests without a key, which are separate messages.
        let messageIDHash: UInt16
        var hasDuplicate = false
    }

    /// The most entries that fit a table of 2¹⁶ buckets.
    private static let generationSize = 49_000

    private var currentGeneration: [UInt64: Sighting] = [:]
    private var previousGeneration: [UInt64: Sighting] = [:]

    /// Returns true if the message has a twin.
    mutating func add(_ entry: RecentAccepts.Entry, messageID: [UInt8]) -> Bool {
        let key = entry.fingerprint.low
        var new = Sighting(
            at: entry.at, shortID: entry.shortID,
            messageIDHash: entry.fingerprint.kind == .key
                ? 0 : UInt16(truncatingIfNeeded: caseInsensitiveHash(messageID) >> 32))
        if let known = self[key], known.messageIDHash == new.messageIDHash,
            entry.at - known.at < RecentAccepts.retention
        {
            guard known.shortID != new.shortID else { return false }
            new.hasDuplicate = true
        }
        if currentGeneration.count == DuplicateAcceptDetector.generationSize {
            swap(&previousGeneration, &currentGeneration)
            currentGeneration.removeAll(keepingCapacity: true)
        }
        currentGeneration[key] = new
        return new.hasDuplicate
    }

    func hasDuplicate(_ entry: RecentAccepts.Entry) -> Bool { self[entry.fingerprint.low]?.hasDuplicate == true }

    /// Forgets an accept that will never be delivered, so that its client's retry is no twin.
    mutating func forget(_ entry: RecentAccepts.Entry) {
        let key = entry.fingerprint.low
        guard let known = self[key], known.shortID == entry.shortID, !known.hasDuplicate else { return }
        (currentGeneration[key], previousGeneration[key]) = (nil, nil)
    }

    private subscript(key: UInt64) -> Sighting? { currentGeneration[key] ?? previousGeneration[key] }
}

extension RecentAccepts.Entry {
    fileprivate var shortID: UInt32 { UInt32(truncatingIfNeeded: id.ulid.low) }
}
