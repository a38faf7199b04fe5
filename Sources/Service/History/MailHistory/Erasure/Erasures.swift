internal import Glibc
internal import Platform
package import Primitives
internal import SMTP
internal import Synchronization

/// The erased addresses, stored as keyed hashes. They keep an address's earlier mail out of the history when journals are reread or
/// segments are copied from another node. Mail that is accepted after the erasure is recorded as usual.
///
/// Each entry includes its hash key, so it stays valid on any node and in any cluster. A new key is used only when there are no
/// entries yet. A cluster therefore has one key, or very few, and checking an address costs one HMAC per key.
package final class Erasures: Sendable {
    package struct Entry: Codable, Hashable, Sendable {
        package var hash: String
        /// The time of the erasure, in milliseconds since 1970.
        package var time: Int64
        package var key: String

        package init(hash: String, time: Int64, key: String) { (self.hash, self.time, self.key) = (hash, time, key) }

        /// Identifies the erasure without revealing the address.
        package var id: String { "\(hash)-\(time)" }
    }

    /// The progress of one erasure on this node.
    package enum Progress: Sendable { case unknown, pending, unswept, complete }

    private struct State {
        var entries: [String: Entry] = [:]
        var hashKeys: Set<String> = []
        /// The hashes of erasures that may not have been applied to every history database yet.
        var hashesPendingInHistory: Set<String> = []
        /// The hashes of erasures that may not have been applied to the other files in the data directory yet.
        var hashesPendingInOtherFiles: Set<String> = []
        var latestErasureMilliseconds = Int64.min
        var isLoaded = false

        mutating func add(_ entry: Entry, isPending: Bool = true, isSwept: Bool = false) {
            entries[entry.hash] = entry
            hashKeys.insert(entry.key)
            latestErasureMilliseconds = max(latestErasureMilliseconds, entry.time)
            if isPending { hashesPendingInHistory.insert(entry.hash) }
            if !isSwept { hashesPendingInOtherFiles.insert(entry.hash) }
        }
    }

    static let fileName = "erasures.db"
    /// Replaces the local part of an erased address in a row.
    static let erasedLocalPart = "erased"
    /// Replaces erased text in trace files. No valid address begins with it.
    package static let erasedTextMarker = "<erased>"

    private let path: String
    private let legacyHashKey: String
    private let initialHashKey = hexadecimal(randomBytes(32))
    private let state = Mutex(State())
    /// Held while the file is read or written, so that `state` is never locked during I/O.
    private let fileLock = Mutex(())

    init(path: String, cluster: String) {
        self.path = path
        legacyHashKey = "history erasure \(cluster)"
    }

    // MARK: Storage

    private func open() throws(DatabaseError) -> Database {
        let database = try Database(path, .create)
        try database.execute(
            """
            PRAGMA synchronous = FULL;
            CREATE TABLE IF NOT EXISTS erasures (
                hash TEXT PRIMARY KEY, time INTEGER NOT NULL, is_pending INTEGER NOT NULL, key TEXT NOT NULL,
                is_swept INTEGER NOT NULL) WITHOUT ROWID;
            """)
        // The first format had no keys: its hashes were derived from the cluster's name.
        guard try database.queryInteger("SELECT count(*) FROM pragma_table_info('erasures') WHERE name = 'key'") == 0
        else {
            return database
        }
        try database.transaction { () throws(DatabaseError) in
            try database.execute(
                """
                ALTER TABLE erasures ADD COLUMN key TEXT NOT NULL DEFAULT '';
                ALTER TABLE erasures ADD COLUMN is_swept INTEGER NOT NULL DEFAULT 0;
                """)
            try database.run("UPDATE erasures SET key = ?", [.text(legacyHashKey)])
        }
        return database
    }

    /// Loads the entries from the file, unless they are loaded already.
    package func load() throws(DatabaseError) {
        guard !state.withLock({ $0.isLoaded }) else { return }
        try fileLock.withLock { _ throws(DatabaseError) in
            guard !state.withLock({ $0.isLoaded }) else { return }
            var loaded = State(isLoaded: true)
            if access(path, F_OK) == 0 {
                try open().run("SELECT hash, time, key, is_pending, is_swept FROM erasures") { row in
                    loaded.add(
                        Entry(hash: row.text(0), time: row.integer(1), key: row.text(2)),
                        isPending: row.integer(3) == 1, isSwept: row.integer(4) == 1)
                }
            }
            state.withLock { [loaded] in $0 = loaded }
        }
    }

    /// Stores entries and returns whether any was new. New entries are pending until `markPendingApplied`, and unswept
    /// until `markSwept`.
    @discardableResult
    package func add(_ entries: [Entry]) throws(DatabaseError) -> Bool {
        try load()
        return try fileLock.withLock { _ throws(DatabaseError) in
            let new = state.withLock { state in entries.filter { $0.time > state.entries[$0.hash]?.time ?? .min } }
                .sorted { $0.time < $1.time }
            guard !new.isEmpty else { return false }
            let database = try open()
            try database.transaction { () throws(DatabaseError) in
                for entry in new {
                    try database.run(
                        "INSERT OR REPLACE INTO erasures VALUES (?, ?, 1, ?, 0)",
                        [.text(entry.hash), .integer(entry.time), .text(entry.key)])
                }
            }
            state.withLock { state in for entry in new { state.add(entry) } }
            return true
        }
    }

    // MARK: Progress

    package var hasPendingHistoryErasures: Bool { state.withLock { !$0.hashesPendingInHistory.isEmpty } }

    /// Records that the pending erasures have been applied to every history database.
    package func markPendingApplied() throws(DatabaseError) {
        guard hasPendingHistoryErasures else { return }
        try fileLock.withLock { _ throws(DatabaseError) in
            try open().run("UPDATE erasures SET is_pending = 0 WHERE is_pending")
            state.withLock { $0.hashesPendingInHistory = [] }
        }
    }

    /// The erasures that may not have been applied to the journals, the trace files, and the stores.
    package var unsweptEntries: Set<Entry> {
        state.withLock { state in Set(state.hashesPendingInOtherFiles.compactMap { state.entries[$0] }) }
    }

    /// Marks these erasures as swept. An address that was erased again in the meantime stays unswept.
    package func markSwept(_ entries: Set<Entry>) throws(DatabaseError) {
        try fileLock.withLock { _ throws(DatabaseError) in
            let hashes = entries.intersection(unsweptEntries).map(\.hash)
            let database = try open()
            try database.transaction { () throws(DatabaseError) in
                for hash in hashes {
                    try database.run("UPDATE erasures SET is_swept = 1 WHERE hash = ?", [.text(hash)])
                }
            }
            state.withLock { $0.hashesPendingInOtherFiles.subtract(hashes) }
        }
    }

    /// Returns nil if `id` is not a valid `Entry.policyID`.
    package func progress(of id: String) -> Progress? {
        guard let (hash, digits) = id.split(atLast: "-"), let time = Int64(digits) else { return nil }
        return state.withLock { state in
            guard let entry = state.entries[hash], entry.time >= time else { return .unknown }
            return state.hashesPendingInHistory.contains(hash)
                ? .pending : state.hashesPendingInOtherFiles.contains(hash) ? .unswept : .complete
        }
    }

    // MARK: Exchange

    /// A checksum of the entries, which nodes compare to detect differences.
    package var digest: String {
        let entries = state.withLock { $0.entries }
        let sum = entries.values.reduce(Int64(0)) { $0 &+ $1.time &+ (Int64($1.hash.prefix(15), radix: 16) ?? 0) }
        return "\(entries.count):\(sum)"
    }

    /// Returns one page of entries, sorted by hash.
    package func entries(after hash: String, limit: Int) -> [Entry] {
        Array(state.withLock { $0.entries }.values.filter { $0.hash > hash }.sorted { $0.hash < $1.hash }.prefix(limit))
    }

    // MARK: Matching

    /// The key for new entries. Call `load` first.
    package var currentHashKey: String { state.withLock { $0.hashKeys.min() } ?? initialHashKey }

    package func entry(for address: String, at time: WallTime, key: String? = nil) -> Entry {
        let key = key ?? currentHashKey
        return Entry(hash: Erasures.hash(canonicalAddress(address), key: key), time: time.milliseconds, key: key)
    }

    package static func hash(_ address: String, key: String) -> String {
        hexadecimal(Array(hmacSHA256(key: Array(key.utf8), Array(address.utf8)).prefix(16)))
    }

    /// The time of the latest erasure of this address; nil if it was never erased.
    func erasureTime(of address: String) -> WallTime? {
        guard address.contains(bytes: "@") else { return nil }
        // Older entries hashed the address as it was spelled.
        let spellings = spellings(of: address)
        let hashes = state.withLock { $0.hashKeys }.flatMap { key in spellings.map { Erasures.hash($0, key: key) } }
        return state.withLock { state in hashes.compactMap { state.entries[$0]?.time }.max() }
            .map { WallTime(milliseconds: $0) }
    }

    /// Whether an erasure of this address applies to mail that was accepted at `time`.
    package func appliesToAddress(_ address: String, at time: WallTime) -> Bool {
        mayAffectMailAcceptedAt(time) && self.erasureTime(of: address).map { time <= $0 } ?? false
    }

    /// The strings to check for erasure: the whole text, and the words in it that look like addresses.
    static func addressCandidates(in text: String) -> [String] {
        guard text.contains(bytes: "@") else { return [] }
        let words = text.utf8.split { $0 <= 0x20 || "<>()[],;:\"".utf8.contains($0) }.filter { $0.contains(0x40) }
        // These characters are valid in an address, but also separate it from a label or the rest of a URL.
        let values = words.flatMap { $0.split { "=/&?".utf8.contains($0) } }.filter { $0.contains(0x40) }
        let found = (words + values).map { word in
            String(decoding: word, as: UTF8.self).trimmingScalars { ".'!?".unicodeScalars.contains($0) }
        }
        return Array(Set(found + [text]))
    }

    /// Whether any erasure can affect mail accepted at this time. This check avoids hashing for new mail.
    package func mayAffectMailAcceptedAt(_ time: WallTime) -> Bool {
        state.withLock { time.milliseconds <= $0.latestErasureMilliseconds }
    }

    /// Whether `text` quotes an address whose erasure applies to mail that was accepted at `time`.
    package func hasErasedAddress(in text: String, at time: WallTime) -> Bool {
        mayAffectMailAcceptedAt(time)
            && Erasures.addressCandidates(in: text).contains { appliesToAddress($0, at: time) }
    }

    /// Returns the text, or an empty string if it quotes an erased address.
    package func redacted(_ text: String, at time: WallTime) -> String {
        hasErasedAddress(in: text, at: time) ? "" : text
    }

    package func redacted(_ text: [UInt8], at time: WallTime) -> [UInt8] {
        text.contains(0x40) && hasErasedAddress(in: String(decoding: text, as: UTF8.self), at: time) ? [] : text
    }

    /// Replaces the local part of an erased address with `erasedTextMarker`. The domain stays, because totals are kept by provider.
    package func redacted(address: [UInt8], at time: WallTime) -> [UInt8] {
        guard let at = address.lastIndex(of: 0x40), appliesToAddress(String(decoding: address, as: UTF8.self), at: time)
        else {
            return address
        }
        return Array(Erasures.erasedTextMarker.utf8) + address[at...]
    }

    /// Whether `redacted(address:at:)` has replaced this address.
    package static func hasErasureMarker(_ address: some Sequence<UInt8>) -> Bool {
        address.starts(with: erasedTextMarker.utf8)
    }

    /// Replaces a login name that is an erased address with a pseudonym, under which its totals are kept.
    func redacted(user: String, at time: WallTime) -> String {
        guard mayAffectMailAcceptedAt(time), let erased = self.erasureTime(of: user), time <= erased else {
            return user
        }
        return Erasures.pseudonym(erased)
    }

    static func pseudonym(_ erased: WallTime) -> String { "\(erasedLocalPart) \(erased.milliseconds)" }

    /// Redacts one row in the same way as `MailHistory.erase` redacts a file.
    func redact(_ row: inout MailRow) {
        let time = row.acceptedAt
        let (isSenderMarked, isMarked) = (
            Erasures.hasErasureMarker(row.sender.utf8), Erasures.hasErasureMarker(row.localPart.utf8)
        )
        guard isSenderMarked || isMarked || mayAffectMailAcceptedAt(time) else { return }
        let isSender = isSenderMarked || appliesToAddress(row.sender, at: time)
        if isSender { row.sender = Erasures.erasedLocalPart }
        if isSender || isMarked || appliesToAddress(row.address, at: time) {
            (row.localPart, row.size, row.messageID, row.subject, row.reply) = (Erasures.erasedLocalPart, 0, "", "", "")
        }
        row.user = redacted(user: row.user, at: time)
        row.messageID = redacted(row.messageID, at: time)
        row.subject = redacted(row.subject, at: time)
        row.reply = redacted(row.reply, at: time)
    }
}

extension MailRow {
    /// Whether the row's address was erased. Such a row stays until its outcome is counted. A size of 0 distinguishes the row from
    /// mail to a real address `erased@…`.
    var isErased: Bool { size == 0 && localPart == Erasures.erasedLocalPart }
}
