/// The response to `POST /api/v1/reputation/release` and `cancel`. The keys are stable.
package struct EndSenderHoldsAnswer: Codable, Sendable {
    package var done = false
    package var text = ""
    /// Why the mail is held, one line for each rule.
    package var holds: [String]
    package var matched = 0
    /// The number of messages beyond the limit of one request. Repeat the request to act on them.
    package var remaining = 0
    /// In a dry run: the id, sender, recipient and subject of a few messages.
    package var samples: [String] = []

    package init(holds: [String]) { self.holds = holds }
}
