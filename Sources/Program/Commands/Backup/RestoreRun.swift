internal import Backup
internal import FoundationEssentials
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives

/// Sends the parts of a backup to one node.
struct RestoreRun {
    /// Erasures come first, because they apply to all later parts. Messages precede the rules, which could reject them.
    /// They also precede the history, because the restore omits the unfinished history rows of requeued messages.
    private static let partOrder: [[BackupPartKind]] = [
        [.erasures], [.messages], [.store, .records], [.rows, .totals], [.audit, .auditedMessages],
    ]

    private let client: AdminClient
    private let file: BackupReader
    private(set) var counts = RestoreCounts()
    /// Messages that the node rejected.
    private(set) var rejectedMessageCount = 0
    /// The ids that the restored messages had in the backup. The queue's size limit bounds this set.
    private var requeuedIDs: Set<ULID> = []
    private var daysLackingHistoryRows: Set<Int?> = []

    init(_ file: BackupReader, _ client: AdminClient) {
        self.client = client
        self.file = file
    }

    mutating func run() throws {
        let file = file
        var done = 0
        try file.forEach([.records]) { try restoreCrashRecords(in: $0) }
        for kinds in RestoreRun.partOrder {
            try file.forEach(kinds) { part in
                try restore(part)
                done += 1
                Output.showProgress(done, of: file.partCount)
            }
        }
    }

    /// Restores crash records before any message, so that the node can quarantine the affected messages under their new ids.
    private func restoreCrashRecords(in part: BackupFile.Part) throws {
        let crashes = try JSONDecoder().decode([BackupRecord].self, from: Data(part.body))
            .filter { $0.key.hasPrefix(bytes: Quarantine.prefix) }
        guard !crashes.isEmpty else { return }
        let request = RestorePartRequest(
            backup: file.manifest.id, kind: .records, day: part.day, body: Data(try JSONText.bytes(crashes)))
        let _: RestorePartAnswer = try repeatingAfterTimeout { try client.call(Endpoints.restorePart, request) }
    }

    private mutating func restore(_ part: BackupFile.Part) throws {
        var request = RestorePartRequest(
            backup: file.manifest.id, kind: part.kind, day: part.day, body: Data(part.body))
        if part.kind == .rows, !requeuedIDs.isEmpty {
            var rows = try JSONDecoder().decode(SegmentRows.self, from: request.body)
            rows.removeUnfinished(of: requeuedIDs)
            request.body = Data(try JSONText.bytes(rows))
        }
        if part.kind == .messages {
            request.messages = try JSONDecoder().decode([BackupMessage].self, from: request.body)
            request.body = Data()
        }
        if part.kind == .totals { request.lacksRows = daysLackingHistoryRows.contains(part.day) }
        let answer: RestorePartAnswer = try repeatingAfterTimeout { try client.call(Endpoints.restorePart, request) }
        counts.add(answer.counts)
        if answer.counts.skippedRows > 0 { daysLackingHistoryRows.insert(part.day) }
        for message in request.messages ?? [] {
            if let reason = answer.rejected[message.id] {
                Output.writeError("\(message.id) was not restored: \(reason)")
                rejectedMessageCount += 1
            } else if let id = ULID(text: message.id) {
                requeuedIDs.insert(id)
            }
        }
    }
}
