internal import Glibc
package import Primitives
internal import Synchronization

/// The addresses that were erased from the history, as salted hashes. They keep a person's earlier mail out when journals are
/// read again or segments are copied from another node. Later mail is recorded as usual.
package final class Erasures: Sendable {
    package struct Entry: Codable, Hashable, Sendable {
        package var hash: String
        /// Milliseconds since 1970.
        package var time: Int64
    }

    private struct State {
        var times: [String: Int64] = [:]
        /// The hashes of erasures that may not have been applied to every history file yet.
        var pending: Set<String> = []
        var latest = Int64.min
        var isLoaded = false

        mutating func add(_ entry: Entry, isPending: Bool) {
            times[entry.hash] = entry.time
            latest = max(latest, entry.time)
            if isPending { pending.insert(entry.hash) }
        }
    }

    static let fileName = "erasures.db"
    /// Replaces the local part of an erased address.
    static let placeholder = "erased"

    private let path: String
    private let salt: [UInt8]
    private let state = Mutex(State())

    init(path: String, salt: String) {
        self.path = path
        self.salt = Array("history erasure \(salt)".utf8)
    }

    // MARK: Storage, for the writer's thread

    private func open() throws(DatabaseError) -> Database {
        let database = try Database(path, .create)
        try database.execute(
            """
            PRAGMA synchronous = FULL;
            CREATE TABLE IF NOT EXISTS erasures (
                hash TEXT PRIMARY KEY, time INTEGER NOT NULL, is_pending INTEGER NOT NULL) WITHOUT ROWID;
            """)
        return database
    }

    /// Reads the file, once.
    package func load() throws(DatabaseError) {
        guard !state.withLock({ $0.isLoaded }) else { return }
        var loaded = State(isLoaded: true)
        if access(path, F_OK) == 0 {
            try open().run("SELECT hash, time, is_pending FROM erasures") { row in
                loaded.add(Entry(hash: row.text(0), time: row.integer(1)), isPending: row.integer(2) == 1)
            }
        }
        state.withLock { [loaded] in $0 = loaded }
    }

    /// Returns whether any was new. New entries are pending until `finish`.
    @discardableResult
    package func add(_ entries: [Entry]) throws(DatabaseError) -> Bool {
        try load()
        let new = state.withLock { state in entries.filter { $0.time > state.times[$0.hash] ?? .min } }
        guard !new.isEmpty else { return false }
        let database = try open()
        try database.transaction { () throws(DatabaseError) in
            for entry in new {
                try database.run(
                    "INSERT OR REPLACE INTO erasures VALUES (?, ?, 1)", [.text(entry.hash), .integer(entry.time)])
            }
        }
        state.withLock { state in for entry in new { state.add(entry, isPending: true) } }
        return true
    }

    package var hasPending: Bool { state.withLock { !$0.pending.isEmpty } }

    /// Records that the pending erasures have been applied to every history file.
    package func finish() throws(DatabaseError) {
        guard hasPending else { return }
        try open().run("UPDATE erasures SET is_pending = 0 WHERE is_pending")
        state.withLock { $0.pending = [] }
    }

    // MARK: Exchange

    /// Differs between nodes whose entries differ.
    package var digest: String {
        let times = state.withLock { $0.times }
        let sum = times.reduce(Int64(0)) { $0 &+ $1.value &+ (Int64($1.key.prefix(15), radix: 16) ?? 0) }
        return "\(times.count):\(sum)"
    }

    /// In the order of their hashes.
    package func entries(after hash: String, limit: Int) -> [Entry] {
        state.withLock { $0.times }.filter { $0.key > hash }.sorted { $0.key < $1.key }.prefix(limit)
            .map { Entry(hash: $0.key, time: $0.value) }
    }

    // MARK: Matching

    package func entry(for address: String, at time: WallTime) -> Entry {
        Entry(hash: hash(address), time: time.milliseconds)
    }

    private func hash(_ address: String) -> String {
        hexadecimal(Array(hmacSHA256(key: salt, Array(address.lowercased().utf8)).prefix(16)))
    }

    /// When this address was erased last.
    func time(of address: String) -> WallTime? {
        guard address.contains(bytes: "@") else { return nil }
        let hash = hash(address)
        return state.withLock { $0.times[hash] }.map { WallTime(milliseconds: $0) }
    }

    private func covers(_ address: String, at time: WallTime) -> Bool {
        self.time(of: address).map { time <= $0 } ?? false
    }

    /// The text itself, and the words in it that look like addresses.
    static func candidates(in text: String) -> [String] {
        guard text.contains(bytes: "@") else { return [] }
        let words = text.utf8.split { $0 <= 0x20 || "<>()[],;:\"".utf8.contains($0) }.filter { $0.contains(0x40) }
        return [text]
            + words.map { String(decoding: $0, as: UTF8.self).trimmingScalars { ".'!?".unicodeScalars.contains($0) } }
    }

    /// Whether mail of this time can be affected at all. This keeps hashing off the path of new mail.
    private func mayCover(_ time: WallTime) -> Bool { state.withLock { time.milliseconds <= $0.latest } }

    /// Empty if the text quotes an erased address.
    func redacted(_ text: String, at time: WallTime) -> String {
        mayCover(time) && Erasures.candidates(in: text).contains { covers($0, at: time) } ? "" : text
    }

    /// A login name can be an address, too. Its totals stay under a pseudonym.
    func redacted(user: String, at time: WallTime) -> String {
        guard mayCover(time), let erased = self.time(of: user), time <= erased else { return user }
        return Erasures.pseudonym(erased)
    }

    static func pseudonym(_ erased: WallTime) -> String { "\(placeholder) \(erased.milliseconds)" }

    /// Does to one row what `MailHistory.erase` does to a file.
    func redact(_ row: inout MailRow) {
        let time = row.accepted
        guard mayCover(time) else { return }
        let isSender = covers(row.sender, at: time)
        if isSender { row.sender = Erasures.placeholder }
        if isSender || covers(row.address, at: time) {
            (row.local, row.size, row.messageID, row.subject, row.reply) = (Erasures.placeholder, 0, "", "", "")
        }
        row.user = redacted(user: row.user, at: time)
        row.messageID = redacted(row.messageID, at: time)
        row.subject = redacted(row.subject, at: time)
        row.reply = redacted(row.reply, at: time)
    }
}

extension MailRow {
    /// Whether the row's address was erased. Such a row stays until its outcome is counted. Size 0 distinguishes it from mail to
    /// a real address `erased@…`.
    var isErased: Bool { size == 0 && local == Erasures.placeholder }
}
