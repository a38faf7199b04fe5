package import Primitives

package struct RecordedSubject: Sendable {
    package let text: String
    /// Whether it has the words that were asked for.
    package let isMatch: Bool
}

extension MailHistory {
    /// Whether a search for this text can match a subject.
    package static func hasSearchableWords(_ text: String) -> Bool { SubjectSearch.condition(text) != nil }

    /// The subjects of those messages that have one in the history. They match `words` exactly as in `find`.
    package func subjects(of ids: [MessageID], matching words: String?) throws(DatabaseError) -> [MessageID:
        RecordedSubject]
    {
        let condition = words.flatMap(SubjectSearch.condition) ?? (sql: "0", values: [])
        var subjects: [MessageID: RecordedSubject] = [:]
        for (day, ids) in Dictionary(grouping: ids, by: { RowKey.day(of: $0.ulid.time) }) {
            // The row of the first recipient stands for the message.
            let keys = ids.flatMap { id in (0..<RowKey.maximumCollisionProbes).map { RowKey(id, 0, place: $0).value } }
            try read(day) { file, database throws(DatabaseError) in
                guard file.hasMessages else { return }
                try database.run(
                    """
                    SELECT id, subject, (\(condition.sql)) FROM mail
                    WHERE key IN (SELECT value FROM json_each(?)) AND subject IS NOT NULL
                    """, condition.values + [.text("\(keys)")]
                ) { row in
                    let id = MessageID(ULID(bytes: row.blob(0)))
                    subjects[id] = RecordedSubject(text: row.text(1), isMatch: row.integer(2) == 1)
                }
            }
        }
        return subjects
    }
}
