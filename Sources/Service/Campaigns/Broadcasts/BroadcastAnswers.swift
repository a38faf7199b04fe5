package import ClusterHistory

/// The body of `POST /api/v1/broadcasts` and `broadcasts/test`.
package struct BroadcastRequest: Encodable, Sendable {
    package var list, key, segment, template, templateVersion, from: String?
    package var replyTo: [String] = []
    package var tags: [String] = []
    package var trackOpens, trackClicks: Bool?
    package var sendAt: String?
    /// Limits the audience to those whom this cancelled broadcast did not reach.
    package var restOf: String?
    /// Allows the broadcast even if a recent one had the same audience and template.
    package var again: Bool?
    /// Leaves out the contacts who have left another list of the same key.
    package var excludeUnsubscribed: Bool?
    /// The audience size that the operator confirmed. The request fails if the size has changed.
    package var expectedContacts: Int?
    /// The recipients of a test.
    package var to: [String]?
    package var dryRun: Bool?
    package var by: String?

    package init() {}
}

package struct BroadcastAnswer: Codable, Sendable {
    package enum State: String, Codable, Sendable { case scheduled, sending, paused, sent, cancelled, interrupted }

    package struct Failure: Codable, Sendable {
        /// Nil if the contact has been removed since.
        package var email: String?
        package var reason: String
    }

    /// Nil in a dry run.
    package var id: String?
    package var state: State
    package var key, list: String
    package var filter, restOf: String?
    package var template: String
    package var templateVersion: Int
    package var from: String
    package var created, by: String
    package var sendAt, finished: String?
    /// The size of the audience.
    package var contacts: Int
    package var progress: BroadcastCursor
    /// The number of the broadcast's messages that are still in the queue.
    package var inQueue: Int
    /// Why the broadcast is making no progress at present.
    package var waitingFor: String?
    /// The first contacts for whom no message could be queued. Omitted from listings of broadcasts.
    package var failures: [Failure]?

    // Only in the response to `POST /api/v1/broadcasts`.
    /// How many of `contacts` have unsubscribed so far.
    package var unsubscribed: Int?
    /// How many of the others have left another list of the same key.
    package var unsubscribedElsewhere: Int?
    /// The template variables for which some contacts have no value.
    package var missing: [String]?
    /// After a cancellation: the number of sent messages whose kept copies it has discarded.
    package var notResent: Int?
    /// Likely mistakes in the filter, the content and the schedule. In a report, why its figures may be too low.
    package var warnings: [String]?
}

/// `GET /api/v1/broadcasts`: newest first.
package struct BroadcastsAnswer: Codable, Sendable {
    package var broadcasts: [BroadcastAnswer]
    /// Pass this as `before` to get the next page; nil on the last page.
    package var next: String?
}

package struct BroadcastReport: Codable, Sendable {
    package var broadcast: BroadcastAnswer
    package var total: ReportAnswer.Row
    /// The most clicked first.
    package var links: [ReportAnswer.Link]
    /// True if further links were clicked.
    package var moreLinks: Bool?
    /// When the figures were counted. They no longer change once the broadcast's events have expired.
    package var counted: String
}

package struct BroadcastTest: Codable, Sendable {
    package struct Message: Codable, Sendable {
        package var id, to: String
        /// The contact whose attributes were used to render this test message.
        package var contact: String
    }

    package var messages: [Message]
    package var missing: [String]
    package var warnings: [String]?
}

/// `GET /api/v1/broadcasts/ID/recipients`: newest first.
package struct BroadcastRecipients: Codable, Sendable {
    package struct Recipient: Codable, Sendable {
        package var email, id, state: String
        package var opened, clicked, unsubscribed, complained: Bool
    }

    package var recipients: [Recipient]
    /// Pass this as `before` to get the next page; nil on the last page.
    package var next: String?
}
