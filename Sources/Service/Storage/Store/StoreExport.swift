package import Primitives
package import SQLiteDatabase

/// A page of the change log, for a backup. Merging all pages, in any order, restores the store as of the last page's export.
package struct StoreExport: Sendable {
    /// Where a page starts. Like a peer's replication cursor, it stays usable if the store file is replaced.
    package struct Cursor: Hashable, Sendable {
        package var session: Int64
        package var position: Int64

        package init(session: Int64, position: Int64) {
            self.session = session
            self.position = position
        }
    }

    /// The entries in the replication encoding, including removal markers.
    package var encodedEntries: [UInt8]
    /// Where the next page starts; nil after the last page.
    package var next: Cursor?

    package static func encode(_ entries: [StoreEntry]) -> [UInt8] {
        var writer = ByteWriter()
        for entry in entries { entry.write(to: &writer) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(MalformedBytes) -> [StoreEntry] {
        var reader = ByteReader(bytes)
        var entries: [StoreEntry] = []
        while !reader.isAtEnd { entries.append(try StoreEntry(from: &reader)) }
        return entries
    }
}

extension StoreFile {
    package var headPosition: Int64 { logState.head.position }

    /// How far the log of each peer has been applied.
    package var appliedPositionsByPeer: [String: Int64] { logState.cursorsByPeer.mapValues(\.position) }

    package func export(after cursor: StoreExport.Cursor, bytes: Int) throws(DatabaseError) -> StoreExport {
        let page = try changes(after: cursor, bytes: bytes)
        return StoreExport(encodedEntries: StoreExport.encode(page.entries), next: page.isLast ? nil : page.end)
    }

    /// The next page of this node's log.
    package func changes(
        after cursor: StoreExport.Cursor, bytes: Int
    ) throws(DatabaseError) -> (entries: [StoreEntry], end: StoreExport.Cursor, isLast: Bool) {
        let after = ChangeLogCursor(session: cursor.session, position: cursor.position)
        // A page omits the entries that came from the requester. Use an id that matches none: sessions are odd, local writes are 0.
        let nobody: Int64 = 2
        var page = StorePage(
            startCursor: after, requesterSession: nobody, senderSession: 0, endPosition: headPosition,
            head: logState.head,
            entries: [])
        try fill(&page, after: logState.position(of: after), bytes: bytes)
        return (
            page.entries, .init(session: page.endCursor.session, position: page.endCursor.position),
            page.endCursor == page.head
        )
    }
}

/// Follows the entries of one range of keys in the order of this node's log.
extension StoreFile {
    /// The most rows of the log that one call walks through.
    private static let maximumRowsPerScan: Int64 = 20_000
    /// One call reads no further entry after this many bytes, because its caller may need only the first.
    private static let bytesPerRead = 64 << 10

    package var endCursor: StoreExport.Cursor { .init(session: logState.head.session, position: headPosition) }

    /// For each peer, a position in its log up to which this node has every entry.
    package var peerCursors: [String: StoreExport.Cursor] {
        logState.cursorsByPeer.mapValues { .init(session: $0.session, position: $0.position) }
    }

    /// The cursor's position in this file's log; nil if the cursor comes from another store file.
    package func position(of cursor: StoreExport.Cursor) -> Int64? {
        logState.lastPositionBySession[cursor.session].map { min($0, cursor.position) }
    }

    /// Returns the next entries after a log position. `end` is the position reached, which is `headPosition` if there are no more.
    package func entries(in collection: String, keys: Range<String>, afterPosition after: Int64, limit: Int)
        throws(DatabaseError) -> (entries: [(position: Int64, entry: StoreEntry)], end: Int64)
    {
        let condition = "collection = ? AND key >= ? AND key < ? AND position > ?"
        let values: [Database.Value] = [
            .text(collection), .text(keys.lowerBound), .text(keys.upperBound), .integer(after),
        ]
        var positions: [Int64] = []
        var end = min(headPosition, after + StoreFile.maximumRowsPerScan)
        try database.run(
            "SELECT position FROM entries NOT INDEXED WHERE \(condition) AND position <= ? ORDER BY position LIMIT ?",
            values + [.integer(end), .integer(Int64(limit))]
        ) { positions.append($0.integer(0)) }
        if positions.isEmpty, end < headPosition {
            // Few log entries are in this key range, so the key index finds the next one faster than a scan.
            try database.run("SELECT min(+position) FROM entries INDEXED BY entries_by_key WHERE \(condition)", values)
            {
                end = $0.isNull(0) ? headPosition : $0.integer(0) - 1
            }
        }
        var entries: [(position: Int64, entry: StoreEntry)] = []
        var room = StoreFile.bytesPerRead
        for position in positions {
            guard room > 0 else { return (entries, position - 1) }
            for entry in try select("position = ?", [.integer(position)]) {
                entries.append((position, entry))
                room -= entry.value.count
            }
        }
        return (entries, positions.count == limit ? positions[limit - 1] : end)
    }
}
