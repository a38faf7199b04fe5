package import Primitives
package import Store

/// The responses to keyed requests that are in this node's journals, on their way to the store (`store.md`, 'Noted responses').
/// It does no I/O.
///
/// A batch takes these steps: `beginBatch`, write `unstored`, `recordStored`, wait until a majority has the write, `endBatch`.
package struct NotedResponses: Sendable {
    package static let maximumUnstored = 50_000

    private var entries: [String: StoreEntry] = [:]
    /// The offset of each journal's first note in the current batch, and since that began.
    private var batchOffsets: [JournalID: UInt64] = [:]
    private var laterOffsets: [JournalID: UInt64] = [:]

    package init() {}

    package mutating func add(_ entry: StoreEntry, in journal: JournalID, at offset: UInt64) {
        if entries[entry.key].map(entry.supersedes) ?? true { entries[entry.key] = entry }
        laterOffsets[journal] = min(offset, laterOffsets[journal] ?? .max)
    }

    /// Look here before the store, or a response that moves in between is missed.
    package func entry(_ name: String, at now: WallTime) -> StoreEntry? {
        entries[name].flatMap { $0.isVisible(at: now) ? $0 : nil }
    }

    /// The journal must keep its notes from this offset on, because a majority of the stores may lack them.
    package func firstNeededOffset(in journal: JournalID) -> UInt64 {
        min(batchOffsets[journal] ?? .max, laterOffsets[journal] ?? .max)
    }

    /// The entries that this node's store may lack.
    package var unstored: some Collection<StoreEntry> & Sendable { entries.values }

    /// Includes the notes of a batch that did not end. Returns false if there is nothing to do.
    package mutating func beginBatch() -> Bool {
        batchOffsets.merge(laterOffsets, uniquingKeysWith: min)
        laterOffsets = [:]
        return !batchOffsets.isEmpty
    }

    package mutating func recordStored(_ stored: [StoreEntry]) {
        for entry in stored where entries[entry.key] == entry { entries[entry.key] = nil }
        // Free the capacity, which can be large after a start.
        if entries.isEmpty { entries = [:] }
    }

    package mutating func endBatch() { batchOffsets = [:] }

    /// Bounds the memory while the store fails, and returns how many responses were dropped, if any. Only nodes with a working
    /// store write notes, and each stores them all, so a node has this many only if another has them too.
    package mutating func dropIfFull() -> Int? {
        guard entries.count > NotedResponses.maximumUnstored else { return nil }
        return exchange(&self, with: NotedResponses()).entries.count
    }
}
