internal import Submission

/// How far a mailbox has been read. It is a cluster record, so that any node can continue.
struct MailboxState: ClusterRecordValue, Equatable {
    static let kind = "mailbox"

    struct Position: Codable, Equatable {
        /// The UIDs mean nothing once this changes (RFC 3501 §2.3.1.1).
        var uidValidity: UInt32
        var lastUID: UInt32 = 0
        /// Earlier messages that could not be fetched or recorded yet.
        var postponed: [UInt32] = []
        /// For those that the server did not produce: since when, in Unix seconds. Nil from 0.4.0.
        var unfetchedSince: [UInt32: Int64]?

        /// No folder has this UIDVALIDITY, so the folder is read as if it had been rebuilt.
        static let unread = Position(uidValidity: 0)
    }

    var recordName: String
    var inbox, spam: Position?
    /// For a mailbox with two spam folders, such as Junk and Junk Email.
    var secondSpam: Position?
    /// Why the mailbox cannot be read.
    var failure: String?
    /// The last `MailboxRewind` that was applied.
    var rewindID: String?

    var positions: [Position] { [inbox, spam, secondSpam].compactMap(\.self) }

    mutating func apply(_ rewind: MailboxRewind) {
        guard rewindID != rewind.id else { return }
        (inbox, spam, secondSpam, rewindID) = (.unread, .unread, .unread, rewind.id)
    }
}

/// Asks for recent mail to be read again. It is a record of its own, because a pass in progress would overwrite a position.
struct MailboxRewind: ClusterRecordValue {
    static let kind = "mailbox-rewind"

    let id: String
    var recordName: String { "all" }
}
