internal import Cluster
internal import Glibc
internal import Journal
internal import Platform
internal import Primitives
internal import SQLiteDatabase

/// Tells whether a data directory has ever held anything, so that a node with another name may adopt one that has not.
///
/// It knows what a node writes merely by running. Everything else counts as use, also a file that is unknown or damaged.
struct DirectoryUse {
    static let setAsidePrefix = "unused-"

    /// The audit log is among them, because a reload writes to it. A change of data also leaves its mark where the data is.
    private static let namesWithoutData: Set = [
        "node.json", "incarnation", "lock", "reserve", "write-test", "examination.tmp", "admin.sock", "crashes",
        "login.secret", "configuration-revision", "audit", DataDirectory.createdJournalsFileName,
        DataDirectory.progressFileName,
    ]

    let path: String
    let replica: ReplicaID

    /// Whether an entry of the directory belongs to no node, and so stays where it is.
    static func isForeign(_ name: String) -> Bool {
        name == "lost+found" || name.hasPrefix(bytes: ".") || name.hasPrefix(bytes: setAsidePrefix)
    }

    /// The name of a file or folder that shows use; nil if there is none.
    func firstUsedEntry() throws -> String? {
        let names = Set(try directoryEntries(path) + [DataDirectory.ledgerFileName, "journals"])
        return try names.sorted().first { try !Self.isForeign($0) && !isUnused($0) }
    }

    private func isUnused(_ name: String) throws -> Bool {
        switch name {
        case DataDirectory.ledgerFileName: return try isLedgerUnused()
        case DataDirectory.recordsFileName: return try areRecordsUnused()
        case DataDirectory.knownPeersFileName: return try DataDirectory.loadKnownPeers(in: path)?.isEmpty == true
        // A mark without its file means that the file was lost.
        case "records.fresh", "records.complete": return exists(DataDirectory.recordsFileName)
        case "store.fresh", "store.complete": return exists("store/store.db")
        case "journals": return try areJournalsUnused(in: name, besides: ["spare", "spare.new"])
        case "history": return try areJournalsUnused(in: name, besides: Self.files(ofDatabase: "mail.db") + ["index"])
        case "store", "events", "requests": return try isStoreUnused(name)
        // An interrupted `writeFileAtomically` leaves NAME.new.
        default: return Self.namesWithoutData.contains { name == $0 || name == $0 + ".new" }
        }
    }

    /// A node gives promises to itself for its own journals. It may end before it has created the file, but a file
    /// that was created and is missing may have had mail.
    private func isLedgerUnused() throws -> Bool {
        guard let ledger = try readFile("\(path)/\(DataDirectory.ledgerFileName)").flatMap(JournalLedger.init) else {
            return false
        }
        let created = try DataDirectory.loadCreatedJournals(in: path)
        return ledger.damagedJournals.isEmpty && ledger.tombstones.values.allSatisfy { $0.isSubset(of: [replica]) }
            && ledger.promises.allSatisfy { journal, promise in
                promise.owner == replica && (exists("journals/\(journal).journal") || !created.contains(journal))
            }
    }

    /// Removal markers count too. The kind `cluster` holds the cluster version.
    private func areRecordsUnused() throws -> Bool {
        let records = try ClusterRecords(me: replica, file: try DataDirectory.loadRecords(in: path) ?? [])
        return records.count == records.all(ofKind: "cluster").count
    }

    private func areJournalsUnused(in folder: String, besides others: [String]) throws -> Bool {
        try directoryEntries("\(path)/\(folder)").filter { !others.contains($0) }.allSatisfy { name in
            guard name.hasSuffix(".journal"), let id = ULID(text: name.dropLast(8)).map(JournalID.init) else {
                return false
            }
            return try isEmpty(id, OpenJournal(id, try OpenFile("\(path)/\(folder)/\(name)", .read)))
        }
    }

    private func isEmpty(_ journal: JournalID, _ file: OpenJournal) throws -> Bool {
        var hasOnlyLifecycleFrames = true
        let scan = try scanJournal(
            journal, length: try file.size, afterDamage: .stop, read: { try file.read(at: $0, count: $1) },
            frame: { frame in
                switch frame.record {
                case .open, .takeover, .replicas, .seal, .retire, .answered: break
                default: hasOnlyLifecycleFrames = false
                }
            })
        return hasOnlyLifecycleFrames && scan.damage == nil
    }

    private func isStoreUnused(_ folder: String) throws -> Bool {
        let names = try directoryEntries("\(path)/\(folder)")
        guard names.allSatisfy((Self.files(ofDatabase: "store.db") + Self.files(ofDatabase: "index.db")).contains)
        else {
            return false
        }
        guard names.contains("store.db") else { return names.isEmpty }
        let database = try Database("\(path)/\(folder)/store.db", .read)
        // Each process that writes an entry leaves a row there, which outlives the entry.
        var hasWritten = false
        try database.run("SELECT 1 FROM sessions") { _ in hasWritten = true }
        return !hasWritten
    }

    private func exists(_ name: String) -> Bool { access("\(path)/\(name)", F_OK) == 0 }

    private static func files(ofDatabase name: String) -> [String] { ["", "-wal", "-shm"].map { name + $0 } }
}
