internal import Glibc
package import Primitives
internal import Synchronization

/// A damaged file that was moved aside: `damaged-TIME-NAME`, renamed to `replaced-TIME-NAME` once other nodes have supplied
/// its content.
package struct QuarantinedFile: Hashable, Sendable {
    package let name: String
    package let originalName: String
    package let isReplaced: Bool
    let time: WallTime

    init?(name: String) {
        let parts = name.split(bytes: "-", maxSplits: 2)
        guard parts.count == 3, ["damaged", "replaced"].contains(parts[0]), let milliseconds = Int64(parts[1]),
            name.hasSuffix(".db")
        else { return nil }
        self.name = name
        originalName = parts[2]
        isReplaced = parts[0] == "replaced"
        time = WallTime(milliseconds: milliseconds)
    }

    /// The day of the original file; nil if it was not a day file.
    package var day: Int? { HistoryFile(name: originalName, in: "")?.day }
}

extension MailHistory {
    /// The maximum number of quarantined copies of one file, since a failing disk can damage every replacement too.
    private static let maximumQuarantinedCopies = 3

    package var quarantinedFiles: [QuarantinedFile] {
        get throws(DatabaseError) { try databaseFileNames().compactMap { QuarantinedFile(name: $0) } }
    }

    package var hasDamage: Bool { damagedFileNames.withLock { !$0.isEmpty } }

    /// The dates whose files are damaged and not replaced yet.
    package var damagedDates: [String] {
        get throws(DatabaseError) {
            let days = damagedFileNames.withLock { $0 }.compactMap { HistoryFile(name: $0, in: directory)?.day }
            let moved = try quarantinedFiles.filter { !$0.isReplaced }.compactMap(\.day)
            return Set(days + moved).sorted().map(MailHistory.date)
        }
    }

    /// If the error reports corruption, marks the file that it names as damaged.
    package func recordDamage(_ error: DatabaseError) {
        // SQLite names a file by its absolute path, which may differ from `directory`.
        guard error.isDamaged, let path = error.description.split(bytes: ".db: ", maxSplits: 1).first,
            let name = path.split(atLast: "/").map({ $0.after + ".db" }), access("\(directory)/\(name)", F_OK) == 0
        else { return }
        damagedFileNames.withLock { _ = $0.insert(name) }
    }

    /// Moves the damaged files aside, and rewinds the read positions so that new files are filled from the journals.
    ///
    /// - Parameter includingRetired: Whether to reread retired journals too. Older releases keep no subjects in their trace
    /// files, so another node's copy of the history is the better source.
    package func quarantineDamagedFiles(now: WallTime, includingRetired: Bool, moved: (String) -> Void)
        throws(DatabaseError)
    {
        // Handle the positions database first, because `resetReadPositions` needs it.
        let names = damagedFileNames.withLock { $0 }.sorted { $0 == HistoryWriter.fileName && $1 != $0 }
        for name in names {
            let path = "\(directory)/\(name)"
            if name == HistoryWriter.fileName {
                // The positions need no quarantine, because reading the journals again rebuilds them.
                try withExclusiveFileAccess { () throws(DatabaseError) in try HistoryFile.remove(path) }
            } else {
                try HistoryWriter.resetReadPositions(in: directory, includingRetired: includingRetired)
                let isKept =
                    try quarantinedFiles.count { $0.originalName == name && !$0.isReplaced }
                    < MailHistory.maximumQuarantinedCopies
                try withExclusiveFileAccess { () throws(DatabaseError) in
                    if isKept { try move(name, to: "damaged-\(now.milliseconds)-\(name)") }
                    try HistoryFile.remove(path)
                }
            }
            damagedFileNames.withLock { _ = $0.remove(name) }
            moved(name)
        }
    }

    package func markReplaced(_ file: QuarantinedFile) throws(DatabaseError) {
        try move(file.name, to: "replaced-\(file.time.milliseconds)-\(file.originalName)")
    }

    /// Truncates the quarantined files, because erasure cannot edit a damaged file. The empty files keep the damage on record.
    /// - Returns: The names of the files that had content.
    package func truncateQuarantinedFiles() throws(DatabaseError) -> [String] {
        var emptied: [String] = []
        for file in try quarantinedFiles {
            let path = "\(directory)/\(file.name)"
            try HistoryFile.remove(path + "-wal")
            var status = stat()
            guard stat(path, &status) == 0, status.st_size > 0 else { continue }
            guard truncate(path, 0) == 0 else { throw DatabaseError(systemCallOn: path) }
            emptied.append(file.name)
        }
        return emptied
    }

    /// Renames the database before its WAL, so that a crash in between leaves no orphaned WAL in quarantine.
    private func move(_ name: String, to newName: String) throws(DatabaseError) {
        for suffix in ["", "-wal"] {
            let path = "\(directory)/\(name)\(suffix)"
            guard rename(path, "\(directory)/\(newName)\(suffix)") == 0 || errno == ENOENT else {
                throw DatabaseError(systemCallOn: path)
            }
        }
    }
}
