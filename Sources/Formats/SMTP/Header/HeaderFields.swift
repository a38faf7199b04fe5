internal import Primitives

/// A header's fields as text, for lookups by name. Accepts bare LFs, and bounds the number and length of the fields.
struct HeaderFields {
    struct Field {
        /// In lower case.
        var name: String
        /// Unfolded, without white space around it.
        var value: String
    }

    /// Fields beyond `maximumFieldCount` are skipped, and values are truncated to `valueLimit` bytes.
    static let maximumFieldCount = 256
    static let valueLimit = 2048
    private static let nameLimit = 64
    /// Fields whose first occurrence is kept even beyond `maximumFieldCount`, because they decide how the message is
    /// read and edited.
    private static let essentialNames: Set = [
        "content-type", "content-transfer-encoding", "content-disposition", "mime-version", "message-id",
        "dkim-signature",
    ]

    private(set) var fields: [Field] = []
    /// The position where the body begins, or the end of the range.
    private(set) var bodyStart: Int

    /// Reads up to an empty line, a line that is not a field, or the end of the range.
    init(_ bytes: [UInt8], in range: Range<Int>) {
        bodyStart = range.upperBound
        var reader = HeaderReader(bytes, in: range, lineEndings: .crlfOrLF)
        while let field = reader.next() {
            if field.isValid, field.name.count <= Self.nameLimit {
                append(field, in: bytes)
            } else if !fields.isEmpty {
                // A line that is not a field ends the header, except before the first field, where it may be an mbox separator.
                bodyStart = field.range.lowerBound
                return
            }
        }
        bodyStart = reader.bodyStart ?? bodyStart
    }

    func value(_ name: String) -> String? { fields.first { $0.name == name }?.value }

    func values(_ name: String) -> [String] { fields.lazy.filter { $0.name == name }.map(\.value) }

    private mutating func append(_ field: HeaderReader.Field, in bytes: [UInt8]) {
        let name = String(lowercasing: bytes[field.name])
        guard fields.count < Self.maximumFieldCount || (Self.essentialNames.contains(name) && value(name) == nil) else {
            return
        }
        var (text, rest) = ("", field.value)
        while !rest.isEmpty, case let room = Self.valueLimit - text.utf8.count, room > 0 {
            let line = LineRange(bytes, from: rest.lowerBound, to: rest.upperBound)
            var words = bytes[line.textRange].drop(while: isBlank).prefix(room)
            while let last = words.last, isBlank(last) { words.removeLast() }
            if !words.isEmpty { text += (text.isEmpty ? "" : " ") + String(decoding: words, as: UTF8.self) }
            rest = line.nextLineStart..<rest.upperBound
        }
        fields.append(Field(name: name, value: text))
    }
}

/// One line, ended by CRLF, a bare LF or the end of the input.
struct LineRange {
    /// Without the line ending.
    let textRange: Range<Int>
    let nextLineStart: Int

    init(_ bytes: [UInt8], from start: Int, to end: Int) {
        var index = start
        while index < end, bytes[index] != 0x0a { index += 1 }
        nextLineStart = min(index + 1, end)
        textRange = start..<(index > start && index < end && bytes[index - 1] == 0x0d ? index - 1 : index)
    }
}
