/// Looks up the notes for incoming reports. It keeps the last file open, because opening one costs far more than a lookup.
struct NoteReader {
    private var openFile: (path: String, database: Database)?

    /// The notes on each subject, in order; nil if the file has no notes.
    mutating func notes(on subjects: [MailNote.RecipientKey], in file: HistoryFile) throws(DatabaseError)
        -> [[MailNote]]?
    {
        // The connection is kept only after a success.
        let open = openFile.take().flatMap { $0.path == file.path ? $0.database : nil }
        let database = if let open { open } else { try Database(file.path, .read) }
        if open == nil, try !database.hasNotes() { return nil }
        let notes = try subjects.map { subject throws(DatabaseError) in try database.notes(on: subject) }
        openFile = (file.path, database)
        return notes
    }

    mutating func close() { openFile = nil }
}
