internal import Campaigns
internal import Configuration
internal import EventAPI
internal import Glibc
internal import ListFiles
internal import NodeServices
internal import Primitives

private typealias Entry = UnsubscribesAnswer.Entry

private let scopeOptions = [
    OptionSpec("user", "NAME", "the API key or SMTP user of the list; '' for clients without a login"),
    OptionSpec("list", "NAME", "the list; '*' stands for all lists of the user"),
]
private let filterOptions = scopeOptions + [OptionSpec("match", "TEXT", "only addresses that contain this text")]
private let changeOptions = scopeOptions + [OptionSpec("dry-run", nil, "shows the result without changing anything")]

let unsubscribeCommands = [
    CommandSpec(
        ["unsubscribes", "list"], "lists the recipients who have left a list",
        options: filterOptions + [OptionSpec("limit", "100", "the maximum number of lines (up to 10000)")]
            + AdminClient.options,
        examples: ["baton unsubscribes list --user shop --list news"], run: list),
    CommandSpec(
        ["unsubscribes", "add"], "unsubscribes addresses from a list", arguments: "ADDRESS...",
        options: changeOptions + AdminClient.options,
        examples: ["baton unsubscribes add ann@example.net --user shop --list news"]
    ) { try changeUnsubscribes(Endpoints.addUnsubscribes, "added", $0) },
    CommandSpec(
        ["unsubscribes", "remove"], "undoes unsubscribes", arguments: "ADDRESS...",
        options: changeOptions + AdminClient.options,
        examples: ["baton unsubscribes remove ann@example.net --user shop --list news"]
    ) { try changeUnsubscribes(Endpoints.removeUnsubscribes, "removed", $0) },
    CommandSpec(
        ["unsubscribes", "import"], "adds unsubscribes from a file", arguments: "FILE",
        options: changeOptions + [skipPromptsOption] + importFileOptions + AdminClient.options,
        examples: ["baton unsubscribes import sendgrid.csv --user shop --list '*'"], run: importUnsubscribes),
    CommandSpec(
        ["unsubscribes", "export"], "prints the unsubscribes as CSV",
        options: filterOptions + AdminClient.options.filter { $0.name != "json" },
        examples: ["baton unsubscribes export --user shop > unsubscribes.csv"], run: export),
]

// MARK: Reading

private func forEachPage(_ arguments: Arguments, first: Int, _ visit: (UnsubscribesAnswer) -> Int) throws {
    _ = try arguments.positionals(0...0, "options such as --match ADDRESS")
    let filters: Query<UnsubscribesParameter> = arguments.query(.user, .list, .match)
    try forEachUnsubscribePage(AdminClient(arguments), filters: filters, first: first, visit)
}

/// - Parameter visit: Handles a page, and returns how many more entries to fetch.
func forEachUnsubscribePage(
    _ client: AdminClient, filters: Query<UnsubscribesParameter>, first: Int, _ visit: (UnsubscribesAnswer) -> Int
)
    throws
{
    var after: String?
    var wanted = first
    while wanted > 0 {
        let page = try client.call(
            Endpoints.unsubscribes.query(.limit, "\(wanted)").query(.after, after).query(filters))
        wanted = visit(page)
        guard let next = page.next else { return }
        after = next
    }
}

private func list(_ arguments: Arguments) async throws -> Int32 {
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 100
    var (entries, last) = ([Entry](), nil as UnsubscribesAnswer?)
    try forEachPage(arguments, first: limit) { page in
        entries += page.unsubscribes
        last = page
        return limit - entries.count
    }
    last?.unsubscribes = entries
    var table = TextTable([("SINCE", .left), ("USER", .left), ("LIST", .left), ("ADDRESS", .left), ("ORIGIN", .left)])
    for entry in entries {
        table.add([
            String(entry.at?.prefix(10) ?? ""), entry.user, entry.list, entry.address, entry.origin ?? "unknown",
        ])
    }
    try arguments.printResult(last) {
        Output.writeLine(entries.isEmpty ? "no unsubscribe matches" : table.lines.joined(separator: "\n"))
        if last?.next != nil { Output.writeLine("there may be more: raise --limit, or run baton unsubscribes export") }
    }
    return 0
}

private func export(_ arguments: Arguments) async throws -> Int32 {
    var lines = ["address,user,list,at,origin"]
    try forEachPage(arguments, first: 10_000) { page in
        lines += page.unsubscribes.map {
            [$0.address, $0.user, $0.list, $0.at ?? "", $0.origin ?? "unknown"].map(CSV.encodeField).joined(
                separator: ",")
        }
        Output.writeExportData(Array(lines.map { $0 + "\n" }.joined().utf8))
        lines = []
        return 10_000
    }
    return 0
}

// MARK: Changing

private struct UnsubscribeChangeSummary: Encodable {
    struct RejectedRow: Encodable {
        var line: Int
        var text: String
    }

    var dryRun: Bool
    var changed = 0
    var unchanged = 0
    var refused: [RejectedRow] = []
    /// Only for imports: the number of rows skipped for lack of an opt-out, and how the file was interpreted.
    var leftOut: Int?
    var columns: [ImportFile.ColumnInterpretation]?

    mutating func send(
        _ rows: [(line: Int, entry: Entry)], to endpoint: Endpoint<UnsubscribesRequest, UnsubscribesChangeAnswer>,
        _ client: AdminClient
    ) throws {
        guard !rows.isEmpty else { return }
        let change = try client.call(
            endpoint, UnsubscribesRequest(rows.map(\.entry), dryRun: dryRun, by: operatorName))
        changed += change.changed
        unchanged += change.unchanged
        refused += change.refused.map { RejectedRow(line: rows[$0.index].line, text: $0.text) }
    }

    func report(_ verb: String, withLines: Bool, _ arguments: Arguments) throws -> Int32 {
        try arguments.printResult(self) {
            for entry in refused.sorted(by: { $0.line < $1.line }) {
                Output.writeError((withLines ? "line \(entry.line): " : "") + entry.text)
            }
            let counts =
                "\(groupedDigits(changed)) \(verb) · \(groupedDigits(unchanged)) unchanged · \(groupedDigits(refused.count)) skipped"
            Output.writeLine(dryRun ? "dry run, nothing was changed; the result would be: \(counts)" : counts)
        }
        return refused.isEmpty ? 0 : 1
    }
}

private func changeUnsubscribes(
    _ endpoint: Endpoint<UnsubscribesRequest, UnsubscribesChangeAnswer>, _ outcome: String, _ arguments: Arguments
) throws -> Int32 {
    let addresses = try arguments.positionals(1...UnsubscribesRequest.maximumEntries, "addresses")
    guard let user = arguments.text("user"), let list = arguments.text("list") else {
        throw UsageError("expected --user and --list; --list '*' stands for all lists of the user")
    }
    var summary = UnsubscribeChangeSummary(dryRun: arguments.has("dry-run"))
    let rows = addresses.enumerated().map { ($0 + 1, Entry(address: $1, user: user, list: list)) }
    let client = try AdminClient(arguments)
    try summary.send(rows, to: endpoint, client)
    warnIfListIsUnknown(user: user, list: list, client)
    return try summary.report(outcome, withLines: false, arguments)
}

/// Warns if there is no such contact list. That is not an error, because an application may use a list name in its requests without
/// creating a contact list.
private func warnIfListIsUnknown(user: String, list: String, _ client: AdminClient) {
    let lists = contactLists(client)
    guard !lists.contains(where: { $0.key == user && ($0.name == list || list == "*") }) else { return }
    let key = closestMatch(user, of: lists.map(\.key)) ?? lists.first { $0.name == list }?.key
    let names = lists.filter { $0.key == key }.map(\.name)
    guard let key = key ?? (list == "*" ? lists.first?.key : nil) else { return }
    let hint =
        (list == "*" ? list : closestMatch(list, of: names)).map {
            "did you mean --user \(key) --list \($0.shellQuoted)?"
        }
        ?? "\(key) has the lists \(names.prefix(10).joined(separator: ", "))"
    Output.error("warning: \(printable("\(user) has no contacts in \(list); \(hint)"))", level: .warning)
}

/// The cluster's contact lists; empty if they cannot be read.
private func contactLists(_ client: AdminClient) -> [ListAnswer] {
    (try? client.call(Endpoints.lists))?.lists ?? []
}

/// Fetches the subscribers of the lists that `--user` and `--list` select, but only if the file may withdraw their consent.
private func subscribers(for file: ImportFile, _ client: AdminClient, _ arguments: Arguments) throws -> OptedInContacts
{
    var subscribers = OptedInContacts(readLike: file)
    guard file.containsConsent(.neverSubscribed) else { return subscribers }
    let (user, name) = (arguments.text("user"), arguments.text("list") ?? "*")
    for list in contactLists(client) where list.key == user ?? list.key && [list.name, "*"].contains(name) {
        try forEachContact(of: list.name, key: list.key, client) {
            if $0.unsubscribed == nil { subscribers.addIfOptedIn($0.email, $0.attributes) }
        }
    }
    return subscribers
}

private func importUnsubscribes(_ arguments: Arguments) async throws -> Int32 {
    let path = try arguments.positionals(1...1, "one file, or - for standard input")[0]
    let (file, client) = (try ImportFile(path: path, of: .unsubscribes, arguments), try AdminClient(arguments))
    for field in [ImportFile.Field.user, .list] {
        guard let value = arguments.text(field.rawValue) else {
            if file.has(field) { continue }
            throw UsageError("\(path) has no column named \(field): add --\(field)")
        }
        guard let heading = file.columnHeading(field, contradicting: value) else { continue }
        ImportFile.warn(
            "--\(field) \(value.shellQuoted) applies to all rows, although the column \(heading) has other values")
    }
    if file.lacksOptOuts, arguments.isInteractive, !arguments.has("dry-run") {
        let question =
            "the file does not say who opted out; unsubscribe all of its \(countWithNoun(file.rowCount, "address", "addresses"))?"
        guard Output.confirmChange(question) else { return 1 }
    }
    var summary = UnsubscribeChangeSummary(dryRun: arguments.has("dry-run"), columns: file.columnInterpretations)
    var (rows, leftOut) = ([(line: Int, entry: Entry)](), 0)
    let subscribers = try subscribers(for: file, client, arguments)
    try file.forEachRow { row in
        if let defect = row.skipReason { return summary.refused.append(.init(line: row.line, text: defect)) }
        guard row.consent ?? .unsubscribed >= .neverSubscribed else { return leftOut += 1 }
        let entry = Entry(
            address: row.address, user: arguments.text("user") ?? row.fields[.user] ?? "",
            list: arguments.text("list") ?? row.fields[.list] ?? "", at: row.fields[.at],
            origin: subscribers.withdrawsConsent(row) ? "import" : row.optOutOrigin)
        // Under a garbled name, the opt-out would stop no mail.
        guard !(entry.user + entry.list).contains(bytes: "\u{fffd}") else {
            let text = "the user or the list is garbled; name the file's encoding with --encoding"
            return summary.refused.append(.init(line: row.line, text: text))
        }
        rows.append((row.line, entry))
        guard rows.count == UnsubscribesRequest.maximumEntries else { return }
        try summary.send(rows, to: Endpoints.addUnsubscribes, client)
        rows = []
    }
    try summary.send(rows, to: Endpoints.addUnsubscribes, client)
    summary.leftOut = leftOut
    ImportFile.warn(ofSubscribers: leftOut)
    if !summary.refused.isEmpty {
        ImportFile.warn("opt-outs in skipped rows were not recorded, so correct them and import again before sending")
    }
    if let user = arguments.text("user"), let list = arguments.text("list") {
        warnIfListIsUnknown(user: user, list: list, client)
    }
    return try summary.report("added", withLines: true, arguments)
}
