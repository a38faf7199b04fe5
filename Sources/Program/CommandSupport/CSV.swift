internal import Primitives

/// Encodes CSV fields (RFC 4180) so that spreadsheets can open them safely.
package enum CSV {
    /// Quotes a field if necessary. A field that would start a formula gets a leading apostrophe, which
    /// `FileTable` removes.
    package static func encodeField(_ text: String) -> String {
        let text = startsLikeFormula(text) ? "'" + text : text
        // Spreadsheets in many locales also split at semicolons and tabs, which would start a new cell.
        guard text.utf8.contains(where: ",;\t\"\r\n".utf8.contains) else { return text }
        return "\"" + text.replacing(bytes: "\"", with: "\"\"") + "\""
    }

    /// Whether the text starts like a formula. Skips leading white space, as spreadsheets may. Also skips apostrophes, so that a
    /// field such as `'=1` is escaped too, and still has its own apostrophe after an import removes the added one.
    package static func startsLikeFormula(_ text: String) -> Bool {
        text.utf8.first { $0 > 0x20 && $0 != UInt8(ascii: "'") }.map("=+-@".utf8.contains) ?? false
    }
}
