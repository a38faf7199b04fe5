internal import Primitives

/// Converts between a day's tables and rows or totals.
extension MailRow {
    static let columns = """
        id, domain, local, sender, user, size, message_id, subject, state, upstream, delay, code, reply, tries, was_deferred,
        is_complaint, is_report
        """

    /// Decodes a row. Fields stored in the table `names` hold their keys until `Database.resolveNames` is called.
    init(_ row: Database.Row, recipient: UInt32) {
        let id = MessageID(ULID(bytes: row.blob(0)))
        self.init(
            id: id, recipientIndex: recipient, localPart: row.text(2), domain: row.text(1), sender: row.text(3),
            user: row.text(4),
            size: UInt64(max(0, row.integer(5))), messageID: row.text(6),
            changedAt: id.ulid.time + .milliseconds(row.integer(10)))
        subject = row.text(7)
        state = State(rawValue: Int(row.integer(8))) ?? .waiting
        upstream = row.text(9)
        code = Int(row.integer(11))
        reply = row.text(12)
        tries = UInt32(truncatingIfNeeded: row.integer(13))
        wasDeferred = row.integer(14) == 1
        isComplaint = row.integer(15) == 1
        isGeneratedDSN = row.integer(16) == 1
    }
}

extension SumKey {
    static let matchConditionSQL =
        "journal = ? AND hour = ? AND provider = ? AND upstream = ? AND user = ? AND cause = ?"

    /// Reads the first five columns.
    init(_ row: Database.Row) {
        self.init(
            hour: Int(row.integer(0)), provider: row.text(1), upstream: row.text(2), user: row.text(3),
            cause: row.text(4))
    }

    func conditionValues(in journal: Int64) -> [Database.Value] {
        [.integer(journal), .integer(Int64(hour)), .text(provider), .text(upstream), .text(user), .text(cause)]
    }
}

extension OutcomeSums {
    static let columns = "accepted, delivered, deferred, bounced, suppressed, cancelled, delays, example"

    /// - Parameter first: The index of the column `accepted`.
    init(_ row: Database.Row, from first: Int32) {
        self.init()
        accepted = Int(row.integer(first))
        delivered = Int(row.integer(first + 1))
        deferred = Int(row.integer(first + 2))
        bounced = Int(row.integer(first + 3))
        suppressed = Int(row.integer(first + 4))
        cancelled = Int(row.integer(first + 5))
        delays.add(encoded: row.blob(first + 6))
        exampleReply = row.text(first + 7)
    }
}

extension Database {
    /// Replaces the name keys in freshly read rows with the texts from the table `names`.
    func resolveNames(in rows: inout [MailRow]) throws(DatabaseError) {
        var names: [Int64: String] = [:]
        for index in rows.indices {
            for path in [\MailRow.domain, \.sender, \.user, \.upstream] as [WritableKeyPath<MailRow, String>] {
                guard let key = Int64(rows[index][keyPath: path]) else { continue }
                if names[key] == nil {
                    try run("SELECT text FROM names WHERE key = ?", [.integer(key)]) { names[key] = $0.text(0) }
                }
                rows[index][keyPath: path] = names[key] ?? ""
            }
        }
    }

    /// Adds to a segment's totals.
    func add(_ added: OutcomeSums, _ key: SumKey, journal: Int64) throws(DatabaseError) {
        let place = key.conditionValues(in: journal)
        var sums = OutcomeSums()
        try run("SELECT \(OutcomeSums.columns) FROM sums WHERE \(SumKey.matchConditionSQL)", place) {
            sums = OutcomeSums($0, from: 0)
        }
        sums.add(added)
        let counts = [sums.accepted, sums.delivered, sums.deferred, sums.bounced, sums.suppressed, sums.cancelled]
        try run(
            "INSERT OR REPLACE INTO sums VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            place + counts.map { .integer(Int64($0)) } + [.blob(sums.delays.encoded), .textOrNull(sums.exampleReply)])
    }
}
