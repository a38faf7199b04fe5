/// A server's reply as another system quotes it: `550-5.1.1 no such user`, `(550 5.7.1) …`.
package struct QuotedReply: Hashable, Sendable {
    package var code: Int
    package var enhanced: EnhancedCode?
    package var text: [UInt8]

    /// Nil if the text does not begin with a reply code.
    package init?(_ words: some Collection<UInt8>) {
        var rest = Array(words)[...].drop { isBlank($0) || $0 == 0x28 || $0 == 0x22 || $0 == 0x27 }
        let digits = rest.prefix(3)
        guard digits.count == 3, digits.allSatisfy({ (0x30...0x39).contains($0) }),
            let first = digits.first, (0x32...0x35).contains(first)
        else { return nil }
        if let next = rest.dropFirst(3).first, (0x30...0x39).contains(next) || next == 0x2e { return nil }
        code = digits.reduce(0) { $0 * 10 + Int($1 - 0x30) }
        rest = rest.dropFirst(3).drop { isBlank($0) || $0 == 0x2d || $0 == 0x23 || $0 == 0x29 }
        let word = rest.prefix { !isBlank($0) && $0 != 0x3a && $0 != 0x29 }
        enhanced = EnhancedCode(leading: word)
        if enhanced != nil { rest = rest.dropFirst(word.count).drop { isBlank($0) || $0 == 0x3a || $0 == 0x29 } }
        text = Array(rest)
    }

    /// The first reply that follows `<` or a colon, as in `Message expired.<451 4.7.0 Try later>`; nil if there is none.
    package init?(quotedIn text: [UInt8]) {
        let starts = text.indices.filter { text[$0] == 0x3c || text[$0] == 0x3a }
        guard let reply = starts.lazy.compactMap({ QuotedReply(text[($0 + 1)...]) }).first else { return nil }
        self = reply
    }

    /// The queue id in an upstream's 250 reply, which is passed without its codes; nil if it has no id.
    ///
    /// | reply | from |
    /// | --- | --- |
    /// | `Ok: queued as ID` | Postfix, SendGrid and many others |
    /// | `OK id=ID` | Exim |
    /// | `Ok ID` | SES |
    /// | `OK 1732449016 ID - gsmtp` | Gmail |
    /// | `<…> [InternalId=ID, Hostname=…] Queued mail for delivery` | Exchange |
    /// | `OK <ID> [Hostname=…]` | Microsoft 365 submission |
    /// | `ID Message accepted for delivery` | Sendmail, OpenSMTPD |
    /// | a UUID alone | Resend |
    package static func remoteID(ofAccepting reply: ArraySlice<UInt8>) -> String? {
        // Fast path for the most common reply, that of Postfix and SendGrid.
        let rest = reply.prefix(512).dropFirst(queuedAs.count)
        if reply.starts(with: queuedAs), rest.allSatisfy({ $0 > 0x20 }) { return trimmedID(rest) }
        let words = reply.prefix(512).split { $0 == 0x20 || $0 == 0x0a || $0 == 0x09 }
        func has(_ index: Int, prefix text: StaticString) -> Bool {
            guard words.indices.contains(index), words[index].count >= text.utf8CodeUnitCount else { return false }
            let word = words[index]
            return (0..<text.utf8CodeUnitCount).allSatisfy {
                lowercased(word[word.startIndex + $0]) == text.utf8Start[$0]
            }
        }
        func has(_ index: Int, _ text: StaticString) -> Bool {
            has(index, prefix: text) && words[index].count == text.utf8CodeUnitCount
        }
        for index in words.indices.dropFirst(2) where has(index - 2, "queued") && has(index - 1, "as") {
            return trimmedID(words[index])
        }
        for index in words.indices {
            if has(index, prefix: "id=") { return trimmedID(words[index].dropFirst(3)) }
            if has(index, prefix: "[internalid=") { return trimmedID(words[index].dropFirst(12)) }
        }
        if has(0, "ok") || has(0, "ok:") {
            if words.count == 2 || has(2, prefix: "[hostname=") { return trimmedID(words[1]) }
            if words.count > 3, has(words.count - 1, "gsmtp") { return trimmedID(words[words.count - 3]) }
        }
        if words.count == 1, words[0].split(separator: 0x2d).map(\.count) == [8, 4, 4, 4, 12] {
            return trimmedID(words[0])
        }
        return has(1, "message") && has(2, "accepted") && has(3, "for") ? trimmedID(words[0]) : nil
    }

    private static let queuedAs = Array("Ok: queued as ".utf8)

    /// The id in this word, without brackets and punctuation.
    private static func trimmedID(_ word: ArraySlice<UInt8>) -> String? {
        let bare = word.drop { $0 == 0x3c }
        return bare.lastIndex { !isClosingPunctuation($0) }.map { String(decoding: bare[...$0], as: UTF8.self) }
    }

    private static func isClosingPunctuation(_ byte: UInt8) -> Bool {
        switch Unicode.Scalar(byte) {
        case ">", "]", ".", ",", ";": true
        default: false
        }
    }
}
