internal import CommandSupport
internal import Primitives

/// Parses a table separated by commas, semicolons or tabs, with any line ends. Titles or comments may precede its
/// header.
package struct SeparatedTable {
    package struct Row: Equatable {
        /// The line on which the row starts, counted from 1.
        package var line: Int
        package var fields: [String]
    }

    package struct Malformed: Error {
        package var line: Int
        package var text: String
    }

    /// The column names in lower case, with only their letters and digits; nil if no row is a header.
    package private(set) var header: Row?
    /// The column names as they appear in the file.
    private(set) var headings: [String] = []
    /// The current batch of data rows, without blank rows.
    package private(set) var rows: [Row] = []
    private let text: [UInt8]
    private let separator: UInt8
    private let batch: Int
    /// Where the next batch starts.
    private var cursor = (index: 0, line: 1)

    /// The number of leading non-blank rows that are searched for the header.
    private static let searched = 10

    /// - Parameter batch: The number of rows to read at a time.
    package init(_ bytes: [UInt8], batch: Int = .max, isHeader: ([String]) -> Bool) throws(Malformed) {
        guard !bytes.starts(with: [0x50, 0x4b, 0x03, 0x04]) else {
            throw Malformed(line: 1, text: "this is a workbook or a ZIP archive; save or unpack it as CSV")
        }
        var text: [UInt8]
        do throws(TextEncoding.Unknown) { text = try TextEncoding.utf8(bytes) } catch {
            throw Malformed(line: error.line, text: error.text)
        }
        var separators: [UInt8] = [UInt8(ascii: ","), UInt8(ascii: ";"), UInt8(ascii: "\t")]
        let isNamed = text.starts(with: "sep=".utf8) && text.count > 5
        if isNamed {
            separators = [text[4]]
            // Leave the `sep=` line empty instead of removing it, to keep the line numbers.
            text.removeSubrange(..<5)
        }
        var best: (separator: UInt8, index: Int, names: [String])?
        for separator in separators {
            var start = (index: 0, line: 1)
            let beginning = SeparatedTable.rows(text, separator, from: &start, limit: SeparatedTable.searched).rows
            for (index, row) in beginning.enumerated() {
                let names = row.fields.map(SeparatedTable.name)
                guard isHeader(names), names.count > best?.names.count ?? 0 else { continue }
                best = (separator, index, names)
            }
        }
        self.text = text
        self.batch = batch
        separator = best?.separator ?? separators[0]
        if var best {
            let top = SeparatedTable.rows(text, separator, from: &cursor, limit: best.index + 1)
            if let line = top.unfinished { throw SeparatedTable.unclosedQuote(line) }
            while best.names.count > 1, best.names.last == "" { best.names.removeLast() }
            header = Row(line: top.rows[best.index].line, fields: best.names)
            headings = Array(top.rows[best.index].fields.prefix(best.names.count))
        }
        try readNext()
    }

    package var isAtEnd: Bool { cursor.index >= text.count }

    /// Replaces `rows` with the next batch.
    package mutating func readNext() throws(Malformed) {
        let (all, unfinished) = SeparatedTable.rows(text, separator, from: &cursor, limit: batch)
        if let unfinished { throw SeparatedTable.unclosedQuote(unfinished) }
        guard let width = header?.fields.count else {
            rows = all.filter { !$0.fields[0].hasPrefix(bytes: "#") }
            return
        }
        rows = all.map { row in
            // Spreadsheets pad rows with empty fields to the width of the widest row.
            var row = row
            while row.fields.count > width, row.fields.last == "" { row.fields.removeLast() }
            return row
        }
    }

    private static func unclosedQuote(_ line: Int) -> Malformed {
        Malformed(line: line, text: "a quoted field has no closing quote")
    }

    static func name(_ text: String) -> String { text.lowercased().filter { $0.isLetter || $0.isNumber } }

    /// Parses up to `limit` non-blank rows. `unfinished` is the line of a row whose quoted field is never closed.
    private static func rows(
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
            field = []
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
                // Text follows this quote, so it opens a field in a later row. Report the earlier quote as unclosed.
                if line > quotedSince, !isEnd(index), text[index] != 0x20 { return (rows, begun) }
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
        return CSV.needsApostrophe(text) ? text.removing(prefix: "'") ?? text : text
    }
}
