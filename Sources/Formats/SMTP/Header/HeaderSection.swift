internal import Primitives

/// A copy of the header of a message in wire form, and functions that find and remove fields in such a message.
package struct HeaderSection: Hashable, Sendable {
    /// The header's complete lines, each with its CRLF, without dot-stuffing and without the empty line after them.
    package let bytes: [UInt8]
    package let isTruncated: Bool

    /// Reads at most `limit` bytes of `content`, up to the empty line or the first line that is not a field.
    package init(ofStuffed content: some Collection<UInt8>, limit: Int) {
        let text = DotStuffing.unstuffed(Array(content.prefix(limit)))
        let wholeLines = text.indices.dropFirst().last { text[$0 - 1] == 0x0d && text[$0] == 0x0a }.map { $0 + 1 } ?? 0
        var reader = HeaderReader(text, in: 0..<wholeLines, lineEndings: .crlf)
        var end = 0
        while let field = reader.next(), field.isValid { end = field.range.upperBound }
        let hasEnded = end < wholeLines
        isTruncated = !hasEnded && content.count > limit
        bytes = hasEnded || isTruncated ? Array(text[..<end]) : text
    }

    /// The unfolded, trimmed values of all fields with this lower-case name.
    package func values(of name: String) -> [String] {
        Self.fields(named: Array(name.utf8), in: bytes).map { unfolded($0.value) }
    }

    /// All fields in their order, with unfolded, trimmed values.
    package var fields: [(name: String, value: String)] {
        var (reader, all) = (
            HeaderReader(bytes, in: bytes.indices, lineEndings: .crlf), [(name: String, value: String)]()
        )
        while let field = reader.next(), field.isValid { all.append((unfolded(field.name), unfolded(field.value))) }
        return all
    }

    private func unfolded(_ range: Range<Int>) -> String {
        let value = bytes[range].filter { $0 != 0x0d && $0 != 0x0a }.drop(while: isBlank)
        return String(decoding: value.dropLast(value.reversed().prefix(while: isBlank).count), as: UTF8.self)
    }

    /// The ranges of the fields with this lower-case name, including their line endings.
    package static func fieldRanges(of name: [UInt8], inStuffed content: [UInt8]) -> [Range<Int>] {
        fields(named: name, in: content).map(\.range)
    }

    /// The whole subject, in a form that does not depend on how it was encoded and folded. Empty if there is none.
    package static func normalizedSubject(inStuffed content: [UInt8]) -> [UInt8] {
        guard let field = fields(named: Array("subject".utf8), in: content).first else { return [] }
        let unfolded = content[field.value].filter { $0 != 0x0d && $0 != 0x0a }
        return Array(EncodedWordDecoder.decoded(unfolded[...]).split(whereSeparator: isBlank).joined(separator: [0x20]))
    }

    /// Removes the fields with these lower-case names, and an mbox separator before the header.
    package static func remove(_ names: [[UInt8]], fromStuffed content: inout [UInt8]) {
        for name in names {
            content.removeSubranges(RangeSet(fieldRanges(of: name, inStuffed: content)))
        }
        guard content.withUnsafeBytes({ isMboxSeparator($0) }) else { return }
        let end = HeaderReader(content, in: content.indices, lineEndings: .crlf).endOfLine(from: 0)
        content.removeSubrange(..<end)
    }

    /// Removes the fields that `isRemoved` selects by their lower-case name and their folded value.
    package static func remove(fromStuffed content: inout [UInt8], where isRemoved: (String, ArraySlice<UInt8>) -> Bool)
    {
        let fields = HeaderReader(content, in: content.indices, lineEndings: .crlf).filter {
            $0.isValid && isRemoved(String(lowercasing: content[$0.name]), content[$0.value])
        }
        content.removeSubranges(RangeSet(fields.map(\.range)))
    }

    /// Replaces addresses in the From fields. Display names and comments stay.
    ///
    /// - Parameter replacement: Returns nil for an address that stays.
    package static func replaceAuthors(inStuffed content: inout [UInt8], by replacement: (Address) -> Address?) {
        var edits: [(range: Range<Int>, text: [UInt8])] = []
        for field in fields(named: Array("from".utf8), in: content) {
            for entry in MailboxList.entries(in: content[field.value]) {
                if let address = replacement(Address(parsed: entry.address)) {
                    edits.append((entry.range, address.bytes))
                }
            }
        }
        if !edits.isEmpty { content = content.applying(edits) }
    }

    /// The fields with this lower-case name. Lines that are not fields, and a stuffing dot before a name, are skipped.
    private static func fields(named name: [UInt8], in content: [UInt8]) -> [HeaderReader.Field] {
        HeaderReader(content, in: content.indices, lineEndings: .crlf).filter { field in
            let found = field.name.dropFirst(content[field.range.lowerBound] == 0x2e ? 1 : 0)
            return field.isValid && !found.isEmpty && found.count == name.count
                && zip(found, name).allSatisfy { lowercased(content[$0]) == $1 }
        }
    }
}
