internal import EventLoop
internal import MailHistory
internal import Node
internal import NodeServices
internal import Primitives
internal import Relay

/// Goes through a selection of this node's queue in pages, oldest first, which bounds the memory that it needs.
///
/// The index finds the candidates. What it lacks is read for each page from the journals and the history, off the event loop.
struct QueueWalk {
    struct Page {
        let context: ListingContext
        let owners: JournalOwners
        fileprivate(set) var messages: [MessageStatus] = []
        /// How many candidates are left out because a condition could not be checked.
        fileprivate(set) var unchecked = 0
        /// Set if they were asked for.
        fileprivate(set) var groups: MailGroups?

        /// The messages that this node adds to the cluster's totals.
        var counted: [MessageStatus] { messages.filter(owners.isCountedLocally) }
    }

    static let usualPageSize = 10_000

    /// Callers may narrow it before the first page.
    var filter: QueueFilter
    /// If set, leaves out scheduled mail unless it has a stop in this scope.
    var scheduledMailScope: ReleaseScope?
    /// The number of candidates after the last page.
    private(set) var remaining = 0
    private let conditions: DetailConditions
    private let hasOnlyIDs: Bool
    private let services: NodeServices
    /// Counted from the first page, so that newly arriving mail cannot keep the walk going.
    private var pagesLeft: Int?

    init(_ selection: MailFilter, ids: [String] = [], _ services: NodeServices) async throws(ServiceError) {
        filter = try QueueFilter(selection, ids: ids, at: await services.state.time())
        conditions = try DetailConditions(selection)
        filter.possibleCategories = conditions.categories
        hasOnlyIDs = selection.isEmpty && !ids.isEmpty
        self.services = services
        guard conditions.subject == nil || services.history?.keepsSubjects == true else {
            throw ServiceError(
                "subject: subjects are not recorded; to record those of future mail, set history.subjects to true")
        }
    }

    /// Whether the index decides alone, so that every candidate is a match.
    var isDecidedByIndex: Bool { conditions.isEmpty }

    func continues(before deadline: Instant) -> Bool { remaining > 0 && Clock.instant() < deadline }

    mutating func nextPage(size: Int = usualPageSize, withGroups: Bool = false) async -> Page {
        let (candidates, matched) = await findCandidates(limit: size)
        pagesLeft = pagesLeft.map { $0 - 1 } ?? (matched - candidates.count + size - 1) / size
        remaining = pagesLeft == 0 ? 0 : matched - candidates.count
        for message in candidates { filter.afterInJournal[message.journal] = message.id.ulid }
        return await check(candidates.filter { !isOnlyScheduled($0) }, withGroups: withGroups)
    }

    private func isOnlyScheduled(_ message: MessageStatus) -> Bool {
        guard let scope = scheduledMailScope else { return false }
        return message.selectedRecipients.map { message.recipients[$0] }.allSatisfy {
            $0.state == MessageStatus.State.scheduled.rawValue && !$0.stops.contains(where: scope.ends)
        }
    }

    /// Complete ids of queued mail are looked up directly, without scanning the queue on the event loop.
    private func findCandidates(limit: Int) async -> (messages: [MessageStatus], matched: Int) {
        guard hasOnlyIDs, !filter.sentOnly, filter.state == nil,
            filter.ids.allSatisfy({ $0.lowerBound == $0.upperBound })
        else {
            return await services.queue.list(filter, limit: limit)
        }
        var messages: [MessageStatus] = []
        for id in Set(filter.ids.map(\.lowerBound)).sorted() where filter.after.map({ $0 < id }) ?? true {
            if let message = await services.queue.message(MessageID(id)) { messages.append(message) }
        }
        return (messages, messages.count)
    }

    private func check(_ candidates: [MessageStatus], withGroups: Bool) async -> Page {
        let details =
            withGroups || conditions.needsJournal
            ? await services.queue.details(of: candidates, withAuthors: withGroups) : candidates.map { _ in nil }
        let subjects = withGroups || conditions.subject != nil ? await recordedSubjects(of: candidates) : nil
        let context = await services.state.listingContext()
        var page = Page(context: context, owners: JournalOwners(context, me: await services.state.processFacts().name))
        var members: [MailGroups.Member] = []
        for (message, details) in zip(candidates, details) {
            let subject = subjects?[message.id]
            switch conditions.match(details, subject) {
            case .none: if page.owners.isCountedLocally(message) { page.unchecked += 1 }
            case .some(false): break
            case .some(true):
                page.messages.append(message)
                if withGroups, let details, page.owners.isCountedLocally(message) {
                    members.append(MailGroups.Member(message: message, details: details, subject: subject?.text))
                }
            }
        }
        if withGroups { page.groups = MailGroups(members, hasSubjects: subjects != nil) }
        return page
    }

    /// Subjects come from the history, never from the content, because the role `read` may see only those.
    private func recordedSubjects(of messages: [MessageStatus]) async -> [MessageID: RecordedSubject]? {
        guard let history = services.history, history.keepsSubjects else { return nil }
        // A failure leaves the messages unchecked, and `status` shows its cause.
        return try? await history.subjects(of: messages.map(\.id), matching: conditions.subject).get()
    }
}
