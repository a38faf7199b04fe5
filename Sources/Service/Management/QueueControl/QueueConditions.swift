internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import Relay

/// The conditions of a selection that the queue's index cannot decide.
struct DetailConditions {
    private let tags: [String]
    private let list: String?
    private let client: String?
    let subject: String?

    init(_ selection: MailFilter) throws(ServiceError) {
        tags = selection.tag?.split(bytes: ",") ?? []
        list = selection.list
        client = selection.addressOfUser.map { IPAddress(client: $0)?.description ?? $0 }
        subject = selection.subject
        if selection.tag != nil, tags.isEmpty { throw ServiceError("tag: expected a tag, got nothing") }
        if list == "" { throw ServiceError("list: expected a name, got nothing") }
        guard let subject else { return }
        try RequestLimits.check(subject, "subject", atMost: RequestLimits.maximumSubjectFilterBytes)
        guard MailHistory.hasSearchableWords(subject) else {
            throw ServiceError("subject: expected at least one word, got \(subject.isEmpty ? "nothing" : subject)")
        }
    }

    var isEmpty: Bool { !needsJournal && subject == nil }
    var needsJournal: Bool { !tags.isEmpty || list != nil || client != nil }
    var categories: [MailCategories.Name] { MailCategories.names(list: list, tags: tags) }

    /// Nil if something that the conditions need is missing.
    func match(_ details: MessageDetails?, _ recorded: RecordedSubject?) -> Bool? {
        if needsJournal {
            guard let details else { return nil }
            guard tags.allSatisfy(details.tags.contains), list == nil || list == details.list,
                client == nil || client == details.client
            else { return false }
        }
        return subject == nil ? true : recorded?.isMatch
    }
}

extension QueueFilter {
    /// The conditions of a selection that the queue's index decides. Alone they select too much, so use a `QueueWalk`.
    init(_ selection: MailFilter, ids: [String], at now: WallTime) throws(ServiceError) {
        for (name, value) in selection.query.items {
            try RequestLimits.check(value, name, atMost: RequestLimits.maximumFilterBytes)
        }
        self.init()
        to = selection.to?.lowercased()
        from = selection.from?.lowercased()
        user = selection.user
        client = selection.addressOfUser == nil ? selection.client : nil
        sender = selection.sender
        provider = selection.provider?.lowercased()
        messageID = selection.messageId?.lowercased()
        upstream = selection.upstream
        uncertainOnly = selection.uncertain ?? false
        olderThan = try selection.minimumAge()
        if let text = selection.state { state = try MessageStatus.State(parsing: text) }
        if let text = selection.since { since = try Parse.pastTime(text, "since", now) }
        if let text = selection.broadcast { broadcast = JournalID(try Parse.id(text, "broadcast")) }
        for id in ids { self.ids.append(try Parse.idRange(id)) }
    }
}

extension MessageStatus.State {
    private var shortName: String { self == .waitingForUpstream ? "waiting" : rawValue }

    fileprivate init(parsing text: String) throws(ServiceError) {
        guard let state = Self.allCases.first(where: { $0.rawValue == text || $0.shortName == text }) else {
            let names = Self.allCases.map(\.shortName).joined(separator: ", ")
            throw ServiceError("state: expected one of \(names), got \(text)")
        }
        self = state
    }
}
