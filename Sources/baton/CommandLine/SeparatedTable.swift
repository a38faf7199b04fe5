internal import Primitives

/// Fields for spreadsheets, as RFC 4180 has them.
enum CSV {
    /// A field that would begin a formula gets an apostrophe, which `SeparatedTable` takes off.
    static func field(_ text: String) -> String {
        let text = needsApostrophe(text) ? "'" + text : text
        // Spreadsheets in many locales also split at semicolons and tabs, which would start a new cell.
        guard text.utf8.contains(where: ",;\t\"\r\n".utf8.contains) else { return text }
        return "\"" + text.replacing(bytes: "\"", with: "\"\"") + "\""
    }

    /// Skips white space, as spreadsheets may, and apostrophes, so that a field's own apostrophe survives an import.
    static func needsApostrophe(_ text: String) -> Bool {
        text.utf8.first { $0 > 0x20 && $0 != UInt8(ascii: "'") }.map("=+-@".utf8.contains) ?? false
    }
}

/// A table as people, spreadsheets and services save it: separated by commas, semicolons or tabs, with any line ends, perhaps with
/// titles or comments above its header.
struct SeparatedTable {
    struct Row: Equatable {
        /// Where it begins, from 1.
        var line: Int
        var fields: [String]
    }

    struct Malformed: Error {
        var line: Int
        var text: String
    }

    /// The columns' names with small letters and without blanks and signs; nil when no row is a header.
    private(set) var header: Row?
    /// The same names as they are written.
    private(set) var headings: [String] = []
    /// The current batch of data rows, without blank rows.
    private(set) var rows: [Row] = []
    private let text: [UInt8]
    private let separator: UInt8
    private let batch: Int
    /// Where the next batch starts.
    private var cursor = (index: 0, line: 1)

    /// The header is among the first rows that are not blank.
    private static let searched = 10

    /// - Parameter batch: The number of rows to read at a time.
    init(_ bytes: [UInt8], batch: Int = .max, isHeader: ([String]) -> Bool) throws(Malformed) {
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
            // An empty line in its place keeps the lines' numbers.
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

    var isAtEnd: Bool { cursor.index >= text.count }

    /// Replaces `rows` with the next batch.
    mutating func readNext() throws(Malformed) {
        let (all, unfinished) = SeparatedTable.rows(text, separator, from: &cursor, limit: batch)
        if let unfinished { throw SeparatedTable.unclosedQuote(unfinished) }
        guard let width = header?.fields.count else {
            rows = all.filter { !$0.fields[0].hasPrefix(bytes: "#") }
            return
        }
        rows = all.map { row in
            // Spreadsheets fill rows up to the widest.
            var row = row
            while row.fields.count > width, row.fields.last == "" { row.fields.removeLast() }
            return row
        }
    }

    private static func unclosedQuote(_ line: Int) -> Malformed {
        Malformed(line: line, text: "a quoted field has no closing quote")
    }

    static func name(_ text: String) -> String { text.lowercased().filter { $0.isLetter || $0.isNumber } }

    /// Those that are not blank, and the line of a quotation that does not end.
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
        /// Of text between tabs a quotation mark is often a part: then it begins no quotation.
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
                // This is the opening quote of a later row. The rows in between must not become one field.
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
