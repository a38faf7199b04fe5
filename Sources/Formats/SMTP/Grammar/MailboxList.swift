/// The parser for address fields such as From and To (RFC 5322 §3.4). Repair, sender authorization and DKIM key
/// selection all use it, so they agree on the addresses in a malformed field.
package enum MailboxList {
    struct Entry {
        /// Without display name, comments and source route. Not validated.
        var address: [UInt8]
        /// The position of the address in the field.
        var range: Range<Int>
        /// Like `range`, but including the angle brackets; nil if there are none.
        var brackets: Range<Int>?
        /// The text before the angle brackets, without comments.
        var displayName: [UInt8] = []

        fileprivate var addressText: String { String(decoding: address, as: UTF8.self) }
    }

    /// The text up to the comma that ends a mailbox. It has one address, unless it is malformed or an empty group.
    package struct Item {
        package let text: ArraySlice<UInt8>
        /// The text before the angle brackets, as it is written; empty if there are none.
        package let name: ArraySlice<UInt8>
        package let addresses: [String]
    }

    /// The names of the header fields that hold addresses, in lower case.
    static let fieldNames: Set<String> = [
        "from", "sender", "reply-to", "to", "cc", "bcc", "resent-from", "resent-sender", "resent-to", "resent-cc",
        "resent-bcc",
    ]

    /// The addresses in order: `ann@example.com`, `"a b"@example.com`, also `root`. They are not validated.
    package static func addresses(in value: some Sequence<UInt8>) -> [String] {
        entries(in: Array(value)[...]).map(\.addressText)
    }

    /// The first address in the `From` field of the message that begins with these bytes; nil if it has none.
    package static func author(of message: [UInt8]) -> String? {
        HeaderFields(message, in: 0..<message.count).value("from").flatMap { addresses(in: $0.utf8).first }
    }

    /// For callers that reject a malformed list, and so must see the text that `addresses` skips.
    package static func firstItem(in value: ArraySlice<UInt8>) -> Item {
        var (reader, end, nameEnd) = (Reader(), value.startIndex, nil as Int?)
        while end < value.endIndex, value[end] != 0x2c || !reader.isAtTopLevel {
            if value[end] == 0x3c, reader.isAtTopLevel { nameEnd = nameEnd ?? end }
            reader.consume(value[end], at: end)
            end += 1
        }
        reader.endMailbox(at: end)
        let found = reader.unclosedComment == nil ? reader.entries : entries(in: value[..<end])
        return Item(
            text: value[..<end], name: value[..<(nameEnd ?? value.startIndex)], addresses: found.map(\.addressText))
    }

    static func entries(in value: ArraySlice<UInt8>) -> [Entry] {
        var reader = Reader()
        for index in value.indices { reader.consume(value[index], at: index) }
        // An unclosed comment would hide every address after it, so its parenthesis is read as text.
        if let start = reader.unclosedComment {
            reader = Reader(commentsEnd: start)
            for index in value.indices { reader.consume(value[index], at: index) }
        }
        reader.endMailbox(at: value.endIndex)
        return reader.entries
    }

    private struct Reader {
        var entries: [Entry] = []
        private var text: [UInt8] = []
        private var displayName: [UInt8] = []
        private var range = 0..<0
        private var openBracket: Int?
        /// The byte that ends the current quoted string or domain literal.
        private var closingQuote: UInt8?
        private var commentDepth = 0
        private var commentStart = 0
        /// From this position on, `(` is ordinary text and does not start a comment.
        private let commentsEnd: Int
        private var isEscaped = false
        private var isAfterSpace = false
        private var isAfterAddress = false
        /// The text has an unquoted `@`, so it is not the name of a group.
        private var hasAtSign = false
        /// A comment in the angle brackets has a `>`, as in `<a@x (>)`, so a comma after it ends the item.
        private var isBracketClosedInComment = false

        init(commentsEnd: Int = .max) { self.commentsEnd = commentsEnd }

        var unclosedComment: Int? { commentDepth > 0 ? commentStart : nil }
        var isAtTopLevel: Bool {
            commentDepth == 0 && closingQuote == nil && (openBracket == nil || isBracketClosedInComment)
        }

        mutating func consume(_ byte: UInt8, at index: Int) {
            if byte == 0x0d || byte == 0x0a { return isAfterSpace = closingQuote == nil }
            if commentDepth > 0 || closingQuote != nil { return consumeEnclosed(byte, at: index) }
            switch Unicode.Scalar(byte) {
            case " ", "\t": isAfterSpace = true
            case "(" where index < commentsEnd: (commentDepth, commentStart, isAfterSpace) = (1, index, true)
            case "(" where hasAtSign && openBracket == nil:
                endMailbox(at: index)
                isAfterAddress = true
            case "<":
                if openBracket != nil { endMailbox(at: index) }
                (displayName, text, openBracket) = (text, [], index)
            case ">" where openBracket != nil:
                endMailbox(at: index + 1)
                isAfterAddress = true
            case "," where openBracket == nil, ";" where openBracket == nil: endMailbox(at: index)
            // The end of a group's name, or of an obsolete route (§4.4).
            case ":" where openBracket == nil ? !hasAtSign : text.first == 0x40: text = []
            default:
                if byte == 0x40 { hasAtSign = true }
                if byte == 0x22 { closingQuote = byte }
                if byte == 0x5b, text.last == 0x40 { closingQuote = 0x5d }
                appendToAddress(byte, at: index)
            }
        }

        private mutating func consumeEnclosed(_ byte: UInt8, at index: Int) {
            if commentDepth == 0 { appendToAddress(byte, at: index) }
            if isEscaped || byte == 0x5c { return isEscaped.toggle() }
            if byte == closingQuote { closingQuote = nil }
            if commentDepth > 0, byte == 0x28 { commentDepth += 1 }
            if commentDepth > 0, byte == 0x29 { commentDepth -= 1 }
            if commentDepth > 0, byte == 0x3e, openBracket != nil { isBracketClosedInComment = true }
        }

        private mutating func appendToAddress(_ byte: UInt8, at index: Int) {
            range = (text.isEmpty ? index : range.lowerBound)..<index + 1
            if isAfterSpace, let last = text.last, last != 0x40, byte != 0x40 { text.append(0x20) }
            isAfterSpace = false
            text.append(byte)
        }

        mutating func endMailbox(at index: Int) {
            // Ignore text after a complete address, unless a mail client could interpret it as another address.
            if !text.isEmpty, openBracket != nil || !isAfterAddress || text.contains(0x40) {
                entries.append(
                    Entry(
                        address: text, range: range, brackets: openBracket.map { $0..<index }, displayName: displayName)
                )
            }
            (text, openBracket, isAfterAddress, hasAtSign) = ([], nil, false, false)
            (displayName, isBracketClosedInComment) = ([], false)
        }
    }
}

extension [UInt8] {
    /// A copy with each range replaced by its text. The ranges must be ascending and disjoint.
    func applying(_ edits: [(range: Range<Int>, text: [UInt8])]) -> [UInt8] {
        var result: [UInt8] = []
        var position = 0
        for edit in edits {
            result += self[position..<edit.range.lowerBound] + edit.text
            position = edit.range.upperBound
        }
        return result + self[position...]
    }

    /// As a quoted string (RFC 5322 §3.2.4), with spaces for control characters.
    var quotedString: [UInt8] {
        [0x22] + flatMap { $0 == 0x22 || $0 == 0x5c ? [0x5c, $0] : [$0 < 0x20 || $0 == 0x7f ? 0x20 : $0] } + [0x22]
    }
}

/// A phrase or a parameter's value without its quotes, escapes and folds (RFC 5322 §3.2.4).
package func unquoted(_ source: ArraySlice<UInt8>) -> [UInt8] {
    var text: [UInt8] = []
    var isEscaped = false
    for byte in source where byte != 0x0d && byte != 0x0a {
        if !isEscaped, byte == 0x5c || byte == 0x22 {
            isEscaped = byte == 0x5c
        } else {
            text.append(byte)
            isEscaped = false
        }
    }
    return text
}
