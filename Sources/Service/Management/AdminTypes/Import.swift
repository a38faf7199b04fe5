package import Backup
package import FoundationEssentials

/// `POST /api/v1/queue/import`: one message of a directory that `baton journal export` or `baton queue export` wrote.
package struct ImportRequest: Codable, Hashable, Sendable {
    /// The message's id in the export. It identifies repeats, so that a message that is imported twice is queued once.
    package var id: String
    /// Empty for the null reverse-path.
    package var sender: String
    package var recipients: [String]
    package var user: String?
    /// The `.eml` file.
    package var content: Data
    /// Holds the recipients for which `stored` has no holds, with this reason, until `baton queue release`.
    package var hold: String?
    /// Limits `hold` to these recipients. A node that does not know this field or the next one holds them all, which is safe.
    package var selection: [String]?
    /// The message may have been delivered, so the recipients without another hold are held as uncertain.
    package var uncertain: Bool?
    /// The options, holds, list, tags and labels that the message had.
    package var stored: BackupMessage?

    package init(id: String, sender: String, recipients: [String], content: Data) {
        self.id = id
        self.sender = sender
        self.recipients = recipients
        self.content = content
    }
}

package struct ImportAnswer: Codable, Hashable, Sendable {
    /// The message's new id in this cluster.
    package var id: String
    /// Whether the message was imported before, and so was not queued again.
    package var repeated: Bool

    package init(id: String, repeated: Bool) { (self.id, self.repeated) = (id, repeated) }
}
