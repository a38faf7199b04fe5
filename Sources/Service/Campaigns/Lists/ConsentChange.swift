internal import Node
internal import Primitives
internal import SQLiteDatabase
internal import Suppressions

/// The opt-outs and opt-ins among the contacts of one request.
struct ConsentChange {
    private let list: ListID
    private var affectedSubscriptions: Set<Unsubscription> = []
    private var optOuts: [Unsubscription: OptOut] = [:]
    private var optIns: Set<Unsubscription> = []

    init(_ list: ListID) { self.list = list }

    /// If an address occurs twice, its opt-out wins.
    mutating func add(_ address: String, _ optOut: OptOut?, hasOptedIn: Bool) {
        let subject = Unsubscription(user: list.key, list: list.name, address: address)
        affectedSubscriptions.insert(subject)
        if let optOut { optOuts[subject] = optOut.merged(optOuts[subject]) }
        if hasOptedIn { optIns.insert(subject) }
    }

    /// Writes the opt-outs and opt-ins, and counts them in `change`. The caller must wait for a majority afterwards.
    func apply(to store: Unsubscriptions, dryRun: Bool, counting change: inout ContactsChange)
        async throws(DatabaseError)
    {
        func scopes(_ subject: Unsubscription) -> [Unsubscription] {
            var everyList = subject
            everyList.list = MailingList.wildcardName
            return [subject, everyList]
        }
        if !dryRun {
            try await store.restorePlainEntries(affectedSubscriptions.map(\.address), user: list.key, list: list.name)
        }
        let existing = try await store.find(affectedSubscriptions.flatMap(scopes))
        // An export shows an opt-out from all lists as an opt-out from this list. Reimporting it must not add a second entry.
        let new = optOuts.filter { $1.merged(existing[$0]) != existing[$0] && $1 != existing[scopes($0)[1]] }.map {
            (subject: $0, optOut: $1)
        }
        let excluded = affectedSubscriptions.filter { optOuts[$0] == nil }
            .map { (subject: $0, entries: scopes($0).filter { existing[$0] != nil }) }.filter { !$0.entries.isEmpty }
        let ended = excluded.filter {
            optIns.contains($0.subject) && $0.entries.allSatisfy { existing[$0]?.origin == .neverSubscribed }
        }
        (change.unsubscribed, change.neverSubscribed) = (new.count, new.count { $0.optOut.origin == .neverSubscribed })
        (change.optedIn, change.stillUnsubscribed) = (ended.count, excluded.count - ended.count)
        guard !dryRun else { return }
        if !new.isEmpty { _ = try await store.change(adding: new) }
        try await store.optIn(ended.flatMap(\.entries))
    }
}
