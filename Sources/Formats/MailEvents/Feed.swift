package import Primitives

/// A position in a user's feed of events. It is valid on every node.
package struct FeedCursor: Hashable, Sendable, CustomStringConvertible {
    package var batch: String
    /// How many of the batch's events were read.
    package var count: Int

    package init(batch: String, count: Int) { (self.batch, self.count) = (batch, count) }

    package init?(_ text: String) {
        guard let (batch, digits) = text.split(atLast: "-"), let count = UInt16(digits),
            (15...64).contains(batch.utf8.count),
            batch.utf8.allSatisfy("0123456789abcdef".utf8.contains)
        else { return nil }
        self.init(batch: batch, count: Int(count))
    }

    package var description: String { "\(batch)-\(count)" }
}

package struct FeedQuery: Sendable {
    package var cursor: FeedCursor?
    package var limit = 100
    package var isDescending = false
    /// The time range, including both ends.
    package var since: WallTime?
    package var until: WallTime?
    package var includesTests = false
    package var filter: @Sendable (MailEvent) -> Bool = { _ in true }

    package init() {}

    package func matches(_ event: MailEvent) -> Bool {
        event.time >= since ?? event.time && event.time <= until ?? event.time
            && (includesTests || !event.message.flags.contains(.test)) && filter(event)
    }
}

package struct FeedPage: Sendable {
    package var events: [MailEvent]
    /// The cursor for the next page; nil if the query had no cursor and found no batch.
    package var next: FeedCursor?

    package init(events: [MailEvent], next: FeedCursor?) { (self.events, self.next) = (events, next) }
}
