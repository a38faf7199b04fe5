/// UTF-8 text whose fields are separated by one character (RFC 4180), with any line ends.
struct DelimitedText: RowSource {
    let text: [UInt8]
    let separator: UInt8

    var endIndex: Int { text.count }

    func rows(from cursor: inout RowCursor, limit: Int) -> (rows: [FileTable.Row], unfinished: Int?) {
        var rows: [FileTable.Row] = []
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
            fields.append(FileTable.trimmed(String(decoding: field, as: UTF8.self)))
            field.removeAll(keepingCapacity: true)
        }
        func endRow() {
            endField()
            if fields.contains(where: { !$0.isEmpty }) { rows.append(FileTable.Row(line: begun, fields: fields)) }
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
}
