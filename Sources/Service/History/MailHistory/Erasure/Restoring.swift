package import Primitives

// Support for `baton restore`, in addition to segment copying.

extension MailHistory {
    /// Whether the address was erased at or after this time. The erasures must be loaded.
    package func isErased(_ address: String, since time: WallTime) -> Bool {
        erasures.erasureTime(of: address).map { time <= $0 } ?? false
    }
}

extension SegmentRows {
    /// Removes the unfinished recipients of messages that are queued again under new ids, and so get new rows.
    package mutating func removeUnfinished(of ids: Set<ULID>) {
        rows.removeAll { row in row.mailRow.map { !$0.state.isFinal && ids.contains($0.id.ulid) } ?? false }
    }
}
