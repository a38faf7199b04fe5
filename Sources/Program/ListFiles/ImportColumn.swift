internal import Primitives

/// One column of an imported file, and its meaning as inferred from its heading, its content and the options.
struct ImportColumn {
    typealias Malformed = SeparatedTable.Malformed

    /// In order of preference. `address` is last because it may be a postal address.
    static let addressHeadings = ["email", "emailaddress", "emailadresse", "email1", "mail", "recipient", "address"]
    private static let timeHeadings = ["at", "created", "createdat", "lastupdatetime", "date", "timestamp"]
    private static let origins: Words = "recipient complaint operator application import never-subscribed unknown"

    let survey: ColumnSurvey
    private(set) var field: ImportFile.Field?
    private(set) var rule: ConsentRule?
    /// Whether the column's values are stored as an attribute of the contacts.
    private(set) var isAttribute = false
    private var given: ImportOptions.Use?
    private var isDate = false
    /// Whether the column looks like consent but is read as text, because Baton's own export has consent in `unsubscribed`.
    private var isSuperseded = false
    private var order: WrittenDate.Order?
    /// Caches the consent of each sampled value, so that not every cell has to be parsed.
    private var known: [String: Consent] = [:]
    private var counts: [String: Int] = [:]

    private var heading: String { String(survey.heading.text.prefix(200)) }

    /// Whether neither an option nor an earlier step has decided the column's meaning.
    private var isOpen: Bool {
        switch given {
        case nil, .date: field == nil && rule == nil
        default: false
        }
    }

    // MARK: Choosing

    /// - Parameter line: The line of the header.
    static func choose(_ surveys: [ColumnSurvey], of content: ImportFile.Content, _ options: ImportOptions, line: Int)
        throws(Malformed) -> [ImportColumn]
    {
        var columns = surveys.map { ImportColumn(survey: $0) }
        let headings = columns.prefix(100).map(\.heading).joined(separator: ", ")
        func named(_ text: String, by option: String) throws(Malformed) -> [Int] {
            let exact = surveys.indices.filter { surveys[$0].heading.text == text }
            let similar = surveys.indices.filter { surveys[$0].heading.name == SeparatedTable.name(text) }
            if !exact.isEmpty || !similar.isEmpty { return exact.isEmpty ? similar : exact }
            throw Malformed(line: line, text: "--\(option): no column is named \(text); the columns are \(headings)")
        }
        func open(_ names: [String]) -> [Int] {
            names.flatMap { name in columns.indices.filter { columns[$0].isOpen && surveys[$0].heading.name == name } }
        }
        for (heading, use) in options.uses {
            for index in try named(heading, by: "column") { columns[index].given = use }
        }
        let byContent = columns.indices.filter { columns[$0].isOpen && surveys[$0].hasAddresses }
        let byHeading = open(addressHeadings)
        var address =
            byHeading.first { surveys[$0].sample.contains { $0.contains(bytes: "@") } }
            ?? byHeading.first { byContent.isEmpty || surveys[$0].heading.name.hasPrefix("email") }
        if let name = options.addressColumn { address = try named(name, by: "email-column")[0] }
        guard let address = address ?? (byContent.count == 1 ? byContent[0] : nil) else {
            throw Malformed(line: line, text: "name the column with the addresses with --email-column: \(headings)")
        }
        (columns[address].field, columns[address].given) = (.address, nil)
        if content != .unsubscribes, surveys.map(\.heading.text) == ["address", "user", "list", "at", "origin"] {
            throw Malformed(
                line: line, text: "this is an export of unsubscribes", advice: ["use baton unsubscribes import"])
        }
        for (field, names) in fields(of: content) {
            let index = open(names).first { field != .origin || surveys[$0].sample.allSatisfy(origins.has) }
            if let index { columns[index].field = field }
        }
        // In Baton's own export, only `unsubscribed` is current. Other consent columns are left over from earlier imports.
        if ["unsubscribed", ContactExport.originHeading].allSatisfy(surveys.map(\.heading.text).contains) {
            for (index, survey) in surveys.enumerated()
            where columns[index].isOpen && survey.heading.name != "unsubscribed" {
                guard survey.consentRule != nil || survey.mayExpressConsent(beside: [.status]) else { continue }
                (columns[index].given, columns[index].isSuperseded) = (.text, true)
            }
        }
        for index in columns.indices { columns[index].chooseRule() }
        let isAlone = columns.count { $0.rule != nil } == 1
        for index in columns.indices { columns[index].adaptRule(options.meanings, isAlone: isAlone) }
        try requireCertainty(columns, line: line)
        // If the file also lists subscribers, a creation time is the time of the sign-up, not of an opt-out.
        let isMixed = columns.contains { $0.known.contains { !$0.isEmpty && $1 < .unsubscribed } }
        for index in columns.indices {
            if isMixed, columns[index].field == .at, surveys[index].heading.name != "at" { columns[index].field = nil }
            // Unsubscribes store no reason. The column was mapped to `reason` only to avoid mistaking it for a status.
            if content == .unsubscribes, columns[index].field == .reason { columns[index].field = nil }
            try columns[index].chooseFormat(of: content, options.dateOrder)
        }
        return columns
    }

    /// The headings of each field in Baton's and the providers' exports.
    private static func fields(of content: ImportFile.Content) -> [(ImportFile.Field, [String])] {
        let plain = { (fields: [ImportFile.Field]) in fields.map { ($0, [$0.rawValue]) } + [(.at, timeHeadings)] }
        return switch content {
        case .contacts: [(.origin, ["unsubscribeorigin"])]
        case .unsubscribes: plain([.user, .list, .reason]) + [(.origin, ["unsubscribeorigin", "origin"])]
        case .suppressions: plain([.cause, .reason, .upstream, .until])
        }
    }

    private mutating func chooseRule() {
        if case .consent(let kind) = given { rule = ConsentRule(kind) } else if isOpen { rule = survey.consentRule }
    }

    private mutating func adaptRule(_ meanings: [String: Consent], isAlone: Bool) {
        rule?.adapt(to: survey.sample, meanings: meanings, isAlone: isAlone)
        for value in survey.sample + [""] { known[value] = rule?.consent(value) }
    }

    private static func requireCertainty(_ columns: [ImportColumn], line: Int) throws(Malformed) {
        // A file with origins is Baton's own export. It marks contacts who never subscribed, as a status column does.
        let known = columns.compactMap { $0.field == .origin ? .status : $0.rule?.kind }
        let suspects = columns.filter { $0.isOpen && $0.survey.mayExpressConsent(beside: known) }
        guard let first = suspects.first else { return }
        let names = suspects.map { column in
            "\"\(column.heading)\" (\(column.survey.sample.prefix(3).map { $0.prefix(40) }.joined(separator: ", ")))"
        }
        throw Malformed(
            line: line,
            text: "the column\(names.count > 1 ? "s" : "") \(names.joined(separator: ", ")) may say who wants mail",
            advice: [
                ("opt-in", "yes means that they do"), ("opt-out", "yes or a date means that they do not"),
                ("status", "it has words such as unsubscribed"), ("text", "it is not about consent"),
                ("ignore", "you do not need it"),
            ].map { "if \($1), add \(ImportOptions.hint(first.heading, $0))" })
    }

    private mutating func chooseFormat(of content: ImportFile.Content, _ fallback: WrittenDate.Order?) throws(Malformed)
    {
        if case .ignore = given { return }
        isAttribute = content == .contacts && field == nil && (rule == nil || survey.heading.name != "unsubscribed")
        if case .text = given { return }
        if case .date(let own) = given { order = own }
        isDate = field == .at || field == .until || (isAttribute || rule != nil) && (survey.hasDates || order != nil)
        if isDate { order = try survey.dates.order(given: order ?? fallback, heading: heading) }
    }

    // MARK: Reading

    func consent(_ cell: String) -> Consent? { rule.flatMap { known[cell] ?? $0.consent(cell) } }

    /// The address in a cell such as `Ann <ann@example.net>`, `mailto:ann@example.net` or `'ann@example.net'`.
    func address(_ cell: String) -> String {
        var text = cell.trimmingScalars { !$0.isASCII && $0.properties.isDefaultIgnorableCodePoint }
        if let (name, rest) = text.split(atLast: "<"), let inner = rest.removing(suffix: ">"),
            !name.contains(bytes: "@") || name.contains(bytes: inner)
        {
            text = inner
        }
        // Spreadsheets put an apostrophe before a cell to mark it as text. An address may legally begin with one, but rarely
        // does.
        return (text.removing(prefix: "mailto:") ?? text).trimmingScalars { $0 == "'" }
    }

    /// The cell in ISO 8601, if it is a date.
    func date(_ cell: String) -> String? {
        guard isDate || rule?.kind == .optOut, let date = WrittenDate(cell, allowingNumbers: true) else { return nil }
        if let order { return date.readings[order] }
        return Set(date.readings.values).count == 1 ? date.readings.values.first : nil
    }

    mutating func count(_ cell: String, line: Int) throws(Malformed) {
        if let consent = consent(cell) { return counts[consent.name, default: 0] += 1 }
        let unclear = ([cell] + survey.sample.filter { known[$0] == nil && $0 != cell }).prefix(10)
            .map { $0.isEmpty ? "an empty cell" : "\"\($0.prefix(100))\"" }
        throw Malformed(
            line: line, text: "\(heading): it is unclear whether \(unclear.joined(separator: " or ")) allows mail",
            advice: [
                "add --value \("\(cell.prefix(100))=STATE".shellQuoted), with subscribed, never-subscribed or unsubscribed as STATE",
                "if the column is not about consent, add \(ImportOptions.hint(heading, "text"))",
            ])
    }

    // MARK: Reporting

    var mapping: ImportFile.Mapping {
        let use = field?.rawValue ?? rule?.kind.rawValue ?? (isAttribute ? "attribute" : "ignored")
        let format = isDate ? ", date" + (order.map { " (\($0))" } ?? "") : ""
        return .init(heading: heading, use: use + format, values: survey.filled, consent: rule == nil ? nil : counts)
    }

    var consentWarning: String? {
        if isSuperseded {
            return "\(heading) is not read as consent, because baton's export has that in the column unsubscribed; "
                + "if you have edited it, add \(ImportOptions.hint(heading, survey.consentRule?.kind.rawValue ?? "opt-out"))"
        }
        guard isOpen, isAttribute, survey.hasUnexplainedDates else { return nil }
        return
            "\(heading): only some rows have a date; if it marks an opt-out, add \(ImportOptions.hint(heading, "opt-out"))"
    }

    var warning: String? {
        // The node rejects a row whose `until` is unreadable.
        guard isDate, rule == nil, field != .until, let (line, text) = survey.dates.unreadable else { return nil }
        return "line \(line): \(heading): \"\(text.prefix(100))\" is not a date; such values "
            + (isAttribute ? "stay text" : "are replaced by the time of the import")
    }
}
