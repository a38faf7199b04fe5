package import MailHistory
internal import Primitives

/// `GET /api/v1/mail`: one row for each recipient, newest first.
package struct MailSearchAnswer: Codable, Hashable, Sendable {
    package struct Mail: Codable, Hashable, Sendable {
        package var id: String
        package var accepted: String
        /// Empty for the null sender.
        package var sender: String
        package var recipient: String
        /// The recipient's index in the envelope.
        package var index: UInt32
        package var user: String?
        /// `waiting`, `delivered`, `deferred`, `held`, `bounced`, `expired`, `suppressed`, `cancelled`.
        package var state: String
        package var changed: String
        /// The time from acceptance to the current state.
        package var delaySeconds: Double
        package var upstream: String?
        package var code: Int?
        package var reply: String?
        /// The upstream's id for the message.
        package var queueId: String?
        package var tries: UInt32
        package var bytes: UInt64
        package var messageId: String
        package var subject: String?
        package var complained: Bool
        /// When the upstream delivered the message, according to its report; nil without such a confirmation.
        package var confirmed: String?
        /// When the upstream reported a delay after its `250`, and the reason; nil unless that is its last word.
        package var delayed, delayedReply: String?
        /// The upstreams that had accepted the message before it was resent.
        package var resentFrom: [String]?
        /// Why the recipient may have got the message twice; nil if nothing suggests that.
        package var uncertain: String?
        package var tags: [String]?
        /// Nil unless the recipient used a tracking link.
        package var opens: Int?
        package var clicks: Int?
        package var unsubscribed: Bool?

        package init(_ row: MailRow) {
            id = row.id.description
            accepted = row.acceptedAt.rfc3339
            sender = row.sender
            recipient = row.address
            index = row.recipientIndex
            user = row.user.isEmpty ? nil : row.user
            state = row.state.name
            changed = row.changedAt.rfc3339
            delaySeconds = row.delay.inSeconds
            upstream = row.upstream.isEmpty ? nil : row.upstream
            code = row.code == 0 || row.hasOperatorComment ? nil : row.code
            reply = row.reply.isEmpty ? nil : row.reply
            queueId = row.queueID
            tries = row.tries
            bytes = row.size
            messageId = row.messageID
            subject = row.subject.isEmpty ? nil : row.subject
            complained = row.isComplaint
            if !row.notes.isEmpty { addNotes(of: row) }
        }

        private mutating func addNotes(of row: MailRow) {
            func list(_ texts: [String]) -> [String]? { texts.isEmpty ? nil : texts }
            if let bounce = row.lateBounce {
                // Date the bounce later than the `250`, because the latest row wins when the nodes' results are merged.
                let time = max(bounce.time, row.changedAt + .milliseconds(1))
                (state, changed, delaySeconds) = (
                    MailRow.State.bounced.name, time.rfc3339, (time - row.acceptedAt).inSeconds
                )
                (code, reply) = (bounce.code == 0 ? nil : bounce.code, bounce.text.isEmpty ? nil : bounce.text)
            }
            confirmed = row.deliveryConfirmation.map { max($0.time, row.changedAt).rfc3339 }
            if let delay = row.reportedDelay {
                (delayed, delayedReply) = (delay.time.rfc3339, delay.reply.isEmpty ? nil : delay.reply)
            }
            resentFrom = list(row.notes(.resent).map(\.upstream))
            uncertain = row.notes(.uncertain).first?.text
            tags = list(row.notes(.tag).map(\.text).filter { !$0.isEmpty }.sorted())
            let subscription = row.notes.last { $0.kind == .unsubscribed || $0.kind == .resubscribed }
            guard row.openCount > 0 || subscription != nil else { return }
            (opens, clicks, unsubscribed) = (
                row.openCount, row.notes(.clicked).count, subscription?.kind == .unsubscribed
            )
        }

        /// The sort key that picks the newest of the nodes' copies of a row. If time and tries are equal, more notes win.
        var recencySortKey: (String, UInt32, Int, String) {
            let facts = [confirmed != nil, tags != nil, unsubscribed != nil, uncertain != nil, complained]
            return (changed, tries, facts.count(where: \.self) &+ (opens ?? 0) &+ (clicks ?? 0), delayed ?? "")
        }

        package var cursor: MailCursor { MailCursor(ULID(text: id) ?? .zero, index: index) }
    }

    private enum CodingKeys: CodingKey { case mail, next, since, endedAt, silent, damaged, completeUpTo }

    package var mail: [Mail]
    /// Pass this as `before` to get the next page; nil on the last page.
    package var next: String?
    /// The first day in any node's history.
    package var since: String?
    /// Set if the search timed out. Mail that is older than this time was not searched.
    package var endedAt: String?
    package var silent: [String]
    /// Dates that may be incomplete, because a node's file is damaged and not replaced yet.
    package var damaged: [String]?
    /// Set if a node's history is behind. What happened after this time may be missing.
    package var completeUpTo: String?

    package init(mail: [Mail], since: String? = nil, endedAt: String? = nil) {
        (self.mail, self.since, self.endedAt, silent) = (mail, since, endedAt, [])
    }
}

/// `GET /api/v1/history`: the extent of this node's history.
package struct HistoryExtentAnswer: Codable, Hashable, Sendable {
    package var node: String
    package var since: String?
    package var bytes: UInt64
    /// The dates that may be incomplete, because a node's history file is damaged and not replaced yet.
    package var damaged: [String]?
    /// Set if a node's history is behind. What happened after this time may be missing.
    package var completeUpTo: String?
    /// Only in responses to peers: how far this node has read each journal.
    var positions: [String: MailHistory.SegmentPosition]?
}

package struct EraseRequest: Codable, Hashable, Sendable {
    package var address: String
    package var by: String?
    package var reason: String?

    package init(_ address: String, by: String?, reason: String?) {
        self.address = address
        self.by = by
        self.reason = reason
    }
}

package struct EraseAnswer: Codable, Hashable, Sendable {
    /// The highest number of rows that any one node removed.
    package var removed: Int
    /// Describes the places that may still contain the address.
    package var remains: [String]
    package var silent: [String]
    /// The id for `GET /api/v1/mail/erasures/ID`.
    package var id: String?
    /// Added by `baton erase --wait`.
    package var waitingFor: [ErasureProgressAnswer.Node]?
}

package struct ErasureProgressAnswer: Codable, Hashable, Sendable {
    package struct Node: Codable, Hashable, Sendable {
        package var node: String
        package var reason: String
    }

    /// The nodes that have not removed the address from all their files yet.
    package var waitingFor: [Node]
}
