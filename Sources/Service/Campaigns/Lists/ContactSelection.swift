internal import Contacts
internal import Node
internal import NodeServices
internal import Primitives
internal import SQLiteDatabase
internal import Store
internal import Suppressions

/// The contacts of a list that pass a filter, at one moment.
struct ContactSelection: Sendable {
    private static let sampleSize = 100
    /// Selections run one at a time, so a slow one delays all others.
    private static let timeout = Duration.minutes(2)

    /// What to do about contacts who have left another list of the same key.
    enum OtherListOptOutPolicy { case ignore, count, exclude }

    /// The contact ids of those who have left.
    private struct OptOuts {
        var fromThisList: Set<String> = []
        var fromOtherLists: Set<String> = []
    }

    /// The size of the list.
    private(set) var contactCount = 0
    private(set) var matchedCount = 0
    /// How many of `matchedCount` have unsubscribed.
    private(set) var unsubscribedCount = 0
    /// For a broadcast: how many of the others in `matchedCount` have left another list of the same key.
    private(set) var unsubscribedElsewhereCount = 0
    /// The concatenated ids of the matching contacts; empty unless `keepingIDs` was set.
    private(set) var concatenatedContactIDs: [UInt8] = []
    /// A sample of the matching contacts that have not unsubscribed.
    private(set) var sample: [Contact] = []
    private(set) var warnings: [String] = []
    private(set) var contentCheck: AudienceContentCheck?
    private var unknownAttributes: [String] = []

    /// Rejects a filter on an attribute that no contact has, because a misspelt name with `!=` would select everyone.
    init(
        of list: ListID, filter text: String?, rest: RemainingAudience? = nil, survey: AudienceContentCheck? = nil,
        otherLists: OtherListOptOutPolicy = .ignore, keepingIDs: Bool, at now: WallTime, _ store: Store
    )
        async throws(ServiceError)
    {
        let filter = try text.map(Filter.init(segment:))
        do throws(DatabaseError) {
            let unsubscribed = try await ContactSelection.optOuts(from: list, otherLists, store)
            self = try await store.snapshot { snapshot throws(DatabaseError) in
                snapshot.limitRunTime(to: ContactSelection.timeout)
                return try ContactSelection(
                    list, filter, rest, survey, unsubscribed, otherLists, keepingIDs: keepingIDs, at: now, snapshot)
            }
        } catch {
            guard error.isInterrupted else { throw ServiceError(error) }
            throw ServiceError(
                "the filter takes more than \(ContactSelection.timeout.shortDescription) on \(list.name); use fewer conditions",
                .conflict)
        }
        if contactCount > 0, let name = unknownAttributes.first {
            throw ServiceError(
                "no contact in \(list.name) has the attribute \(name); see baton list show \(list.name.shellQuoted)")
        }
    }

    private init(
        _ list: ListID, _ filter: Filter?, _ rest: RemainingAudience?, _ survey: AudienceContentCheck?, _ left: OptOuts,
        _ otherLists: OtherListOptOutPolicy,
        keepingIDs: Bool, at now: WallTime,
        _ snapshot: StoreSnapshot
    ) throws(DatabaseError) {
        self.contentCheck = survey
        let opens = filter?.usesOpens == true ? try ContactActivity.opened.times(key: list.key, in: snapshot) : [:]
        let clicks = filter?.usesClicks == true ? try ContactActivity.clicked.times(key: list.key, in: snapshot) : [:]
        var matcher = filter.map { FilterMatcher($0, at: now) }
        var failure: MalformedBytes?
        try snapshot.forEach(in: list.collection) { id, value in
            do throws(MalformedBytes) {
                contactCount += 1
                guard try matcher?.matches(value, opened: opens[id], clicked: clicks[id]) != false else { return }
                guard try rest?.contains(id, Contact(encoded: value)) != false else { return }
                if left.fromOtherLists.contains(id), !left.fromThisList.contains(id) {
                    guard otherLists != .exclude else { return }
                    unsubscribedElsewhereCount += 1
                }
                matchedCount += 1
                if keepingIDs { concatenatedContactIDs += id.utf8 }
                if left.fromThisList.contains(id) {
                    unsubscribedCount += 1
                } else if sample.count < ContactSelection.sampleSize || survey != nil {
                    let contact = try Contact(encoded: value)
                    if sample.count < ContactSelection.sampleSize { sample.append(contact) }
                    self.contentCheck?.add(contact)
                }
            } catch {
                failure = error
            }
        }
        if let failure { throw DatabaseError(unreadableContact: failure) }
        guard concatenatedContactIDs.count == (keepingIDs ? matchedCount * Contact.idLength : 0) else {
            throw .damaged("a contact's id is damaged")
        }
        (unknownAttributes, warnings) = (matcher?.unknownAttributes ?? [], matcher?.warnings ?? [])
        if unsubscribedElsewhereCount > 0 {
            warnings.append(ContactsChange.warning(unsubscribedElsewhere: unsubscribedElsewhereCount, key: list.key))
        }
    }

    private static func optOuts(from list: ListID, _ otherLists: OtherListOptOutPolicy, _ store: Store)
        async throws(DatabaseError) -> OptOuts
    {
        var ids = OptOuts()
        let own = [list.name, MailingList.wildcardName].map {
            Unsubscription(user: list.key, list: $0, address: "").listKey
        }
        for prefix in otherLists == .ignore ? own : [list.key + "\t"] {
            var next: String? = prefix
            while let after = next, after.hasPrefix(bytes: prefix) {
                let page = try await Unsubscriptions(store: store).scan(after: after, containing: "", limit: 2000)
                for (subject, optOut) in page.entries where subject.listKey.hasPrefix(bytes: prefix) {
                    if own.contains(subject.listKey) {
                        ids.fromThisList.formUnion(list.contactIDs(of: subject.address))
                    } else if optOut.origin != .neverSubscribed {
                        ids.fromOtherLists.formUnion(list.contactIDs(of: subject.address))
                    }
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
