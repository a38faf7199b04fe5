internal import CommandSupport
internal import Primitives

/// One table of contacts, unsubscribes or suppressions (`importing.md`). It examines all rows when it is created, to find out what
/// its columns mean. `SheetChooser` selects the table, and `RowInterpreter` reads each row.
package struct ImportFile {
    package typealias Malformed = FileTable.Malformed

    package enum RecordKind: CaseIterable, Sendable { case contacts, unsubscribes, suppressions }

    /// A column with a fixed meaning.
    package enum Field: String { case address, user, list, at, origin, cause, reason, upstream, until }

    /// Describes to the operator how a column is interpreted.
    package struct ColumnInterpretation: Codable, Sendable {
        package var heading, use: String
        /// The number of cells that are not empty.
        package var values: Int
        /// The number of cells with each kind of consent.
        package var consent: [String: Int]?
    }

    /// The sheet cannot be examined until its encoding is known.
    struct UndecodableText: Error { let defect: FileText.Defect }

    static let skippedOptOutWarning =
        "; the row's opt-out was not recorded, so correct it and import again before sending"

    let table: FileTable
    private(set) var columns: [ImportColumn]
    /// The first text such as "Unsubscribed contacts": the sheet's name, a title above the table, the heading of the
    /// address column, or a section title between the rows.
    private var titleSuggestingOptOuts: FileTable.Row?
    /// What the operator must answer before the rows can be read.
    private(set) var questions: [ImportQuestion] = []
    let encodingWarning: String?
    /// The first place whose bytes do not decode. With it, the table has placeholders for such bytes.
    private let textDefect: FileText.Defect?
    /// The contacts whose opt-out is on another sheet, by their ids.
    var idsOptedOutElsewhere: Set<String> = []
    /// The hidden rows to skip. In a file of contacts, their opt-outs still count.
    private var skippedLines: (all: Set<Int32>, keepsOptOuts: Bool) = ([], false)
    package private(set) var rowCount = 0
    /// Of the rows with a dated opt-out and a sign of a subscription: those who came back, and the lines of the others.
    private var resubscribedCount = 0
    private var conflictingConsentLines: [Int] = []
    /// For each column, the number of rows that it excludes although another column has their opt-in.
    private var overruledOptInsByColumn: [Int: Int] = [:]

    init(examining sheet: Sheet, of content: RecordKind, _ options: ImportOptions) throws {
        let wanted = options.addressColumn.map { [FileTable.normalizedName($0)] } ?? ColumnLayout.addressHeadings
        func isHeader(_ names: [String]) -> Bool { names.contains(where: wanted.contains) }
        switch sheet.content {
        case .cells(let cells):
            try self.init(FileTable(cells, isHeader: isHeader), text: nil, in: sheet, of: content, options)
        case .text(let bytes):
            let text = FileText(bytes, encoding: options.encoding)
            if let defect = text.defect, defect.affectsASCII { throw UndecodableText(defect: defect) }
            do {
                let table =
                    try FileTable(json: text.bytes)
                    ?? FileTable(text, batchSize: 5000, hasAddresses: true, isHeader: isHeader)
                try self.init(table, text: text, in: sheet, of: content, options)
            } catch var error as Malformed {
                // The encoding may be the cause, as when an option names a heading that did not decode.
                guard let defect = text.defect else { throw error }
                guard content != .contacts else { throw UndecodableText(defect: defect) }
                error.text = FileText.withoutPlaceholders(error.text)
                error.advice.append(defect.description)
                throw error
            }
            try handleUndecodableBytes(in: text, of: content, options)
        }
    }

    /// Contacts need all their text. Opt-outs need only their addresses, and must not wait for the rest.
    private mutating func handleUndecodableBytes(in text: FileText, of content: RecordKind, _ options: ImportOptions)
        throws
    {
        guard let defect = text.defect else { return }
        if content != .contacts, let index = columns.firstIndex(where: { $0.field == .address }) {
            try table.forEachRow { row in
                guard index < row.fields.count, row.fields[index].contains(bytes: "@"),
                    let defect = text.defect(in: columns[index].address(row.fields[index]), line: row.line)
                else { return }
                throw UndecodableText(defect: defect)
            }
        }
        // A value that `--consent` names would not match its garbled cells, which would reverse their meaning.
        let needsAllText =
            content == .contacts
            || !options.consentDeclarations.joined().allSatisfy(\.isASCII)
                && columns.contains {
                    $0.consentRule != nil && $0.profile.sample.contains(where: FileText.hasPlaceholder)
                }
        if needsAllText, defect.isMarked { throw UndecodableText(defect: defect) }
        // A question about garbled values is easier to answer with the encoding, or goes away.
        let isAsked = needsAllText || questions.contains { FileText.hasPlaceholder($0.text) }
        questions = questions.map { ImportQuestion(FileText.withoutPlaceholders($0.text), $0.answerKind) }
        if isAsked, !defect.isMarked { questions.insert(ImportQuestion(defect), at: 0) }
    }

    /// - Parameter text: The table's source; nil for a workbook.
    private init(_ table: FileTable, text: FileText?, in sheet: Sheet, of content: RecordKind, _ options: ImportOptions)
        throws
    {
        (self.table, textDefect, encodingWarning) = (table, text?.defect, text?.warning)
        if table.normalizedHeader == nil, let first = table.batchRows.first,
            first.fields.count > 1 || !first.fields[0].contains("@")
        {
            throw Malformed(
                line: first.line,
                text: "expected a header with a column named address or email, or one address per line; "
                    + "columns must be separated by commas, semicolons, tabs or |")
        }
        var surveys = (table.normalizedHeader == nil ? ["address"] : table.headingsWithGroupTitles).enumerated().map {
            ColumnProfile(
                $1, number: table.sheetColumnNumbers?[$0] ?? $0 + 1, isBesideTable: $0 >= table.headedColumnCount)
        }
        // A line of text is a section's title if an address follows it; otherwise it is a footer.
        var (lastText, section) = (nil as FileTable.Row?, nil as FileTable.Row?)
        // A list of opt-outs may have comments about them, but above contacts such a comment is a warning.
        let forEachRow = content == .contacts ? table.forEachRowAndTitle : table.forEachRow
        try forEachRow { row in
            let hasAddress = row.fields.contains { $0.contains(bytes: "@") }
            if hasAddress {
                section = section ?? lastText
            } else if lastText == nil, row.fields.dropFirst().allSatisfy(\.isEmpty), row.suggestsOptOuts {
                lastText = row
            }
            guard row.fields.count <= surveys.count, table.normalizedHeader != nil || !row.isComment else { return }
            for (index, cell) in row.fields.enumerated() {
                // A total below the table needs no result.
                let isTotal =
                    row.type(at: index) == .uncalculated && !hasAddress && surveys.contains { $0.addressCount > 0 }
                surveys[index].add(cell, isTotal ? .text : row.type(at: index), line: row.line)
            }
            guard row.fields.count < surveys.count, row.fields.contains(where: FileTable.isAddress) else { return }
            for index in row.fields.count..<surveys.count { surveys[index].add("", line: row.line) }
        }
        let line = table.normalizedHeader?.line ?? 1
        let layout = try ColumnLayout(
            surveys, of: content, options, headerLineNumber: line, isGarbled: textDefect != nil)
        columns = layout.columns
        try countConsent()
        questions = columns.filter(\.hasUnknownConsentCell).map(\.consentQuestion) + layout.questions
        if case .cells(let cells) = sheet.content, options.skipsHiddenRows == nil, let first = cells.hiddenRows.min() {
            questions.append(
                ImportQuestion(
                    "the sheet has \(countWithNoun(cells.hiddenRows.count, "hidden row")), first row \(first); skip or import hidden rows",
                    .choice(["skip", "import"].map { ImportOption("hidden-rows", $0) })))
        }
        let address = columns.filter { $0.field == .address }.map(\.profile)
        if case .cells(let cells) = sheet.content, options.skipsHiddenRows == true {
            skippedLines = (cells.hiddenRows, content == .contacts)
        }
        rowCount = max(0, (address.first?.filledCount ?? 0) - skippedLines.all.count)
        // A name such as "cleaned.csv" more often means a tidy file than one of opt-outs.
        let name = WordSet.optOutStems.anyWordOccurs(in: ColumnHeading(sheet.name).normalizedName) ? sheet.name : ""
        let titles =
            table.preambleRows + [
                .init(line: line, fields: address.map(\.heading.text)), .init(line: 1, fields: [name]),
            ]
        titleSuggestingOptOuts = titles.first(where: \.suggestsOptOuts) ?? section
        if content == .contacts, let title = titleSuggestingOptOuts, !containsConsent(.unsubscribed),
            !options.allContactsConsented
        {
            throw Malformed(
                line: title.line, text: "\"\(title.text)\" suggests that the contacts below it do not want mail",
                advice: ["if so, give them to baton unsubscribes import", "otherwise, say so with --all-agreed"]
                    + (questions.isEmpty
                        ? [] : UnansweredImportQuestions(tables: [(nil, "", questions)]).lines(for: content)))
        }
        if content != .contacts, let section, titles.allSatisfy({ !$0.suggestsOptOuts }),
            columns.allSatisfy({ $0.consentRule == nil })
        {
            throw Malformed(
                line: section.line, text: "\"\(section.text)\" suggests that the contacts above it still want mail",
                advice: ["if so, remove them from the file", "otherwise, remove that line"])
        }
    }

    package var columnInterpretations: [ColumnInterpretation] { columns.map(\.mapping) }
    package var warnings: [String] {
        var warnings =
            ([table.batchRows.isEmpty ? "the file has no rows" : encodingWarning] + columns.map(\.dateWarning))
            .compactMap(\.self)
        if let textDefect {
            warnings.append("some text outside the addresses is garbled, first in \(textDefect.description)")
        }
        if resubscribedCount > 0 {
            warnings.append(
                "rows that count as subscribed, because they opted in again after their opt-out: \(groupedDigits(resubscribedCount))"
            )
        }
        if let line = conflictingConsentLines.first {
            warnings.append(
                "rows that count as unsubscribed, although they may have subscribed again: \(groupedDigits(conflictingConsentLines.count)), first in line \(line)"
            )
        }
        for (index, count) in overruledOptInsByColumn.sorted(by: <) {
            warnings.append(
                "\(columns[index].heading) excludes \(countWithNoun(count, "row")) with an opt-in in another column; "
                    + "if it is not about this mail, add \(ImportOption.column(columns[index].nameInOptions, "text"))")
        }
        return (warnings + columns.flatMap(\.warnings)).map(FileText.withoutPlaceholders)
    }

    package var hasConflictingConsentColumns: Bool { !overruledOptInsByColumn.isEmpty }

    /// Whether nothing in the file says that its people have opted out, so that it may be a file of contacts.
    package var lacksOptOuts: Bool {
        titleSuggestingOptOuts == nil && !has(.origin) && columns.allSatisfy { $0.consentRule == nil }
    }

    /// Whether a title says that all its people have opted out, and no column tells them apart.
    var isTitledAsOptOuts: Bool { titleSuggestingOptOuts != nil && !containsConsent(.unsubscribed) }

    package func has(_ field: Field) -> Bool { columns.contains { $0.field == field } }

    /// The heading of the field's column, if that column contains any value other than `value`.
    package func columnHeading(_ field: Field, contradicting value: String) -> String? {
        columns.first { $0.field == field && $0.profile.sample.contains { $0 != value } }?.profile.heading.text
    }

    package func forEachRow(_ visit: (Row) throws -> Void) throws {
        let interpreter = RowInterpreter(columns: columns, idsOptedOutElsewhere: idsOptedOutElsewhere)
        try table.forEachRow { source in
            guard source.fields.contains(where: { !$0.isEmpty }) else { return }
            var source = source
            if textDefect != nil { source.fields = source.fields.map(FileText.withoutPlaceholders) }
            let row = interpreter.interpret(source)
            let isKept = skippedLines.keepsOptOuts && row.consent == .unsubscribed
            if isKept || !skippedLines.all.contains(Int32(clamping: row.line)) { try visit(row) }
        }
    }

    /// Whether some cell states this consent.
    package func containsConsent(_ consent: Consent) -> Bool {
        columnInterpretations.contains { $0.consent?[consent.name] != nil }
    }

    /// Whether a column or a title says that the file is about consent, as opposed to bounces.
    package var isAboutConsent: Bool {
        columns.contains { $0.consentRule != nil }
            || WordSet.optOutStems.anyWordOccurs(in: ColumnHeading(titleSuggestingOptOuts?.text ?? "").normalizedName)
    }

    private mutating func countConsent() throws {
        let indices = columns.indices.filter { columns[$0].consentRule != nil }
        guard !indices.isEmpty, let address = columns.firstIndex(where: { $0.field == .address }) else { return }
        let interpreter = RowInterpreter(columns: columns)
        try table.forEachRow { row in
            // A row without an address, such as a total, is skipped later.
            guard interpreter.hasRequiredCells(row), row.fields[address].contains(bytes: "@") else { return }
            for index in indices where row.type(at: index) != .error {
                columns[index].countConsent(row.fields[index], line: row.line)
            }
            if indices.count > 1, indices.contains(where: { columns[$0].consent(row.fields[$0]) == .subscribed }) {
                for index in indices where columns[index].isAmbiguousOptOut(row.fields[index]) {
                    overruledOptInsByColumn[index, default: 0] += 1
                }
            }
            let signs = indices.compactMap { interpreter.resubscriptionEvidenceCount(after: $0, in: row.fields) }
            if signs.contains(1) {
                conflictingConsentLines.append(row.line)
            } else if signs.contains(2) {
                resubscribedCount += 1
            }
        }
    }
}

extension FileTable {
    /// A merged cell above the header can reverse its meaning, as "Opted out of" does above "Newsletter".
    fileprivate var headingsWithGroupTitles: [String] {
        guard let above = preambleRows.last, above.line + 1 == normalizedHeader?.line else { return headings }
        return headings.enumerated().map { index, heading in
            guard ConsentRule(ColumnHeading(heading))?.kind == .optIn,
                let group = above.fields.prefix(index + 1).dropFirst().last(where: { !$0.isEmpty }),
                ColumnHeading(group).suggestsOptOut
            else { return heading }
            return "\(group) \(heading)"
        }
    }
}

extension FileTable.Row {
    fileprivate var text: String { String(fields.filter { !$0.isEmpty }.joined(separator: " ").prefix(200)) }

    fileprivate var suggestsOptOuts: Bool {
        let title = ColumnHeading(text)
        return title.suggestsOptOut || WordSet.neverSubscribed.anyWordOccurs(in: title.normalizedName)
    }
}
