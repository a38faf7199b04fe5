package import MailHistory
package import NodeServices

/// One value of `{part}` in `GET backup/{part}`, with the type of its pages.
package struct BackupSource<Page: Codable & Sendable>: Sendable {
    let name: String

    package var endpoint: Endpoint<Query<BackupParameter>, Page> { Endpoints.backupPart[name].returning(Page.self) }
}

package enum BackupSources {
    static let overview = BackupSource<BackupPreflight.NodeOverview>(name: "overview")
    package static let days = BackupSource<BackupHistoryDays>(name: "days")
    package static let records = BackupSource<[BackupRecord]>(name: "records")
    package static let store = BackupSource<BackupStorePage>(name: "store")
    package static let queue = BackupSource<BackupQueuePage>(name: "queue")
    package static let messages = BackupSource<BackupMessagePage>(name: "messages")
    static let finished = BackupSource<[String: Set<String>]>(name: "finished")
    package static let auditedMessages = BackupSource<[AuditedMessages]>(name: "audited-messages")
    static let committedOffsets = BackupSource<[String: UInt64]>(name: "committed")
    package static let erasures = BackupSource<[Erasures.Entry]>(name: "erasures")
    package static let segments = BackupSource<[String: MailHistory.SegmentPosition]>(name: "segments")
    package static let totals = BackupSource<[SegmentTotals]>(name: "totals")
    package static let rows = BackupSource<SegmentRows>(name: "rows")
}
