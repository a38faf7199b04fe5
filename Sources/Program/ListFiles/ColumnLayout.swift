internal import CommandSupport
internal import Contacts
internal import Primitives

/// Decides what each column of a file means, and collects the questions that remain.
struct ColumnLayout {
    typealias Malformed = FileTable.Malformed

    /// In order of preference. `address` is last because it may be a postal address.
    static let addressHeadings = ["email", "emailaddress", "emailadresse", "email1", "mail", "recipient", "address"]
    private static let timeHeadings = ["at", "created", "createdat", "lastupdatetime", "date", "timestamp"]
    private static let optOutOrigins: WordSet =
        "recipient complaint operator application import never-subscribed unknown"

    private(set) var columns: [ImportColumn]
    private(set) var questions: [ImportQuestion] = []
    private let content: ImportFile.RecordKind
    private let options: ImportOptions
    /// The line of the header.
    private let headerLineNumber: Int

    /// - Parameter isGarbled: Whether the encoding is unknown, so that only ASCII is readable.
    init(
        _ surveys: [ColumnProfile], of content: ImportFile.RecordKind, _ options: ImportOptions, headerLineNumber: Int,
        isGarbled: Bool
    ) throws(Malformed) {
        self.content = content
        self.options = options
        self.headerLineNumber = headerLineNumber
        let headings = surveys.map(\.heading.text)
        columns = surveys.map { survey in
            let text = survey.heading.text
            let isUsable = text.count <= 200 && printable(text) == text && headings.count { $0 == text } == 1
            return ImportColumn(
                survey,
                nameInOptions: isUsable && (!isGarbled || text.allSatisfy(\.isASCII)) ? text : "#\(survey.number)")
        }
        if content != .unsubscribes, headings == ["address", "user", "list", "at", "origin"] {
            throw Malformed(
                line: headerLineNumber, text: "this is an export of unsubscribes",
                advice: ["use baton unsubscribes import"])
        }
        for (heading, use) in options.columnUses {
            for index in try indices(named: heading, by: "column") { columns[index].declaredUse = use }
        }
        try applyDeclaredConsent()
        try chooseAddressColumn()
        assignFieldsByHeading()
        chooseConsentRules()
        let suspects = flagPossibleConsentColumns()
        dropMisleadingFields()
        for index in columns.indices { columns[index].judgeUnreadableCells(isConsentDeclared: options.declaresConsent) }
        if content == .contacts { try chooseAttributeColumns(first: suspects) }
        for index in columns.indices {
            if let question = columns[index].chooseDateOrNumberFormat(options.dateOrder) { questions.append(question) }
        }
    }

    // MARK: Finding columns

    private var headingListText: String { columns.prefix(100).map(\.heading).joined(separator: ", ") }

    private func indices(exactly text: String) -> [Int] {
        columns.indices.filter { columns[$0].profile.heading.text == text }
    }

    private func indices(named text: String, by option: String) throws(Malformed) -> [Int] {
        let name = FileTable.normalizedName(text)
        let numbered = columns.indices.filter { text == "#\(columns[$0].profile.number)" }
        let similar = columns.indices.filter { columns[$0].profile.heading.normalizedName == name }
        if let found = [indices(exactly: text), numbered, similar].first(where: { !$0.isEmpty }) { return found }
        throw Malformed(
            line: headerLineNumber, text: "--\(option): no column is named \(text); the columns are \(headingListText)")
    }

    private func unassignedColumnIndices(_ names: [String]) -> [Int] {
        names.flatMap { name in
            columns.indices.filter { columns[$0].isUnassigned && columns[$0].profile.heading.normalizedName == name }
        }
    }

    // MARK: Fields

    private mutating func chooseAddressColumn() throws(Malformed) {
        let byContent = columns.indices.filter { columns[$0].isUnassigned && columns[$0].profile.isMostlyAddresses }
        let byHeading = unassignedColumnIndices(Self.addressHeadings)
        var address =
            byHeading.first { columns[$0].profile.sample.contains { $0.contains(bytes: "@") } }
            ?? byHeading.first { byContent.isEmpty || columns[$0].profile.heading.normalizedName.hasPrefix("email") }
        if let name = options.addressColumn { address = try indices(named: name, by: "email-column")[0] }
        // The column of an account's owner repeats a few addresses.
        let candidates = byContent.sorted { columns[$0].profile.sample.count > columns[$1].profile.sample.count }
        if address == nil, candidates.count > 1 {
            let shown = candidates.map {
                "\(columns[$0].quotedHeading) \(groupedDigits(columns[$0].profile.addressCount))"
            }
            questions.append(
                ImportQuestion(
                    "several columns have addresses: " + shown.joined(separator: " · "),
                    .choice(candidates.map { ImportOption("email-column", columns[$0].nameInOptions) })))
        }
        guard let address = address ?? candidates.first else {
            throw Malformed(
                line: headerLineNumber,
                text: "name the column with the addresses with --email-column: \(headingListText)")
        }
        columns[address].field = .address
        columns[address].declaredUse = nil
    }

    /// Finds the fields by their headings in Baton's and the providers' exports.
    private mutating func assignFieldsByHeading() {
        let plain = { (fields: [ImportFile.Field]) in fields.map { ($0, [$0.rawValue]) } + [(.at, Self.timeHeadings)] }
        let fields: [(ImportFile.Field, [String])] =
            switch content {
            case .contacts: [(.origin, ["unsubscribeorigin"])]
            case .unsubscribes: plain([.user, .list, .reason]) + [(.origin, ["unsubscribeorigin", "origin"])]
            case .suppressions: plain([.cause, .reason, .upstream, .until])
            }
        for (field, names) in fields {
            let index = unassignedColumnIndices(names).first {
                field != .origin || columns[$0].profile.sample.allSatisfy(Self.optOutOrigins.has)
            }
            if let index { columns[index].field = field }
        }
    }

    private mutating func dropMisleadingFields() {
        // If the file also lists subscribers, a creation time is the time of the sign-up, not of an opt-out.
        let isMixed = columns.contains(where: \.hasNonOptOutValues)
        for (index, column) in columns.enumerated() {
            if isMixed, column.field == .at, column.profile.heading.normalizedName != "at" {
                columns[index].field = nil
            }
            // Unsubscribes store no reason. The column was mapped to `reason` only to avoid mistaking it for a status.
            if content == .unsubscribes, column.field == .reason { columns[index].field = nil }
        }
    }

    // MARK: Consent

    private mutating func applyDeclaredConsent() throws(Malformed) {
        var texts: [Int: [String]] = [:]
        for text in options.consentDeclarations {
            let heading =
                columns.map(\.profile.heading.text).first { text.hasPrefix(bytes: $0 + "=") } ?? text.split(
                    atFirst: "=")?.before ?? ""
            for index in try indices(named: heading, by: "consent") {
                texts[index, default: []].append(text.removing(prefix: heading + "=") ?? "")
            }
        }
        for (index, given) in texts {
            let survey = columns[index].profile
            let declared = DeclaredConsent(given, among: survey.sample, of: content)
            columns[index].consentRule = ConsentRule(declared)
            let unused = declared.unmatchedPatterns(among: survey.sample + (survey.blankCount > 0 ? [""] : []))
            guard survey.sampleHasAllValues, let value = unused.values.first else { continue }
            let text =
                "--consent: no cell of \(columns[index].quotedHeading) is \"\(value)\"; it has \(survey.valueCountsSummary)"
            if unused.isAll { throw Malformed(line: headerLineNumber, text: text) }
            columns[index].warnings.append(text)
        }
    }

    private mutating func chooseConsentRules() {
        let isOwnExport = ["unsubscribed", ContactExport.unsubscribeOriginHeading].allSatisfy {
            !indices(exactly: $0).isEmpty
        }
        let hasEmailOptOut = columns.contains {
            $0.profile.heading.normalizedName.contains(bytes: "email")
                && ConsentRule($0.profile.heading)?.kind == .optOut
        }
        for (index, column) in columns.enumerated() where column.isUnassigned {
            let survey = column.profile
            if survey.isBesideTable, content != .contacts {
                // A remark such as "unsubscribed" on one row does not mean that the others still want mail.
                columns[index].declaredUse = .text
            } else if isOwnExport, survey.heading.normalizedName != "unsubscribed",
                survey.consentRule != nil || survey.mayExpressConsent(beside: [.status])
            {
                // Other consent columns are left over from earlier imports.
                let option = ImportOption.column(column.nameInOptions, survey.consentRule?.kind.rawValue ?? "opt-out")
                columns[index].declaredUse = .text
                columns[index].warnings.append(
                    "\(column.heading) is not read as consent, because baton's export has that in the column unsubscribed; "
                        + "if you have edited it, add \(option)")
            } else if survey.heading.mayReferToPostalMail && hasEmailOptOut
                || isOwnExport
                    && survey.decimalSeparatorDetector.valueWithAmbiguousSeparator(among: survey.filledCount) != nil
            {
                // Beside "Do Not Email", "Do Not Mail" is about letters. Baton's export has numbers as they were stored.
                columns[index].declaredUse = .text
            } else if survey.heading.mayReferToPostalMail, survey.filledCount > 0 {
                columns[index].warnings.append(
                    "\(column.heading) is read as an opt-out; if it is about letters, add \(ImportOption.column(column.nameInOptions, "text"))"
                )
            }
        }
        for index in columns.indices { columns[index].chooseConsentRule() }
        let isAlone = columns.count { $0.consentRule != nil } == 1
        for index in columns.indices { columns[index].adaptConsentRule(to: options, isAlone: isAlone) }
    }

    /// Asks about each unexplained column that may express consent, and returns those.
    private mutating func flagPossibleConsentColumns() -> [Int] {
        // A file with origins is Baton's own export. It marks contacts who never subscribed, as a status column does.
        let known = columns.compactMap { $0.field == .origin ? .status : $0.consentRule?.kind }
        var suspects: [Int] = []
        for (index, column) in columns.enumerated() where column.isUnassigned {
            if column.profile.mayExpressConsent(beside: known)
                || content == .contacts && column.profile.mayHideOptOuts(beside: known)
            {
                // A `--consent` for another column says nothing about one that is headed like an opt-out.
                let isHeadedOptOut = column.profile.heading.suggestsOptOut
                let isAnswered = isHeadedOptOut ? options.allContactsConsented : options.declaresConsent
                if !isAnswered {
                    suspects.append(index)
                } else if isHeadedOptOut {
                    columns[index].warnings.append(
                        "\(column.heading) is not read as consent; "
                            + "if it marks an opt-out, add \(ImportOption.column(column.nameInOptions, "opt-out"))")
                }
            } else if column.profile.isBesideTable, column.profile.filledCount > 0 {
                columns[index].warnings.append(
                    "\(column.heading) has no heading, and is not read as consent: \(column.profile.valueCountsSummary)"
                )
            } else if known.isEmpty, !options.declaresConsent, column.profile.filledCount == 0,
                ConsentRule(column.profile.heading)?.kind == .optIn
            {
                columns[index].warnings.append("\(column.heading) is empty in every row, so it is not read as consent")
            }
        }
        questions += suspects.map { columns[$0].consentQuestion }
        return suspects
    }

    // MARK: Attributes

    /// - Parameter suspects: The columns that may become consent columns, which are always kept.
    private mutating func chooseAttributeColumns(first suspects: [Int]) throws(Malformed) {
        var kept = options.keptColumns.isEmpty ? Set(columns.indices) : []
        for text in options.keptColumns {
            for name in indices(exactly: text).isEmpty ? text.split(bytes: ",") : [text] {
                kept.formUnion(try indices(named: name, by: "keep"))
            }
        }
        var taken = Set(Contact.reservedNames)
        for (index, column) in columns.enumerated() where column.field == nil && !column.isIgnored {
            guard column.consentRule == nil || column.profile.heading.normalizedName != "unsubscribed" else { continue }
            let converted = Contact.attributeName(forHeading: column.profile.heading.text)
            let base = converted.isEmpty ? "column_\(column.profile.number)" : converted
            var (name, number) = (base.truncated(toBytes: Contact.maximumAttributeNameLength), 1)
            while !taken.insert(name.lowercased()).inserted {
                number += 1
                name = "\(base.truncated(toBytes: Contact.maximumAttributeNameLength - 5))_\(number)"
            }
            if column.profile.filledCount > 0, kept.contains(index) || column.consentRule != nil {
                columns[index].attributeName = name
            }
        }
        let attributes = columns.indices.filter { columns[$0].attributeName != nil }
        guard attributes.count > Contact.maximumAttributes else { return }
        func rank(_ index: Int) -> Int {
            columns[index].consentRule != nil || suspects.contains(index) ? .max : columns[index].profile.filledCount
        }
        let names = attributes.sorted { rank($0) > rank($1) }.prefix(Contact.maximumAttributes).sorted().map {
            columns[$0].nameInOptions.contains(bytes: ",")
                ? "#\(columns[$0].profile.number)" : columns[$0].nameInOptions
        }
        questions.append(
            ImportQuestion(
                "\(attributes.count) columns have values, and a contact can keep \(Contact.maximumAttributes); the fullest are suggested",
                .text(ImportOption("keep", names.joined(separator: ",")))))
    }
}
