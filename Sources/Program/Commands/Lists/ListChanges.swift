internal import Campaigns
internal import Contacts
internal import EventAPI
internal import Glibc
internal import ListFiles
internal import NodeServices
internal import Platform
internal import Primitives

/// Sends changes to one list, and adds up their results.
private struct ListChangeTotals: Encodable {
    struct RejectedRow: Encodable {
        var line: Int
        var text: String
    }

    var dryRun: Bool
    var key: String?
    var created = false
    var added = 0, updated = 0, removed = 0, unchanged = 0, unsubscribed = 0
    var neverSubscribed = 0, optedIn = 0, stillUnsubscribed = 0
    var refused: [RejectedRow] = []
    var unsubscribedElsewhere, leftOut: Int?
    var columns: [ImportFile.ColumnInterpretation]?

    init(_ arguments: Arguments) { (dryRun, key) = (arguments.has("dry-run"), arguments.text("key")) }

    var labelledImportCounts: [(Int, String)] { [(added, "added"), (updated, "updated"), (unchanged, "unchanged")] }

    /// - Parameter contacts: A JSON list.
    func post(_ contacts: JSON, to list: String, _ client: AdminClient) throws -> ContactsChange {
        let members: [(name: String, value: JSON)] = [
            ("key", key.map(JSON.text) ?? .absent), ("dryRun", .literal("\(dryRun)")), ("by", .text(operatorName)),
            ("contacts", contacts),
        ]
        return try client.call(Endpoints.addContacts[list], json: JSON.members(members).bytes)
    }

    /// Sends an empty dry run to learn the list's API key, and whether the list exists.
    func lookUpList(_ list: String, _ client: AdminClient) throws -> (key: String, exists: Bool) {
        var request = self
        request.dryRun = true
        let response = try request.post(.list([]), to: list, client)
        return (response.key, !response.created)
    }

    /// - Parameter lines: The line of each item in its file.
    mutating func add(_ change: ContactsChange, lines: [Int]) {
        (key, created) = (change.key, created || change.created)
        added += change.added
        updated += change.updated
        removed += change.removed
        unchanged += change.unchanged
        unsubscribed += change.unsubscribed
        neverSubscribed += change.neverSubscribed ?? 0
        optedIn += change.optedIn ?? 0
        stillUnsubscribed += change.stillUnsubscribed ?? 0
        refused += change.refused.map { RejectedRow(line: lines[$0.index], text: $0.text) }
    }

    func report(_ name: String, counts: [(Int, String)], withLines: Bool, _ arguments: Arguments) throws -> Int32 {
        var sorted = self
        sorted.refused.sort { $0.line < $1.line }
        if arguments.has("json") {
            arguments.printResult(json: try JSONText.bytes(sorted))
            return refused.isEmpty ? 0 : 1
        }
        for entry in sorted.refused {
            Output.writeError((withLines ? "line \(entry.line): " : "") + printable(entry.text))
        }
        let others = [
            (unsubscribed - neverSubscribed, "unsubscribed"), (neverSubscribed, "never subscribed"),
            (optedIn, "opted in"), (stillUnsubscribed, "still unsubscribed"), (leftOut ?? 0, "left out"),
            (refused.count, "skipped"),
        ]
        let parts = counts + others.filter { $0.0 > 0 }
        let text =
            "\(name)\(created ? " (a new list of the key \(key ?? ""))" : ""): "
            + parts.map { "\(groupedDigits($0)) \($1)" }.joined(separator: " · ")
        Output.writeLine(dryRun ? "dry run, nothing was changed; the result would be\n\(text)" : text)
        return refused.isEmpty ? 0 : 1
    }
}

func importContacts(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.positionals(2...2, "the list's name and a file")
    let (list, client) = (try validatedListName(words[0]), try AdminClient(arguments))
    var change = ListChangeTotals(arguments)
    let (key, exists) = try change.lookUpList(list, client)
    let file = try ImportFile(path: words[1], of: .contacts, arguments)
    var subscribers = OptedInContacts(readLike: file)
    if exists, file.containsConsent(.neverSubscribed) {
        try forEachContact(of: words[0], key: key, client) {
            if $0.unsubscribed == nil { subscribers.addIfOptedIn($0.email, $0.attributes) }
        }
    }
    var table = try ContactTable(file, key: key, subscribers: subscribers)
    change.columns = file.columnInterpretations
    guard !table.rows.isEmpty || !table.rejectedRows.isEmpty else {
        throw CommandFailure("\(words[1]) has no contacts")
    }
    guard table.rows.count <= ContactsChange.maximumContactsPerList else {
        throw CommandFailure(
            "\(words[1]) has more than \(groupedDigits(ContactsChange.maximumContactsPerList)) contacts; split it into several lists"
        )
    }
    let mayAsk = arguments.isInteractive && !change.dryRun
    if mayAsk, !table.rows.isEmpty, !table.rows.contains(where: \.wantsMail) {
        guard
            Output.confirmChange(
                "nobody in this file would get mail; record that for \(countWithNoun(table.rows.count, "contact"))?")
        else { return 1 }
    }
    if mayAsk, file.hasConflictingConsentColumns, !Output.confirmChange("exclude those rows despite their opt-in?") {
        return 1
    }
    let others = try idsUnsubscribedElsewhere(among: table, list: words[0], key: key, client)
    var isExcluding = arguments.has("exclude-unsubscribed")
    if !isExcluding, !others.isEmpty {
        ImportFile.warn(ContactsChange.warning(unsubscribedElsewhere: others.count, key: key))
        isExcluding = mayAsk && Output.confirm("leave them out?")
    }
    if isExcluding, !others.isEmpty {
        table.excludeContacts(others)
        if exists { try warn(ofRemaining: others, in: words[0], key: key, client) }
    }
    change.unsubscribedElsewhere = others.count
    change.leftOut = isExcluding ? others.count : 0
    (change.key, change.refused) = (key, table.rejectedRows.map { .init(line: $0.line, text: $0.text) })
    try await upload(table, to: list, client, &change)
    let status = try change.report(
        words[0], counts: change.labelledImportCounts, withLines: true, arguments)
    if !arguments.has("json"), !table.attributeNames.isEmpty {
        Output.writeLine("attributes: " + table.attributeNames.joined(separator: ", "))
    }
    return status
}

/// An import never removes a contact.
private func warn(ofRemaining ids: Set<String>, in list: String, key: String, _ client: AdminClient) throws {
    var count = 0
    try forEachContact(of: list, key: key, client) {
        if ids.contains(Contact.id(of: $0.email, key: key)) { count += 1 }
    }
    guard count > 0 else { return }
    ImportFile.warn(
        "the list already has \(groupedDigits(count)) of those left out; to skip them, send with --exclude-unsubscribed too"
    )
}

/// The ids of the contacts who would get this list's mail, although they have left another list of its key.
private func idsUnsubscribedElsewhere(among table: ContactTable, list: String, key: String, _ client: AdminClient)
    throws
    -> Set<String>
{
    var (elsewhere, here) = (Set<String>(), Set<String>())
    try forEachUnsubscribePage(client, filters: [.user: key], first: 10_000) { page in
        for entry in page.unsubscribes where entry.origin != Consent.neverSubscribed.name {
            let id = Contact.id(of: entry.address, key: key)
            if entry.list == list || entry.list == MailingList.wildcardName {
                here.insert(id)
            } else {
                elsewhere.insert(id)
            }
        }
        return 10_000
    }
    return elsewhere.subtracting(here).intersection(table.rows.lazy.filter(\.wantsMail).map(\.id))
}

/// Uploads the contacts in batches. Keeps several requests in flight, so that the node parses one while it stores another.
private func upload(_ table: ContactTable, to list: String, _ client: AdminClient, _ total: inout ListChangeTotals)
    async throws
{
    let (threads, request) = ((0..<3).map { _ in WorkThread("import") }, total)
    defer { for thread in threads { thread.stop() } }
    var pending: [(rows: ArraySlice<ContactTable.Row>, result: Task<Result<ContactsChange, any Error>, Never>)] = []
    func finishOldest() async throws {
        let (rows, result) = pending.removeFirst()
        do { total.add(try await result.value.get(), lines: rows.map(\.line)) } catch var failure as CommandFailure {
            for other in pending { _ = await other.result.value }
            failure.text +=
                "; \(groupedDigits(rows.startIndex)) of \(groupedDigits(table.rows.count)) rows were imported, and the import can be repeated"
            throw failure
        }
        Output.showProgress(rows.endIndex, of: table.rows.count)
    }
    for (index, rows) in table.batches(maximumCount: ContactsChange.maximumContactsPerRequest).enumerated() {
        // Wait for the first request, which may create the list, and whenever two batches share a contact, to keep its order.
        let mustWait = index == 1 || pending.last?.rows.last?.id == rows.first?.id
        while pending.count >= (mustWait ? 1 : threads.count) { try await finishOldest() }
        let result = Task {
            await threads[index % threads.count].run {
                Result { try request.post(table.json(of: rows), to: list, client) }
            }
        }
        pending.append((rows, result))
    }
    while !pending.isEmpty { try await finishOldest() }
}

func addContact(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.positionals(2...Int.max, "the list's name, an address, and attributes such as country=DE")
    let attributes = try words.dropFirst(2).map { word -> (name: String, value: String) in
        guard let (name, value) = word.split(atFirst: "=") else {
            throw UsageError("expected ATTRIBUTE=VALUE, got \(word)")
        }
        return (name, value)
    }
    var change = ListChangeTotals(arguments)
    var contact = try ContactRequest(words[1], attributes)
    let (list, client) = (try validatedListName(words[0]), try AdminClient(arguments))
    if try change.lookUpList(list, client).exists, contact.hasExplicitNo {
        let found = try client.call(
            Endpoints.contacts[validatedListName(words[0])].query(.email, words[1]).query(.key, arguments.text("key")))
        var subscribers = OptedInContacts()
        for stored in found.contacts where stored.unsubscribed == nil {
            subscribers.addIfOptedIn(stored.email, stored.attributes)
        }
        subscribers.unsubscribeIfWithdrawn(&contact, origin: "operator")
    }
    change.add(try change.post(.list([contact.json]), to: list, client), lines: [1])
    return try change.report(
        words[0], counts: change.labelledImportCounts, withLines: false, arguments)
}

func removeContacts(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.positionals(
        2...ContactsChange.maximumContactsPerRequest, "the list's name and addresses (baton list delete removes a list)"
    )
    var change = ListChangeTotals(arguments)
    let (list, client) = (try validatedListName(words[0]), try AdminClient(arguments))
    let request = ContactRemovalRequest(
        emails: Array(words.dropFirst()), dryRun: change.dryRun, key: change.key, by: operatorName)
    change.add(try client.call(Endpoints.removeContacts[list], request), lines: Array(1..<words.count))
    let counts = [(change.removed, "removed"), (change.unchanged, "not on the list")]
    return try change.report(words[0], counts: counts, withLines: false, arguments)
}
