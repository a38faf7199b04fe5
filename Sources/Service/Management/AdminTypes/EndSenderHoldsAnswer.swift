package import QueueControl

/// The response to `POST /api/v1/reputation/release` and `cancel`. The keys are stable.
package struct EndSenderHoldsAnswer: Codable, Sendable {
    package var done = false
    package var text = ""
    /// Why the mail is held, one line for each rule.
    package var holds: [String]
    package var matched = 0
    /// The number of messages for which the request had no time left. Repeat the request to act on them.
    package var remaining = 0
    /// In a dry run: the id, sender, recipient and subject of a few messages.
    package var samples: [String] = []
    /// Set for a dry run.
    package var groups: MailGroups?
    /// Set for a release.
    package var stops: StopReport?

    package init(holds: [String]) { self.holds = holds }
}
