internal import Admin
internal import FoundationEssentials
internal import Glibc

private let filters = [
    OptionSpec("match", "TEXT", "an exact address, an exact @domain, or a substring"),
    OptionSpec("cause", "CAUSE", "hand (added by an operator), bounce or complaint"),
    OptionSpec("older-than", "60d", "only entries older than this"),
]

private let columns = "address,cause,reason,by,upstream,at,until"

let suppressionCommands = [
    CommandSpec(
        ["suppressions", "list"], "lists suppressed addresses with their reason and expiry", arguments: "[ADDRESS]",
        options: filters + [
            OptionSpec("limit", "100", "the maximum number of entries to list (up to 10000)"),
            OptionSpec("count", nil, "prints only the number of entries"),
        ] + AdminClient.options,
        examples: ["baton suppressions list --match @example.net", "baton suppressions list ann@example.net"],
        details: """
            Baton sends no mail to suppressed addresses. With ADDRESS, the command checks whether that address or its
            domain is suppressed, and exits with 1 if not.
            JSON: matched (a count), suppressions[{address, cause, reason, by, upstream, at, until}] (by and at: who
            added the entry, and when), next (where the admin API's next page starts).
            """,
        run: list),
    CommandSpec(
        ["suppressions", "add"], "adds addresses to the suppression list", arguments: "ADDRESS…",
        options: [
            OptionSpec("reason", "TEXT", "a reason, which clients and senders see in rejections and bounces"),
            OptionSpec("until", "90d", "when the entry expires: a duration, a date, or 2026-12-01T12:00Z"),
        ] + AdminClient.options,
        examples: [
            "baton suppressions add ann@example.net --reason unsubscribed", "baton suppressions add @example.org",
        ],
        details: """
            @example.net covers a whole domain, but not its subdomains. Addresses are case-insensitive. Without --until,
            the entry never expires.
            JSON: dryRun, the numbers of entries added, changed and removed, and the rejected addresses in
            refused[{index, address, text}].
            """,
        run: add),
    CommandSpec(
        ["suppressions", "remove"], "removes addresses from the suppression list", arguments: "[ADDRESS…]",
        options: filters + [
            OptionSpec("dry-run", nil, "shows what would be done, and changes nothing"),
            OptionSpec("yes", nil, "skips the confirmation"),
        ] + AdminClient.options,
        examples: [
            "baton suppressions remove ann@example.net", "baton suppressions remove --cause bounce --older-than 60d",
        ],
        details: """
            With filters, the command prints the number of entries and three samples, and asks for confirmation. Exit 1:
            an address is not on the list.
            JSON: dryRun, the numbers of entries added, changed and removed, and the rejected addresses in
            refused[{index, address, text}].
            """,
        run: remove),
    CommandSpec(
        ["suppressions", "import"], "imports CSV with a header row, or one address per line", arguments: "FILE",
        options: [
            OptionSpec("reason", "TEXT", "the reason for lines that have none"),
            OptionSpec("until", "90d", "the expiry for lines that have none (default: never)"),
            OptionSpec("dry-run", nil, "shows what would be done, and changes nothing"),
            OptionSpec("yes", nil, "skips the confirmation"),
        ] + AdminClient.options,
        examples: [
            "baton suppressions import list.csv --reason 'old system'", "baton suppressions import - --yes < list",
        ],
        details: """
            The columns are \(columns), in any order; only address is required. If FILE is -, standard input is read.
            The command prints the number of entries and three samples, and asks for confirmation. Existing entries for
            the same addresses are replaced. Invalid lines are reported by number and skipped; the rest is imported, and
            the exit status is 1. JSON: dryRun, the numbers of entries added, changed and removed, and the rejected
            addresses in refused[{line, address, text}].
            """,
        run: importList),
    CommandSpec(
        ["suppressions", "export"], "exports the suppression list as CSV", arguments: "[FILE]",
        options: filters + AdminClient.options,
        examples: ["baton suppressions export list.csv"],
        details:
            "Writes the columns that baton suppressions import reads. With --json, writes one array of the entries that baton suppressions list shows.",
        run: export),
]

// MARK: Looking

private func query(_ arguments: Arguments) throws -> [(String, String)] {
    var query: [(String, String)] = []
    for (option, name) in [("match", "match"), ("cause", "cause"), ("older-than", "olderThan")] {
        if let value = arguments.text(option) { query.append((name, value)) }
    }
    _ = try arguments.duration("older-than")
    return query
}

private func path(_ query: [(String, String)]) -> String {
    "/api/v1/suppressions" + (query.isEmpty ? "" : "?" + query.map { "\($0)=\(encoded($1))" }.joined(separator: "&"))
}

private func list(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    let limit = try arguments.integer("limit", in: 1...10_000) ?? 100
    guard let address = try arguments.plain(0...1, "one address at most").first else {
        let shown = arguments.has("count") ? 1 : limit
        let bytes = try client.ask("GET", path(try query(arguments) + [("limit", String(shown))]))
        let answer: SuppressionsAnswer = try client.decode(bytes)
        if arguments.has("json") {
            Output.write(bytes)
        } else if arguments.has("count") {
            Output.line("\(answer.matched)")
        } else {
            Output.write(SuppressionText.list(answer))
        }
        return 0
    }
    let bytes = try client.ask("GET", "/api/v1/suppressions/\(encoded(address))")
    if arguments.has("json") {
        Output.write(bytes)
    } else {
        let entry: SuppressionAnswer = try client.decode(bytes)
        Output.write(SuppressionText.list(SuppressionsAnswer(matched: 1, suppressions: [entry], next: nil)))
    }
    return 0
}

/// Visits all that match, page by page.
private func forEachPage(
    _ client: AdminClient, _ query: [(String, String)], _ visit: ([SuppressionAnswer]) throws -> Void
) throws {
    var options = [("count", "false")]
    var after: String? = ""
    while let start = after {
        let page: SuppressionsAnswer
        do {
            page = try client.get(path(query + options + [("limit", "10000"), ("after", start)]))
        } catch let failure as CommandFailure where !options.isEmpty && failure.text.contains("unknown parameter count")
        {
            // Older nodes always count, and their lists are short.
            options = []
            continue
        }
        try visit(page.suppressions)
        after = page.next
    }
}

private func export(_ arguments: Arguments) async throws -> Int32 {
    let file = try arguments.plain(0...1, "one file at most").first.flatMap { $0 == "-" ? nil : $0 }
    let (client, isJSON) = (try AdminClient(arguments), arguments.has("json"))
    var descriptor: Int32?
    defer { if let descriptor { close(descriptor) } }
    func emit(_ bytes: [UInt8]) throws {
        guard let file else { return isJSON ? Output.write(bytes) : Output.export(bytes) }
        // Opened after the first response, so that an earlier export survives if the node is unreachable.
        if descriptor == nil { descriptor = open(file, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600) }
        guard let descriptor, descriptor >= 0, FileContent.write(bytes, to: descriptor) else {
            throw CommandFailure("\(file): \(String(cString: strerror(errno)))")
        }
    }
    var bytes = Array((isJSON ? "[" : "\(columns)\n").utf8)
    var count = 0
    do {
        try forEachPage(client, try query(arguments)) { page in
            if !isJSON {
                for entry in page { bytes += Array((SuppressionText.csv(entry) + "\n").utf8) }
            } else if !page.isEmpty {
                if count > 0 { bytes.append(UInt8(ascii: ",")) }
                // Without the brackets and the line end.
                bytes += try JSONText.bytes(page).dropFirst().dropLast(2)
            }
            try emit(bytes)
            bytes = []
            count += page.count
        }
    } catch let failure as CommandFailure where count > 0 {
        throw CommandFailure("\(failure.text); the export is incomplete", code: failure.code)
    }
    if isJSON { try emit(Array("]\n".utf8)) }
    if let file { Output.error("\(counted(count, "address", "addresses")) written to \(file)") }
    return 0
}

// MARK: Changing

private func add(_ arguments: Arguments) async throws -> Int32 {
    let addresses = try arguments.plain(1...SuppressionText.batch, "addresses")
    var request = SuppressionsRequest(addresses.map { .init(address: $0) })
    request.reason = arguments.text("reason")
    request.until = arguments.text("until")
    request.by = invoker
    let client = try AdminClient(arguments)
    let change: SuppressionsChange = try client.post("/api/v1/suppressions", request)
    return try report(change, arguments)
}

private func remove(_ arguments: Arguments) async throws -> Int32 {
    let client = try AdminClient(arguments)
    let query = try query(arguments)
    var addresses = arguments.plain
    guard addresses.isEmpty != query.isEmpty else {
        throw UsageError("expected addresses, or filters such as --match @example.net")
    }
    if !query.isEmpty { try forEachPage(client, query) { addresses += $0.map(\.address) } }
    if !query.isEmpty || arguments.has("dry-run") {
        guard try mayGoOn("remove", addresses.count, addresses, arguments) else { return 1 }
    }
    var batches = Batches("/api/v1/suppressions/remove", client, arguments, total: addresses.count)
    try batches.send(addresses.lazy.map { .init(address: $0) })
    return try batches.report(withLines: false)
}

private func importList(_ arguments: Arguments) async throws -> Int32 {
    let file = try arguments.plain(1...1, "one file, or - for standard input")[0]
    guard let bytes = FileContent.read(file) else {
        throw CommandFailure("\(file): \(String(cString: strerror(errno)))")
    }
    func forEachBatch(_ visit: (SuppressionList) throws -> Void) throws {
        do {
            var list = try SuppressionList(bytes, batch: SuppressionText.batch)
            repeat { try visit(list) } while try list.readNext()
        } catch let error as SuppressionList.Malformed {
            throw CommandFailure("\(file): \(error.text)")
        }
    }
    // The first pass finds a malformed file before anything is changed.
    var (total, samples) = (0, [String]())
    try forEachBatch { list in
        total += list.entries.count
        samples += list.entries.prefix(3 - samples.count).map(\.entry.address)
    }
    let client = try AdminClient(arguments)
    guard try mayGoOn("import", total, samples, arguments) else { return 1 }
    var batches = Batches("/api/v1/suppressions", client, arguments, total: total)
    var run: [(line: Int, entry: SuppressionsRequest.Entry)] = []
    func sendRun() throws {
        // Neighbours share the pages of the store's index; in random order, each entry would rewrite a page of its own.
        // Of repeated addresses, the last line is still sent last.
        let order = run.enumerated().map { ($1.entry.address.lowercased(), $0) }.sorted(by: <).map(\.1)
        try batches.send(order.lazy.map { [run] in run[$0].entry }, lines: order.map { run[$0].line })
        run = []
    }
    try forEachBatch { list in
        batches.told.refused += list.bad.map { Told.Refused(line: $0.line, address: $0.address, text: $0.text) }
        run += list.entries
        if run.count >= SuppressionText.sortedAtOnce { try sendRun() }
    }
    try sendRun()
    return try batches.report(withLines: true)
}

/// Prints the count and three samples, and asks for confirmation unless this is a dry run.
private func mayGoOn(_ verb: String, _ count: Int, _ samples: [String], _ arguments: Arguments) throws -> Bool {
    let text =
        "\(verb): \(counted(count, "address", "addresses"))\(count == 0 ? "" : ", such as")\n"
        + samples.prefix(3).map { "  \($0)\n" }.joined()
    if arguments.has("dry-run") {
        if !arguments.has("json") { Output.write(text) }
        return true
    }
    guard count > 0, !arguments.has("yes") else { return true }
    guard isatty(STDIN_FILENO) == 1 else {
        throw UsageError("cannot ask for confirmation without a terminal; add --yes, or --dry-run for a preview")
    }
    Output.error(text + "")
    guard Output.confirm("\(verb) \(counted(count, "address", "addresses"))?") else {
        Output.error("nothing was done")
        return false
    }
    return true
}

private struct Told: Codable {
    struct Refused: Codable {
        var line: Int
        var address: String
        var text: String
    }

    var dryRun = false
    var added = 0
    var changed = 0
    var removed = 0
    var refused: [Refused] = []
}

/// Sends a long list in several requests. Each waits for a majority of the nodes; those before a failure stay in effect.
private struct Batches {
    private let path: String
    private let client: AdminClient
    private let arguments: Arguments
    private let total: Int
    private var done = 0
    var told: Told

    init(_ path: String, _ client: AdminClient, _ arguments: Arguments, total: Int) {
        self.path = path
        self.client = client
        self.arguments = arguments
        self.total = total
        told = Told(dryRun: arguments.has("dry-run"))
    }

    mutating func send(_ entries: some RandomAccessCollection<SuppressionsRequest.Entry>, lines: [Int]? = nil) throws {
        for begin in stride(from: 0, to: entries.count, by: SuppressionText.batch) {
            var request = SuppressionsRequest(Array(entries.dropFirst(begin).prefix(SuppressionText.batch)))
            request.reason = arguments.text("reason")
            request.until = arguments.text("until")
            request.by = invoker
            request.dryRun = told.dryRun
            do {
                let change: SuppressionsChange = try client.post(path, request)
                told.added += change.added
                told.changed += change.changed
                told.removed += change.removed
                for refused in change.refused {
                    let line = lines.map { $0[begin + refused.index] } ?? done + refused.index + 1
                    told.refused.append(.init(line: line, address: refused.address, text: refused.text))
                }
            } catch let failure as CommandFailure where done > 0 && !told.dryRun {
                let next = lines?[begin...].min().map { "from line \($0)" } ?? "after the first \(grouped(done))"
                throw CommandFailure(
                    "\(failure.text); the earlier entries were applied, so continue \(next)", code: failure.code)
            }
            done += request.suppressions.count
            if total > SuppressionText.batch { Output.progress(done, of: total) }
        }
    }

    mutating func report(withLines: Bool) throws -> Int32 {
        told.refused.sort { $0.line < $1.line }
        if arguments.has("json") {
            Output.write(try JSONText.bytes(told))
        } else {
            for refused in told.refused {
                let place = withLines ? "line \(refused.line): " : ""
                let name = refused.text.contains(refused.address) ? "" : "\(refused.address): "
                Output.error("\(place)\(name)\(refused.text)")
            }
            let totals = SuppressionText.words(told.added, told.changed, told.removed, told.refused.count)
            Output.line(told.dryRun ? "dry run, nothing was changed; the result would be: \(totals)" : totals)
        }
        return told.refused.isEmpty ? 0 : 1
    }
}

private func report(_ change: SuppressionsChange, _ arguments: Arguments) throws -> Int32 {
    if arguments.has("json") {
        Output.write(try JSONText.bytes(change))
    } else {
        for refused in change.refused { Output.error(refused.text) }
        Output.line(
            SuppressionText.words(change.added, change.changed, change.removed, change.refused.count))
    }
    return change.refused.isEmpty ? 0 : 1
}

enum SuppressionText {
    /// Addresses in one request.
    static let batch = 5000
    /// An import holds this many entries in memory.
    static let sortedAtOnce = 500_000

    static func list(_ answer: SuppressionsAnswer) -> String {
        guard !answer.suppressions.isEmpty else { return "no address matches\n" }
        var table = TextTable([
            ("ADDRESS", .left), ("CAUSE", .left), ("SINCE", .left), ("UNTIL", .left), ("BY", .left), ("REASON", .left),
        ])
        for entry in answer.suppressions {
            table.add([
                printable(entry.address), entry.cause, String(entry.at.prefix(10)),
                entry.until.map { String($0.prefix(10)) } ?? "-", entry.upstream ?? entry.by,
                entry.reason.isEmpty ? "-" : printable(entry.reason),
            ])
        }
        let rest = answer.matched - answer.suppressions.count
        return table.lines.joined(separator: "\n") + "\n"
            + (rest > 0
                ? "and \(grouped(rest)) more: raise --limit, add a filter, or run baton suppressions export\n" : "")
    }

    static func csv(_ entry: SuppressionAnswer) -> String {
        [
            entry.address, entry.cause, entry.reason, entry.by, entry.upstream ?? "", entry.at, entry.until ?? "",
        ].map(CSV.field).joined(separator: ",")
    }

    static func words(_ added: Int, _ changed: Int, _ removed: Int, _ refused: Int) -> String {
        let parts = [
            (added, "added"), (changed, "replaced"), (removed, "removed"), (refused, "skipped"),
        ]
        let said = parts.filter { $0.0 > 0 }.map { "\(grouped($0.0)) \($0.1)" }
        return said.isEmpty ? "nothing to do" : said.joined(separator: " · ")
    }
}
