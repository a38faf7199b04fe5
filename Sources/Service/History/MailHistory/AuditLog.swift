package import Primitives
package import Store

/// An administrative action.
package struct AuditEntry: Codable, Hashable, Sendable {
    /// A ULID, so that ids are unique and sort by time.
    package var id: String
    package var time: String
    package var by: String
    /// The client's address, or `socket` for the node's local socket.
    package var from: String
    /// The node that received the command.
    package var node: String
    /// The command's name, such as `queue cancel`.
    package var action: String
    package var subject: String
    /// The number of affected messages or entries; nil if the action has no such count.
    package var count: Int?
    package var reason: String

    /// Longer texts are cut, so that an entry always fits into a request to another node.
    package static let maximumTextBytes = 4096

    package init(
        id: ULID, by: String, from: String, node: String, action: String, subject: String, count: Int?, reason: String
    ) {
        self.id = id.description
        time = id.time.rfc3339
        self.by = by.truncated(toBytes: AuditEntry.maximumTextBytes)
        self.from = from.truncated(toBytes: AuditEntry.maximumTextBytes)
        self.node = node.truncated(toBytes: AuditEntry.maximumTextBytes)
        self.action = action.truncated(toBytes: AuditEntry.maximumTextBytes)
        self.subject = subject.truncated(toBytes: AuditEntry.maximumTextBytes)
        self.count = count
        self.reason = reason.truncated(toBytes: AuditEntry.maximumTextBytes)
    }
}

/// A list of the messages that a queue action affected, if its `AuditEntry` does not name them. A large action has several lists.
package struct AuditedMessages: Codable, Hashable, Sendable {
    /// Keeps a list below the limit of 256 KiB for a request between nodes.
    private static let maximumIDsPerList = 4000

    /// The id of the `AuditEntry`.
    var entry: String
    /// The message ids, sorted.
    var ids: [String]

    /// Identifies the list, and sorts by the time of its action.
    package var key: String { entry + (ids.first ?? "") }

    /// Whether the list is well formed, and small enough for a request between nodes.
    package var isValid: Bool {
        ids.count <= Self.maximumIDsPerList && ULID(text: entry) != nil && ids.allSatisfy { $0.utf8.count <= 60 }
    }

    package static func lists(of ids: [String], for entry: AuditEntry) -> [AuditedMessages] {
        let ids = ids.sorted()
        return stride(from: 0, to: ids.count, by: maximumIDsPerList).map {
            AuditedMessages(entry: entry.id, ids: Array(ids[$0...].prefix(maximumIDsPerList)))
        }
    }
}

/// The audit log in its store (`store.md`, 'Expiring stores').
package struct AuditLog: Sendable {
    package struct Query: Hashable, Sendable {
        package var since = WallTime(milliseconds: 0)
        /// Matches only entries with a lower id than this.
        package var beforeID: String?
        package var by: String?
        /// Matches a substring of the action, subject or reason, or a prefix of an affected message's id.
        package var text: String?
        package var limit = 100
        package init() {}

        /// `text` normalized to a prefix of a stored message id, or nil if it cannot be one. It may be in lower case or a UUID.
        var idPrefix: String? {
            guard let text, text.utf8.count >= AuditLog.minimumIDPrefixLength else { return nil }
            return ULID.range(prefix: text).map { String($0.lowerBound.description.prefix(text.utf8.count)) }
        }
    }

    static let retentionPeriod = Duration.days(400)
    /// The minimum length of a message id prefix. A shorter text is more likely a word or a number.
    private static let minimumIDPrefixLength = 10

    fileprivate static let actionCollection = "actions"
    fileprivate static let messageListCollection = "messages"

    private let store: Store

    package init(_ store: Store) { self.store = store }

    /// A key that sorts before all entries and message lists of this time.
    package static func firstKey(at time: WallTime) -> String {
        ULID(high: UInt64(max(0, time.milliseconds)) << 16, low: 0).description
    }

    /// Stores the entries and message lists, skipping those that are stored already.
    package func add(_ entries: [AuditEntry], _ lists: [AuditedMessages]) async throws(DatabaseError) {
        try await store.merge(entries.compactMap(\.storeEntry) + lists.compactMap(\.storeEntry))
    }

    /// Returns message lists in key order, starting at `key` or the next higher key.
    package func messageLists(from key: String, limit: Int) async throws(DatabaseError) -> [AuditedMessages] {
        try await store.read { file throws(DatabaseError) in
            try file.entries([key], in: AuditLog.messageListCollection)
                + file.entries(
                    in: AuditLog.messageListCollection, after: key, before: "~", descending: false, limit: limit)
        }.get().prefix(limit).map { entry in
            AuditedMessages(
                entry: String(entry.key.prefix(ULID.textSize)),
                ids: entry.value.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) })
        }
    }

    /// Returns the matching entries, newest first.
    package func find(_ query: Query) async throws(DatabaseError) -> [AuditEntry] {
        let (first, text, prefix) = (AuditLog.firstKey(at: query.since), query.text?.lowercased(), query.idPrefix)
        let listed = if let prefix { try await entryIDs(listing: prefix, since: first) } else { Set<String>() }
        func matches(_ entry: AuditEntry) -> Bool {
            guard entry.by == query.by ?? entry.by else { return false }
            guard let text, !listed.contains(entry.id) else { return true }
            return "\(entry.action) \(entry.subject) \(entry.reason)".lowercased().contains(bytes: text)
                || prefix.map { entry.subject.contains(bytes: $0) } ?? false
        }
        var (found, next) = ([AuditEntry](), Optional(query.beforeID ?? "~"))
        while let before = next, found.count < query.limit {
            let page = try await store.read { file throws(DatabaseError) in
                try file.entries(
                    in: AuditLog.actionCollection, after: first, before: before, descending: true, limit: 500)
            }.get()
            found += try page.map { entry throws(DatabaseError) in try AuditEntry(entry) }.filter(matches)
            next = page.last?.key
        }
        return Array(found.prefix(query.limit))
    }

    /// The ids of the entries whose lists have a message id with this prefix.
    private func entryIDs(listing prefix: String, since first: String) async throws(DatabaseError) -> Set<String> {
        var (found, next) = (Set<String>(), Optional(first))
        while let after = next {
            let page = try await store.read { file throws(DatabaseError) in
                try file.entries(
                    in: AuditLog.messageListCollection, after: after, before: "~", descending: false, limit: 20)
            }.get()
            for list in page where String(decoding: list.value, as: UTF8.self).contains(bytes: prefix) {
                found.insert(String(list.key.prefix(ULID.textSize)))
            }
            next = page.last?.key
        }
        return found
    }
}

extension AuditEntry {
    /// The entry in its stored form; nil if the id is malformed.
    var storeEntry: StoreEntry? {
        var writer = ByteWriter()
        for text in [by, from, node, action, subject, count.map(String.init) ?? "", reason] { writer.writeString(text) }
        return StoreEntry(id, in: AuditLog.actionCollection, writer.bytes, ofAction: id)
    }

    fileprivate init(_ entry: StoreEntry) throws(DatabaseError) {
        var reader = ByteReader(entry.value)
        guard let id = ULID(text: entry.key), let texts = try? (0..<7).map({ _ in try reader.readText() }) else {
            throw .invalid("the audit entry \(entry.key) is malformed")
        }
        self.init(
            id: id, by: texts[0], from: texts[1], node: texts[2], action: texts[3], subject: texts[4],
            count: Int(texts[5]),
            reason: texts[6])
    }
}

extension AuditedMessages {
    var storeEntry: StoreEntry? {
        StoreEntry(key, in: AuditLog.messageListCollection, Array(ids.joined(separator: " ").utf8), ofAction: entry)
    }
}

extension StoreEntry {
    /// Derives the timestamp from the action's id, so that all nodes create identical store entries.
    fileprivate init?(_ key: String, in collection: String, _ value: [UInt8], ofAction id: String) {
        guard let time = ULID(text: id)?.time else { return nil }
        self.init(
            collection: collection, key: key, value: value, expiry: time + AuditLog.retentionPeriod, writtenAt: time)
    }
}
