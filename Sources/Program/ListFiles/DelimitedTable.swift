internal import CommandSupport
internal import Primitives

/// Parses a table separated by commas, semicolons, tabs or `|`, with any line ends. Titles or comments may precede its
/// header.
package struct DelimitedTable {
    package struct Row: Equatable {
        /// The line on which the row starts, counted from 1.
        package var line: Int
        package var fields: [String]

        fileprivate var filledFieldCount: Int { fields.count { !$0.isEmpty } }
    }

    package struct Malformed: Error {
        package var line: Int
        package var text: String
        /// The possible remedies, if there are several.
        package var advice: [String] = []

        var isUnknownEncoding: Bool { advice == [TextEncoding.encodingOptionHint] }
    }

    /// The column names in lower case, with only their letters and digits; nil if no row is a header.
    package private(set) var normalizedHeader: Row?
    /// The column names as they appear in the file.
    private(set) var headings: [String] = []
    /// The titles and comments above the table.
    private(set) var preambleRows: [Row] = []
    /// The current batch of data rows, without blank rows.
    package private(set) var batchRows: [Row] = []
    /// Why the text may be garbled.
    private(set) var encodingWarning: String?
    private let text: [UInt8]
    private let separator: UInt8
    private let batchSize: Int
    /// Where the next batch starts.
    private var cursor = (index: 0, line: 1)

    /// The number of leading non-blank rows that are searched for the header.
    private static let headerSearchRowLimit = 30
    static let maximumColumns = 2000

    /// - Parameter batchSize: The number of rows to read at a time.
    /// - Parameter hasAddresses: Whether the rows have mail addresses. If so, a row that precedes them may also be the header.
    package init(
        _ bytes: [UInt8], encoding: String? = nil, batchSize: Int = .max, hasAddresses: Bool = false,
        isHeader: ([String]) -> Bool
    ) throws(Malformed) {
        guard !bytes.starts(with: [0x50, 0x4b, 0x03, 0x04]), !bytes.starts(with: [0xd0, 0xcf, 0x11, 0xe0]) else {
            throw Malformed(line: 1, text: "this is a workbook or a ZIP archive; save or unpack it as CSV")
        }
        var text: [UInt8]
        do throws(TextEncoding.UnknownEncodingError) {
            (text, encodingWarning) = try TextEncoding.decode(bytes, as: encoding)
        } catch {
            throw Malformed(
                line: error.line, text: error.text, advice: hasAddresses ? [TextEncoding.encodingOptionHint] : [])
        }
        var separators = Array(",;\t|".utf8)
        let isNamed = text.starts(with: "sep=".utf8) && text.count > 5
        if isNamed {
            separators = [text[4]]
            // Leave the `sep=` line empty instead of removing it, to keep the line numbers.
            text.removeSubrange(..<5)
        }
        var best: (separator: UInt8, index: Int, names: [String], score: Int)?
        for separator in separators {
            var start = (index: 0, line: 1)
            let beginning = DelimitedTable.parseRows(
                text, separator, from: &start, limit: DelimitedTable.headerSearchRowLimit
            ).rows
            let data = beginning.filter { hasAddresses && $0.fields.contains(where: DelimitedTable.isAddress) }
            for (index, row) in beginning.enumerated() where !data.contains(row) {
                let (names, width) = (row.fields.map(DelimitedTable.normalizedName), row.filledFieldCount)
                let precedesData =
                    !row.fields[0].hasPrefix(bytes: "# ") && !row.fields.contains { $0.contains(bytes: "@") }
                    && data.first { $0.fields.count >= width }?.line ?? 0 > row.line
                    && (width > 1
                        || !row.fields[0].contains(where: "#.".contains)
                            && data.allSatisfy { $0.filledFieldCount == 1 })
                // Prefer a row with a known heading, unless it has only one cell and so may be a title.
                let score = isHeader(names) ? (width > 1 ? 1 << 40 : 1) + 2 * width : precedesData ? 2 * width : 0
                if score > best?.score ?? 0 { best = (separator, index, names, score) }
            }
        }
        self.text = text
        self.batchSize = batchSize
        separator = best?.separator ?? separators[0]
        if var best {
            let top = DelimitedTable.parseRows(text, separator, from: &cursor, limit: best.index + 1)
            if let line = top.unfinished { throw DelimitedTable.unclosedQuote(line) }
            while best.names.count > 1, top.rows[best.index].fields[best.names.count - 1].isEmpty {
                best.names.removeLast()
            }
            guard best.names.count <= DelimitedTable.maximumColumns else {
                throw Malformed(
                    line: top.rows[best.index].line, text: "expected at most \(DelimitedTable.maximumColumns) columns")
            }
            normalizedHeader = Row(line: top.rows[best.index].line, fields: best.names)
            headings = Array(top.rows[best.index].fields.prefix(best.names.count))
            preambleRows = top.rows.dropLast()
        } else {
            var start = cursor
            preambleRows = DelimitedTable.parseRows(
                text, separator, from: &start, limit: DelimitedTable.headerSearchRowLimit
            ).rows
                .prefix { $0.fields[0].hasPrefix(bytes: "#") }.filter { !$0.fields[0].contains(bytes: "@") }
        }
        try readNextBatch()
    }

    init(headings: [String], batchRows: [Row]) {
        (text, separator, batchSize) = ([], 0, 0)
        (normalizedHeader, self.headings, self.batchRows) = (
            Row(line: 1, fields: headings.map(DelimitedTable.normalizedName)), headings, batchRows
        )
    }

    /// Visits the rows of this batch and all later ones.
    func forEachRow(_ visit: (Row) throws -> Void) throws {
        var table = self
        while true {
            try table.batchRows.forEach(visit)
            guard table.cursor.index < text.count else { return }
            try table.readNextBatch()
        }
    }

    /// Whether a cell looks like one address or `@domain`. The node validates it.
    static func isAddress(_ cell: String) -> Bool {
        cell.utf8.drop { $0 != 0x40 }.contains(0x2e)
            && !cell.utf8.contains { $0 <= 0x20 || $0 == 0x2c || $0 == 0x3a || $0 == 0x3b || $0 == 0x7c }
    }

    /// Replaces `rows` with the next batch.
    private mutating func readNextBatch() throws(Malformed) {
        let (all, unfinished) = DelimitedTable.parseRows(text, separator, from: &cursor, limit: batchSize)
        if let unfinished { throw DelimitedTable.unclosedQuote(unfinished) }
        guard let width = normalizedHeader?.fields.count else {
            batchRows = all.filter { !$0.fields[0].hasPrefix(bytes: "#") }
            return
        }
        batchRows = all.map { row in
            // Spreadsheets pad rows with empty fields to the width of the widest row.
            var row = row
            while row.fields.count > width, row.fields.last == "" { row.fields.removeLast() }
            return row
        }
    }

    private static func unclosedQuote(_ line: Int) -> Malformed {
        Malformed(line: line, text: "a quoted field has no closing quote")
    }

    static func normalizedName(_ text: String) -> String { text.lowercased().filter { $0.isLetter || $0.isNumber } }

    /// Parses up to `limit` non-blank rows. `unfinished` is the line of a row whose quoted field is never closed.
    private static func parseRows(
        _ text: [UInt8], _ separator: UInt8, from cursor: inout (index: Int, line: Int), limit: Int
    ) -> (rows: [Row], unfinished: Int?) {
        var rows: [Row] = []
        var fields: [String] = []
        var field: [UInt8] = []
        var (line, begun, index) = (cursor.line, cursor.line, cursor.index)
        defer { cursor = (index, line) }
        var (isQuoted, quotedSince) = (false, line)
        func isEnd(_ index: Int) -> Bool { index >= text.count || [separator, 0x0a, 0x0d].contains(text[index]) }
        /// In tab-separated text a quote is often literal. It opens a quoted field only if the closing quote ends the
        /// field on the same line.
        func beginsQuotation(_ start: Int) -> Bool {
            guard separator == 0x09 else { return true }
            var index = start
            while index < text.count, text[index] != 0x0a, text[index] != 0x0d {
                if text[index] == 0x22 {
                    if index + 1 < text.count, text[index + 1] == 0x22 { index += 1 } else { return isEnd(index + 1) }
                }
                index += 1
            }
            return false
        }
        func endField() {
            fields.append(trimmed(String(decoding: field, as: UTF8.self)))
            field.removeAll(keepingCapacity: true)
        }
        func endRow() {
            endField()
            if fields.contains(where: { !$0.isEmpty }) { rows.append(Row(line: begun, fields: fields)) }
            fields = []
        }
        while index < text.count, rows.count < limit {
            let byte = text[index]
            index += 1
            let isLineEnd = byte == 0x0a || byte == 0x0d
            if byte == 0x0d, index < text.count, text[index] == 0x0a {
                index += 1
                if isQuoted { field.append(0x0d) }
            }
            if isLineEnd { line += 1 }
            switch byte {
            case 0x22 where isQuoted && index < text.count && text[index] == 0x22:
                field.append(byte)
                index += 1
            case 0x22 where isQuoted:
                // A quote followed by text on a later line probably opens another field, so report the earlier quote as unclosed.
                if line > quotedSince, !isEnd(text[index...].firstIndex { $0 != 0x20 } ?? text.count) {
                    return (rows, begun)
                }
                isQuoted = false
            case 0x22 where field.isEmpty && beginsQuotation(index): (isQuoted, quotedSince) = (true, line)
            case separator where !isQuoted: endField()
            case _ where isLineEnd && !isQuoted:
                endRow()
                begun = line
            default: field.append(isLineEnd ? 0x0a : byte)
            }
        }
        if index >= text.count, !field.isEmpty || !fields.isEmpty { endRow() }
        return (rows, isQuoted ? begun : nil)
    }

    private static func trimmed(_ text: String) -> String {
        let text = text.trimmingScalars { $0 == " " || $0 == "\t" || $0 == "\u{a0}" }
        return CSV.startsLikeFormula(text) ? text.removing(prefix: "'") ?? text : text
    }
}
