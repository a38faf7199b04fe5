internal import Admin
internal import Contacts
internal import Glibc
internal import MailEvents
internal import Primitives

let listKeyOption = OptionSpec("key", "NAME", "the list's API key, if the name alone is ambiguous")
private let newListOption = OptionSpec("key", "NAME", "the API key that sends the list's mail (default: the only one)")
private let dryRunOption = OptionSpec("dry-run", nil, "shows the result without changing anything")
private let changeDetails = """
    Exit 1: some contacts were skipped.
    JSON: dryRun, key, created, added, updated, removed, unchanged, unsubscribed, refused[{line, text}].
    """

let listCommands = [
    CommandSpec(
        ["list", "import"], "adds contacts from a CSV file to a list", arguments: "NAME FILE",
        options: [
            newListOption, OptionSpec("email-column", "NAME", "the column with the addresses (default: email)"),
            dryRunOption,
        ] + AdminClient.options,
        examples: ["baton list import news contacts.csv --key shop"],
        details: """
            Creates the list if necessary. The other columns become attributes. Duplicates are merged, and an empty cell keeps
            the stored value. An import never resubscribes anyone. FILE can be - for standard input.
            \(changeDetails)
            """,
        run: importContacts),
    CommandSpec(
        ["list", "add"], "adds a contact to a list, or changes its attributes",
        arguments: "NAME ADDRESS [ATTRIBUTE=VALUE...]",
        options: [newListOption, dryRunOption] + AdminClient.options,
        examples: ["baton list add news ann@example.net name=Ann country=DE"],
        details: "Creates the list if necessary. An empty value removes the attribute.\n" + changeDetails,
        run: addContact),
    CommandSpec(
        ["list", "remove"], "removes contacts from a list", arguments: "NAME ADDRESS...",
        options: [listKeyOption, dryRunOption] + AdminClient.options,
        examples: ["baton list remove news ann@example.net"],
        details: "A later import adds them again; to prevent mail, use baton unsubscribes add.\n" + changeDetails,
        run: removeContacts),
    CommandSpec(
        ["list", "show"], "shows all lists, one list, or one contact", arguments: "[NAME [ADDRESS]]",
        options: [listKeyOption] + AdminClient.options,
        examples: ["baton list show", "baton list show news ann@example.net"],
        details: """
            Exit 1: the address is not on the list.
            JSON: lists[{name, key, contacts, created, segments[]}]; for a list, as baton segment preview; for a contact,
            contacts[{email, attributes, added, opened, clicked, unsubscribed}].
            """,
        run: show),
    CommandSpec(
        ["list", "export"], "prints the contacts of a list as CSV", arguments: "NAME",
        options: [listKeyOption] + AdminClient.options.filter { $0.name != "json" },
        examples: ["baton list export news > news.csv"],
        details: "The columns are email, unsubscribed and the attributes, as import reads them.", run: export),
    CommandSpec(
        ["list", "delete"], "deletes a list with its contacts and segments", arguments: "NAME",
        options: [listKeyOption, OptionSpec("yes", nil, "does not ask for confirmation")] + AdminClient.options,
        examples: ["baton list delete news"],
        details: "Its unsubscribes stay in force for a new list of the same name.",
        run: delete),
]

/// - Parameter parameters: The query, besides `key`.
func listPath(_ name: String, _ rest: String = "", _ parameters: [String: String] = [:], _ arguments: Arguments? = nil)
    throws(UsageError) -> String
{
    guard !name.contains(bytes: "/"), name != ".", name != ".." else {
        throw UsageError("\(name) cannot be the name of a list; the name comes before the other arguments")
    }
    let query = parameters.merging(arguments?.text("key").map { ["key": $0] } ?? [:]) { $1 }.map {
        "\($0)=\(encoded($1))"
    }
    return "/api/v1/lists/\(encoded(name))\(rest)" + (query.isEmpty ? "" : "?" + query.sorted().joined(separator: "&"))
}

/// The body of a request that changes a list.
func listRequest(_ members: [String: String] = [:], _ arguments: Arguments) -> [String: String] {
    members.merging(["by": invoker].merging(arguments.text("key").map { ["key": $0] } ?? [:]) { $1 }) { $1 }
}

// MARK: Changing

/// Sends changes to one list, and adds up their results.
private struct ListChange: Encodable {
    struct Refused: Encodable {
        var line: Int
        var text: String
    }

    var dryRun: Bool
    var key: String?
    var created = false
    var added = 0, updated = 0, removed = 0, unchanged = 0, unsubscribed = 0
    var refused: [Refused] = []

    init(_ arguments: Arguments) { (dryRun, key) = (arguments.has("dry-run"), arguments.text("key")) }

    /// - Parameters:
    ///   - items: A JSON list, which becomes the request's member `field`.
    ///   - lines: The line of each item in its file.
    mutating func send(_ items: JSON, as field: String, lines: [Int], to path: String, _ client: AdminClient) throws {
        let members: [(name: String, value: JSON)] = [
            ("key", key.map(JSON.text) ?? .absent), ("dryRun", .literal("\(dryRun)")), ("by", .text(invoker)),
            (field, items),
        ]
        let change: ContactsChange = try client.decode(client.ask("POST", path, body: JSON.members(members).bytes))
        (key, created) = (change.key, created || change.created)
        added += change.added
        updated += change.updated
        removed += change.removed
        unchanged += change.unchanged
        unsubscribed += change.unsubscribed
        refused += change.refused.map { Refused(line: lines[$0.index], text: $0.text) }
    }

    func report(_ name: String, counts: [(Int, String)], withLines: Bool, _ arguments: Arguments) throws -> Int32 {
        var sorted = self
        sorted.refused.sort { $0.line < $1.line }
        if arguments.has("json") {
            Output.write(try JSONText.bytes(sorted))
            return refused.isEmpty ? 0 : 1
        }
        for entry in sorted.refused { Output.error((withLines ? "line \(entry.line): " : "") + printable(entry.text)) }
        let parts =
            counts + [(unchanged, "unchanged")]
            + [(unsubscribed, "unsubscribed"), (refused.count, "skipped")].filter { $0.0 > 0 }
        let text =
            "\(name)\(created ? " (a new list of the key \(key ?? ""))" : ""): "
            + parts.map { "\(grouped($0)) \($1)" }.joined(separator: " · ")
        Output.line(dryRun ? "dry run, nothing was changed; the result would be\n\(text)" : text)
        return refused.isEmpty ? 0 : 1
    }
}

private func importContacts(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.plain(2...2, "the list's name and a file")
    let (path, client) = (try listPath(words[0], "/contacts"), try AdminClient(arguments))
    guard let bytes = FileContent.read(words[1]) else {
        throw CommandFailure("\(words[1]): \(String(cString: strerror(errno)))")
    }
    // Contact ids depend on the list's key.
    var probe = ListChange(arguments)
    probe.dryRun = true
    try probe.send(.list([]), as: "contacts", lines: [], to: path, client)
    let table: ContactTable
    do { table = try ContactTable(bytes, addressColumn: arguments.text("email-column"), key: probe.key ?? "") } catch {
        throw CommandFailure("\(words[1]): line \(error.line): \(printable(error.text))")
    }
    guard !table.rows.isEmpty || !table.refused.isEmpty else { throw CommandFailure("\(words[1]) has no contacts") }
    guard table.rows.count <= ContactsChange.maximumInList else {
        throw CommandFailure(
            "\(words[1]) has more than \(grouped(ContactsChange.maximumInList)) contacts; split it into several lists")
    }
    var change = ListChange(arguments)
    (change.key, change.refused) = (probe.key, table.refused.map { .init(line: $0.line, text: $0.text) })
    var rest = table.rows[...]
    while !rest.isEmpty {
        // The node limits the size of a request, and the number of its values.
        var size = 0
        let batch = rest.prefix(ContactsChange.maximumCount).prefix { row in
            size += row.range.count
            return size <= 1 << 20
        }
        let items = JSON.list(batch.map { .literal(String(decoding: table.json[$0.range], as: UTF8.self)) })
        do { try change.send(items, as: "contacts", lines: batch.map(\.line), to: path, client) } catch var failure
            as CommandFailure
        {
            failure.text +=
                "; \(grouped(rest.startIndex)) of \(grouped(table.rows.count)) rows were imported, and the import can be repeated"
            throw failure
        }
        rest = rest.dropFirst(batch.count)
        Output.progress(rest.startIndex, of: table.rows.count)
    }
    let status = try change.report(
        words[0], counts: [(change.added, "added"), (change.updated, "updated")], withLines: true, arguments)
    if !arguments.has("json"), !table.attributes.isEmpty {
        Output.line("attributes: " + table.attributes.joined(separator: ", "))
    }
    return status
}

private func addContact(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.plain(2...Int.max, "the list's name, an address, and attributes such as country=DE")
    let attributes = try words.dropFirst(2).map { word -> (name: String, value: JSON) in
        guard let (name, value) = word.split(atFirst: "=") else {
            throw UsageError("expected ATTRIBUTE=VALUE, got \(word)")
        }
        return (name, .text(value))
    }
    var change = ListChange(arguments)
    let contact = JSON.object(["email": .text(words[1]), "attributes": .members(attributes)])
    try change.send(
        .list([contact]), as: "contacts", lines: [1], to: listPath(words[0], "/contacts"), AdminClient(arguments))
    return try change.report(
        words[0], counts: [(change.added, "added"), (change.updated, "updated")], withLines: false, arguments)
}

private func removeContacts(_ arguments: Arguments) async throws -> Int32 {
    let words = try arguments.plain(
        2...ContactsChange.maximumCount, "the list's name and addresses (baton list delete removes a list)")
    var change = ListChange(arguments)
    try change.send(
        .list(words.dropFirst().map(JSON.text)), as: "emails", lines: Array(1..<words.count),
        to: listPath(words[0], "/contacts/remove"), AdminClient(arguments))
    return try change.report(words[0], counts: [(change.removed, "removed")], withLines: false, arguments)
}

private func delete(_ arguments: Arguments) async throws -> Int32 {
    let (name, client) = (try arguments.plain(1...1, "the list's name")[0], try AdminClient(arguments))
    let list: ListAnswer = try client.get(listPath(name, "", [:], arguments))
    guard try isConfirmed("delete \(name) with \(counted(list.contacts, "contact"))?", arguments) else { return 1 }
    return try client.perform(listPath(name, "/remove"), listRequest([:], arguments), arguments)
}

/// Asks on the terminal, unless `--yes` is given.
func isConfirmed(_ question: String, _ arguments: Arguments) throws(UsageError) -> Bool {
    if arguments.has("yes") { return true }
    guard isatty(STDIN_FILENO) == 1 else { throw UsageError("\(question) There is no terminal to ask on; add --yes") }
    if Output.confirm(question) { return true }
    Output.error("nothing was done")
    return false
}

// MARK: Reading

private func show(_ arguments: Arguments) async throws -> Int32 {
    let (words, client) = (try arguments.plain(0...2, "a list's name and an address"), try AdminClient(arguments))
    if words.count == 1 { return try previewSegment(nil, of: words[0], limit: 10, arguments) }
    guard words.isEmpty else {
        let answer: ContactsAnswer = try client.get(listPath(words[0], "/contacts", ["email": words[1]], arguments))
        guard let contact = answer.contacts.first else {
            throw CommandFailure("\(words[1]) is not on the list \(words[0])")
        }
        let times = [
            ("added", contact.added), ("opened", contact.opened), ("clicked", contact.clicked),
            ("unsubscribed", contact.unsubscribed),
        ]
        var table = TextTable([("email", .left), (printable(contact.email), .left)])
        for case (let name, let time?) in times { table.add([name, time]) }
        for (name, value) in contact.attributes.sorted(by: <) { table.add([name, value]) }
        Output.write(
            arguments.has("json")
                ? try JSONText.bytes(answer) : Array((table.lines.joined(separator: "\n") + "\n").utf8))
        return 0
    }
    return try client.show("/api/v1/lists" + query(arguments, [("key", "key")]), arguments) { (answer: ListsAnswer) in
        var table = TextTable([
            ("NAME", .left), ("KEY", .left), ("CONTACTS", .right), ("CREATED", .left), ("SEGMENTS", .left),
        ])
        for list in answer.lists {
            let segments = list.segments.map(\.name).joined(separator: ", ")
            table.add([
                list.name, list.key, grouped(list.contacts), String(list.created.prefix(10)),
                segments.isEmpty ? "-" : segments,
            ])
        }
        Output.line(
            table.isEmpty
                ? "there are no lists; to create one, run: baton list import NAME FILE"
                : table.lines.joined(separator: "\n"))
    }
}

/// The header needs the names of all attributes, so the rows wait in memory, as text.
private func export(_ arguments: Arguments) async throws -> Int32 {
    let (name, client) = (try arguments.plain(1...1, "the list's name")[0], try AdminClient(arguments))
    var (names, rows, next) = ([String](), [(text: String, attributes: Int)](), "" as String?)
    var positions: [String: Int] = [:]
    while let after = next {
        let page: ContactsAnswer = try client.get(
            listPath(name, "/contacts", ["after": after, "limit": "2000"], arguments))
        for contact in page.contacts {
            for name in contact.attributes.keys.sorted() where positions[name.lowercased()] == nil {
                positions[name.lowercased()] = names.count
                names.append(name)
            }
            var values = names.map { _ in "" }
            for (name, value) in contact.attributes { positions[name.lowercased()].map { values[$0] = value } }
            rows.append(
                (
                    ([contact.email, contact.unsubscribed ?? ""] + values).map(CSV.field).joined(separator: ","),
                    values.count
                ))
        }
        next = page.next
    }
    var output = Array(((["email", "unsubscribed"] + names).joined(separator: ",") + "\n").utf8)
    for row in rows.sorted(by: { $0.text < $1.text }) {
        output += row.text.utf8
        output += repeatElement(0x2c, count: names.count - row.attributes) + [0x0a]
    }
    Output.export(output)
    return 0
}
