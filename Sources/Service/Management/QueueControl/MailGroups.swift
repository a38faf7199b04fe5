internal import Node
internal import Primitives
internal import Relay

/// The largest groups in a selection of mail, which show what is mixed in it. The keys are stable.
package struct MailGroups: Codable, Hashable, Sendable {
    package struct Group: Codable, Hashable, Sendable {
        /// Empty for the messages without a value.
        package let name: String
        package fileprivate(set) var messages = 1
        /// For an author that is not the envelope sender: a message from whose content it was read.
        fileprivate(set) var readFrom: String?
    }

    struct Member {
        let message: MessageStatus
        let details: MessageDetails
        let subject: String?
    }

    /// Each page and each node keeps only this many groups of a kind. If there are more, a count may be too low.
    private static let maximumGroups = 20

    /// The number of messages that the groups cover.
    package private(set) var counted: Int
    package private(set) var client: [Group]
    /// A message counts for each of its tags.
    package private(set) var tag: [Group]
    package private(set) var author: [Group]
    /// Nil unless subjects are recorded.
    package private(set) var subject: [Group]?

    init(_ members: [Member], hasSubjects: Bool) {
        counted = members.count
        client = Self.largest(members.lazy.map { Group(name: $0.details.client) })
        tag = Self.largest(members.lazy.flatMap(\.tagGroups))
        author = Self.largest(members.lazy.map(\.authorGroup))
        subject = hasSubjects ? Self.largest(members.lazy.map { Group(name: $0.subject ?? "") }) : nil
    }

    /// The messages of which the groups reveal content.
    var revealedMessageIDs: [String] { author.compactMap(\.readFrom).sorted() }

    mutating func add(_ other: MailGroups) {
        counted += other.counted
        client = Self.largest(client + other.client)
        tag = Self.largest(tag + other.tag)
        author = Self.largest(author + other.author)
        if let more = other.subject { subject = Self.largest((subject ?? []) + more) }
    }

    /// Sums up the groups of the same name, and returns the largest first.
    private static func largest(_ parts: some Sequence<Group>) -> [Group] {
        let sums = Dictionary(parts.lazy.map { ($0.name, $0) }) { first, second in
            Group(
                name: first.name, messages: first.messages + second.messages,
                readFrom: first.readFrom ?? second.readFrom)
        }
        return Array(sums.values.sorted { ($1.messages, $0.name) < ($0.messages, $1.name) }.prefix(maximumGroups))
    }
}

extension MailGroups.Member {
    fileprivate var tagGroups: [MailGroups.Group] {
        (details.tags.isEmpty ? [""] : Set(details.tags)).map { MailGroups.Group(name: $0) }
    }

    fileprivate var authorGroup: MailGroups.Group {
        let isRevealing = details.author != nil && details.author != message.sender.lowercased()
        return MailGroups.Group(name: details.author ?? "", readFrom: isRevealing ? message.id.description : nil)
    }
}
