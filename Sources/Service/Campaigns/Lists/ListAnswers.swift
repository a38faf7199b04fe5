package struct ListAnswer: Codable, Sendable {
    package struct Segment: Codable, Sendable {
        package var name: String
        package var filter: String
    }

    package var name: String
    /// The API key that the list belongs to.
    package var key: String
    /// The number of contacts, including those who have unsubscribed.
    package var contacts: Int
    package var created: String
    package var segments: [Segment]
}

package struct ListsAnswer: Codable, Sendable {
    package var lists: [ListAnswer]
}

package struct ContactAnswer: Codable, Sendable {
    package var email: String
    package var attributes: [String: String]
    package var added: String
    /// The times of the contact's last open, last click and unsubscribe.
    package var opened, clicked, unsubscribed: String?
    /// The `OptOut.Origin` of the unsubscribe.
    package var origin: String?
}

package struct ContactsAnswer: Codable, Sendable {
    package var contacts: [ContactAnswer]
    /// Pass this as `after` to get the next page; nil on the last page.
    package var next: String?
}

/// `POST /api/v1/lists/NAME/contacts` and `…/contacts/remove`
package struct ContactsChange: Codable, Sendable {
    package struct Refused: Codable, Sendable {
        package var index: Int
        package var text: String
    }

    /// `maximumContactsPerRequest` limits the contacts per request, and `maximumContactsPerList` those per list.
    package static let maximumContactsPerRequest = 5000
    package static let maximumContactsPerList = 5_000_000

    package var key: String
    /// Whether the request created the list.
    package var created = false
    package var added = 0, updated = 0, removed = 0, unchanged = 0
    /// The unsubscribes that the request recorded.
    package var unsubscribed = 0
    /// How many of `unsubscribed` a later opt-in can undo. A removal omits this, `optedIn` and `stillUnsubscribed`.
    package var neverSubscribed: Int?
    /// The number of never-subscribed contacts that the request opted in.
    package var optedIn: Int?
    /// The contacts whom the request does not unsubscribe, but who get no mail because of an earlier opt-out.
    package var stillUnsubscribed: Int?
    package var refused: [Refused] = []

    package static func warning(unsubscribedElsewhere count: Int, key: String) -> String {
        "\(count) of the contacts unsubscribed from another list of \(key); to leave them out, add --exclude-unsubscribed"
    }
}

package struct SegmentPreview: Codable, Sendable {
    /// Nil for the whole list.
    package var filter: String?
    /// `contacts` is the size of the list, and `matched` the size of the segment.
    package var contacts, matched: Int
    /// How many of `matched` have unsubscribed.
    package var unsubscribed: Int
    package var sample: [ContactAnswer]
    /// Warnings about attribute values that the filter cannot compare.
    package var warnings: [String]
}
