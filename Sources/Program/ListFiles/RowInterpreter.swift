internal import Contacts
internal import Primitives

extension ImportFile {
    /// A row has so few of these that searching them is faster than hashing.
    package struct FieldValues {
        private var pairs: [(field: Field, value: String?)] = []

        package fileprivate(set) subscript(field: Field) -> String? {
            get { pairs.last { $0.field == field }?.value }
            set { pairs.append((field, newValue)) }
        }
    }

    package struct Row {
        package let line: Int
        /// Why the row must be skipped.
        package fileprivate(set) var skipReason: String?
        /// The row's consent; nil if the file has no consent column.
        package fileprivate(set) var consent: Consent?
        /// The values of the columns with a fixed meaning. Times are in RFC 3339 format, and an unreadable `at` is omitted.
        package fileprivate(set) var fields = FieldValues()
        /// All cells of the row, with dates converted to ISO 8601, and numbers to the form that segments read.
        var cells: [String]
        /// Whether one of the row's cells is an explicit no, which withdraws an earlier opt-in.
        var hasExplicitNo = false

        package var address: String { fields[.address] ?? "" }
        /// The origin of the row's opt-out.
        package var optOutOrigin: String {
            consent == .neverSubscribed ? "never-subscribed" : fields[.origin] ?? "import"
        }
    }
}

/// Reads a row's address, consent and other values, once the meaning of each column is known.
struct RowInterpreter {
    let columns: [ImportColumn]
    /// The contacts whose opt-out is on another sheet, by their ids.
    var idsOptedOutElsewhere: Set<String> = []

    func interpret(_ source: FileTable.Row) -> ImportFile.Row {
        var row = ImportFile.Row(line: source.line, cells: source.fields)
        if !hasRequiredCells(source) {
            row.skipReason = "expected \(columns.count) columns, got \(source.fields.count)"
            if hasOptOut(misaligned: source.fields) { row.skipReason?.append(ImportFile.skippedOptOutWarning) }
        }
        var optedOutAt: String?
        // Swift copies the whole column to call `date` or `consent`, so call them only where they apply.
        for (index, cell) in zip(columns.indices, source.fields) {
            let date = columns[index].hasDates ? columns[index].date(cell) : nil
            var time: String? { date.flatMap { WallTime(date: Array($0.utf8)) }?.rfc3339 }
            if let converted = date ?? (source.type(at: index) == .text ? columns[index].number(cell) : nil) {
                row.cells[index] = converted
            }
            if let field = columns[index].field, !cell.isEmpty, field == .address || source.type(at: index) != .error {
                row.fields[field] =
                    field == .address ? columns[index].address(cell) : field == .at ? time : time ?? cell
            }
            if source.type(at: index) == .error {
                row.cells[index] = ""
                if columns[index].skipsRow(withError: cell) {
                    row.skipReason = "the cell under \(columns[index].quotedHeading) is the error \(cell.prefix(20))"
                    continue
                }
            }
            guard columns[index].consentRule != nil, let consent = columns[index].consent(cell) else { continue }
            if consent == .unsubscribed, resubscriptionEvidenceCount(after: index, in: source.fields) == 2 { continue }
            row.consent = max(row.consent ?? consent, consent)
            if consent == .neverSubscribed, columns[index].consentRule?.isExplicitNo(cell) == true {
                row.hasExplicitNo = true
            }
            if consent == .unsubscribed { optedOutAt = optedOutAt ?? time }
        }
        if row.skipReason != nil, !source.types.isEmpty, row.consent == .unsubscribed {
            row.skipReason?.append(ImportFile.skippedOptOutWarning)
        }
        if !idsOptedOutElsewhere.isEmpty, idsOptedOutElsewhere.contains(Contact.id(of: row.address, key: "")) {
            row.consent = .unsubscribed
        }
        if let optedOutAt { row.fields[.at] = optedOutAt }
        if row.skipReason == nil, !row.address.contains(bytes: "@"), columns.contains(where: { $0.consentRule != nil })
        {
            row.skipReason = "expected an address, got \"\(row.address.prefix(100))\""
        }
        return row
    }

    /// Exports keep the date of an opt-out when someone subscribes again. Counts the two signs of that: a status that says
    /// subscribed, and a later opt-in. Nil unless the cell at the index is a dated opt-out.
    func resubscriptionEvidenceCount(after index: Int, in cells: [String]) -> Int? {
        func time(_ index: Int) -> WallTime? {
            columns[index].date(cells[index]).flatMap { WallTime(date: Array($0.utf8)) }
        }
        guard columns[index].consentRule?.kind == .optOut, let optOut = time(index) else { return nil }
        let present = columns.indices.prefix(cells.count)
        let isSubscribed = present.contains {
            !columns[$0].isOptInTime && columns[$0].consent(cells[$0]) == .subscribed
        }
        let isLater = present.contains { columns[$0].isOptInTime && time($0) ?? optOut > optOut }
        return (isSubscribed ? 1 : 0) + (isLater ? 1 : 0)
    }

    /// A row may omit trailing empty cells, unless they belong to a consent column or the address column.
    func hasRequiredCells(_ row: FileTable.Row) -> Bool {
        row.fields.count == columns.count
            || row.fields.count < columns.count && row.fields.contains(where: FileTable.isAddress)
                && columns[row.fields.count...].allSatisfy { $0.consentRule == nil && $0.field != .address }
    }

    /// Looks for an opt-out in a row with too many or too few cells, both in each consent column and shifted by the difference.
    private func hasOptOut(misaligned cells: [String]) -> Bool {
        guard cells.contains(where: FileTable.isAddress) else { return false }
        return WordSet.unsubscribed.hasAny(of: cells.map(ConsentRule.normalizedValue))
            || columns.enumerated().contains { index, column in
                [index, index + cells.count - columns.count].filter(cells.indices.contains)
                    .compactMap { column.consent(cells[$0]) }.contains { $0 >= .neverSubscribed }
            }
    }
}
