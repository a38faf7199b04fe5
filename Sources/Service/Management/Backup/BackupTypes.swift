internal import Cluster
package import FoundationEssentials
internal import Node
internal import Primitives

/// Describes a backup. It is stored in the file, and printed by `--json`.
package struct BackupManifest: Codable, Hashable, Sendable {
    package struct Contents: Codable, Hashable, Sendable {
        package var suppressions = 0
        /// API keys, rules and other cluster records.
        package var records = 0
        package var historyDays = 0
        /// The number of history rows, one per recipient.
        package var historyRows = 0
        package var erasures = 0
        package var auditEntries = 0
        /// Nil if the queue was not saved.
        package var messages: Int?
    }

    package var id: String
    package var cluster: String
    /// When the backup began. It contains everything that was acknowledged before this time.
    package var created: String
    /// The nodes that were read.
    package var nodes: [String]
    /// Why the backup may be incomplete; always empty without `allowIncomplete`.
    package var gaps: [String]
    package var contents = Contents()
}

/// A backup is a sequence of parts. The raw values are stored in the file.
package enum BackupPartKind: String, Codable, Sendable, CaseIterable {
    /// A page of the store's log.
    case store
    /// JSON. `records`: `[BackupRecord]`; `erasures`: `[Erasures.Entry]`; `rows`: `SegmentRows`; `totals`: `[SegmentTotals]`;
    /// `audit`: `[AuditEntry]`; `messages`: `[BackupMessage]`.
    case records, erasures, rows, totals, audit, messages
    /// JSON: `[AuditedMessages]`.
    case auditedMessages
}

package struct BackupRecord: Codable, Hashable, Sendable {
    /// The record kinds that are backed up. The others describe nodes, disks or a temporary outage of this cluster only.
    static let backedUpKinds = [
        "ban", "count", "crash", "dkim", "dkim-active", "key", "rule", "spent", "suppression", "upstream", "user",
        "warmup", "webhook", "alert", "volume",
    ]

    package var key: String
    /// Empty in a removal marker.
    package var value: Data
    /// Milliseconds since 1970.
    package var time: Int64
    package var expiry: Int64?

    init(_ record: ClusterRecord) {
        key = record.key
        value = Data(record.value)
        time = record.version.wall.milliseconds
        expiry = record.expiry?.milliseconds
    }

    /// A backup from cluster version 1 has the suppression list among its records.
    package var isSuppression: Bool { key.hasPrefix(bytes: Suppression.prefix) }

    /// Whether this is a rule that makes the node reject new mail.
    package var isRejectingRule: Bool { MailRule(record)?.action == .reject }

    /// The record, as written by no node.
    var record: ClusterRecord {
        let nobody = ReplicaID(node: "", disk: DiskID(.zero))
        return ClusterRecord(
            key: key, value: Array(value), version: RecordVersion(wall: WallTime(milliseconds: time), node: nobody),
            expiry: expiry.map { WallTime(milliseconds: $0) })
    }
}

// MARK: Requests and responses

package struct BackupRequest: Codable, Sendable {
    package var queue: Bool?
    package var allowIncomplete: Bool?
    package var by: String?
    package var reason: String?

    package init() {}
}

package struct BeginBackupAnswer: Codable, Sendable {
    package var manifest: BackupManifest
    /// Every message that was accepted before the backup has a lower id.
    package var queueEnd: String
}

/// `GET /api/v1/backup/store`
package struct BackupStorePage: Codable, Sendable {
    package var entries = Data()
    /// The `after` of the next page; nil after the last.
    package var next: String?
}

/// `GET /api/v1/backup/days`
package struct BackupHistoryDays: Codable, Sendable {
    package var days: [Int] = []
    package var gaps: [String] = []
}

/// `GET /api/v1/backup/queue`
package struct BackupQueuePage: Codable, Sendable {
    /// The ids of the messages in the journals that `owned` lists, sorted.
    package var ids: [String]
    /// The last id that the page covers; nil if it covers the whole range.
    package var end: String?
    /// The journals that the node owned during the whole listing.
    package var owned: [String]
    /// The journals that contain queued mail and that this node has a copy of.
    package var held: [String]
}

/// `GET /api/v1/backup/messages`
package struct BackupMessagePage: Codable, Sendable {
    /// Omits the requested messages that are finished or cannot be read.
    package var messages: [BackupMessage] = []
    /// How many of the requested ids the page covers.
    package var covered = 0
}

/// `POST /api/v1/restore` and `POST /api/v1/restore/finish`
package struct RestoreRequest: Codable, Sendable {
    package var manifest: BackupManifest
    /// Allows a cluster that is not empty.
    package var merge: Bool?
    package var dryRun: Bool?
    package var by: String?
    package var reason: String?

    package init(_ manifest: BackupManifest) { self.manifest = manifest }
}

package struct BeginRestoreAnswer: Codable, Sendable {
    package var dryRun: Bool
    /// Whether a restore of this backup was already started on this cluster.
    package var repeated: Bool
}

package struct RestorePartRequest: Codable, Sendable {
    /// The id of the backup.
    package var backup: String
    package var kind: BackupPartKind
    /// For `rows` and `totals` parts: their day, in days since 1970.
    package var day: Int?
    /// For `totals` parts: whether some history rows of that day were skipped.
    package var lacksRows: Bool?
    /// The part's content; empty for a `messages` part.
    package var body: Data
    /// Messages are sent here instead of in `body`, where their content would be base64-encoded twice.
    package var messages: [BackupMessage]?

    package init(backup: String, kind: BackupPartKind, day: Int?, body: Data) {
        self.backup = backup
        self.kind = kind
        self.day = day
        self.body = body
    }
}

/// The outcomes of restoring the messages and history rows of one part, or of the whole backup.
package struct RestoreCounts: Codable, Hashable, Sendable {
    /// Messages that were queued and held.
    package var held = 0
    /// The messages in `held` with a recipient that was already held when the backup was made.
    package var heldBefore = 0
    /// Messages that were restored before, or are still queued.
    package var repeated = 0
    /// Recipients of queued messages that were skipped, because they or the sender were erased.
    package var erased = 0
    /// Recipients of queued messages that were skipped, because the cluster has since delivered, failed or cancelled their mail.
    /// Nil from a node that does not check this.
    package var finished: Int? = 0
    /// History rows beyond the retention period, or for which the disk has no room.
    package var skippedRows = 0

    package init() {}

    package mutating func add(_ other: RestoreCounts) {
        held += other.held
        heldBefore += other.heldBefore
        repeated += other.repeated
        erased += other.erased
        finished = finished.flatMap { sum in other.finished.map { sum + $0 } }
        skippedRows += other.skippedRows
    }
}

package struct RestorePartAnswer: Codable, Sendable {
    package var counts = RestoreCounts()
    /// The reason for each message that the node rejected permanently, by id.
    package var rejected: [String: String] = [:]
}
