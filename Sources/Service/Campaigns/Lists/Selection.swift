internal import Contacts
internal import Node
internal import NodeServices
internal import Primitives
internal import Relay
internal import SQLiteDatabase
internal import Store

/// The contacts of a list that pass a filter, at one moment.
struct Selection: Sendable {
    private static let sampleSize = 100
    /// Selections run one at a time, so a slow one delays all others.
    private static let timeout = Duration.minutes(2)

    /// The size of the list.
    private(set) var contacts = 0
    private(set) var matched = 0
    /// How many of `matched` have unsubscribed.
    private(set) var unsubscribed = 0
    /// The concatenated ids of the matching contacts; empty unless `keepingIDs` was set.
    private(set) var ids: [UInt8] = []
    /// A sample of the matching contacts that have not unsubscribed.
    private(set) var sample: [Contact] = []
    private(set) var warnings: [String] = []
    private(set) var survey: AudienceSurvey?
    private var unknownAttributes: [String] = []

    /// Rejects a filter on an attribute that no contact has, because a misspelt name with `!=` would select everyone.
    init(
        of list: ListID, filter text: String?, rest: RemainingAudience? = nil, survey: AudienceSurvey? = nil,
        keepingIDs: Bool, at now: WallTime, _ store: Store
    )
        async throws(ServiceError)
    {
        let filter = try text.map(Filter.init(segment:))
        do throws(DatabaseError) {
            let unsubscribed = try await Selection.unsubscribed(from: list, store)
            self = try await store.snapshot { snapshot throws(DatabaseError) in
                snapshot.limit(to: Selection.timeout)
                return try Selection(
                    list, filter, rest, survey, unsubscribed, keepingIDs: keepingIDs, at: now, snapshot)
            }
        } catch {
            guard error.isInterrupted else { throw ServiceError(error) }
            throw ServiceError(
                "the filter takes more than \(Selection.timeout.short) on \(list.name); use fewer conditions",
                .conflict)
        }
        if contacts > 0, let name = unknownAttributes.first {
            throw ServiceError(
                "no contact in \(list.name) has the attribute \(name); see baton list show \(list.name.shellQuoted)")
        }
    }

    private init(
        _ list: ListID, _ filter: Filter?, _ rest: RemainingAudience?, _ survey: AudienceSurvey?, _ left: Set<String>,
        keepingIDs: Bool, at now: WallTime,
        _ snapshot: StoreSnapshot
    ) throws(DatabaseError) {
        self.survey = survey
        let opens = filter?.usesOpens == true ? try ContactActivity.opened.times(key: list.key, in: snapshot) : [:]
        let clicks = filter?.usesClicks == true ? try ContactActivity.clicked.times(key: list.key, in: snapshot) : [:]
        var matcher = filter.map { FilterMatcher($0, at: now) }
        var failure: MalformedBytes?
        try snapshot.forEach(in: list.collection) { id, value in
            do throws(MalformedBytes) {
                contacts += 1
                guard try matcher?.matches(value, opened: opens[id], clicked: clicks[id]) != false else { return }
                guard try rest?.contains(id, Contact(encoded: value)) != false else { return }
                matched += 1
                if keepingIDs { ids += id.utf8 }
                if left.contains(id) {
                    unsubscribed += 1
                } else if sample.count < Selection.sampleSize || survey != nil {
                    let contact = try Contact(encoded: value)
                    if sample.count < Selection.sampleSize { sample.append(contact) }
                    self.survey?.add(contact)
                }
            } catch {
                failure = error
            }
        }
        if let failure { throw DatabaseError(unreadableContact: failure) }
        guard ids.count == (keepingIDs ? matched * Contact.idLength : 0) else {
            throw .damaged("a contact's id is damaged")
        }
        (unknownAttributes, warnings) = (matcher?.unknownAttributes ?? [], matcher?.warnings ?? [])
    }

    /// The contact ids of those who have left the list.
    private static func unsubscribed(from list: ListID, _ store: Store) async throws(DatabaseError) -> Set<String> {
        var ids: Set<String> = []
        for name in [list.name, MailingList.all] {
            let prefix = Unsubscription(user: list.key, list: name, address: "").listKey
            var next: String? = prefix
            while let after = next, after.hasPrefix(bytes: prefix) {
                let page = try await Unsubscriptions(store: store).scan(after: after, containing: "", limit: 2000)
                for (subject, _) in page.entries where subject.listKey == prefix {
                    ids.formUnion(list.ids(of: subject.address))
                }
                next = page.next
            }
        }
        return ids
    }
}

extension Filter {
    init(segment text: String) throws(ServiceError) {
        do { try self.init(text) } catch { throw ServiceError("the filter \(text.prefix(200)): \(error)") }
    }
}
