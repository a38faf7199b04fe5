/// Receives the tokens of a reply from `ReplyTokenizer.tokenize`, in lower case and without accents. Each word, address, IP
/// address, host name or URL occupies one position, as reply-rules.tsv describes.
protocol ReplyWordSink {
    /// Receives a word, which starts a new position.
    mutating func addWord(_ bytes: ArraySlice<UInt8>)
    /// Receives `<address>`, `<ip>`, `<host>` or `<url>`, which starts a new position.
    mutating func addPlaceholder(_ name: StaticString)
    /// Receives a label of the host name at the current position.
    mutating func addHostLabel(_ bytes: ArraySlice<UInt8>)
    /// Receives a word within the URL at the current position.
    mutating func addURLWord(_ bytes: ArraySlice<UInt8>)
    /// True when the tokenizer should stop.
    var isFull: Bool { get }
}

enum ReplyTokenizer {
    /// Tokenizes a text that `foldCaseAndAccents` has normalized.
    static func tokenize(_ text: [UInt8], into sink: inout some ReplyWordSink) {
        var index = 0
        while index < text.count, !sink.isFull {
            guard text[index] > 0x20 else {
                index += 1
                continue
            }
            var end = index + 1
            while end < text.count, text[end] > 0x20 { end += 1 }
            tokenizeChunk(text, index, end, into: &sink)
            index = end
        }
    }

    /// Tokenizes a run of text without white space: plain words, URLs and addresses.
    private static func tokenizeChunk(_ text: [UInt8], _ start: Int, _ end: Int, into sink: inout some ReplyWordSink) {
        if let url = urlRange(text, start, end) {
            tokenizePlainText(text, start, url.lowerBound, into: &sink)
            sink.addPlaceholder("<url>")
            forEachAlphanumericRun(text, url.lowerBound, url.upperBound) { sink.addURLWord($0) }
            return tokenizeChunk(text, url.upperBound, end, into: &sink)
        }
        var from = start
        var at = start
        while at < end {
            guard text[at] == 0x40 else {
                at += 1
                continue
            }
            var low = at
            while low > from, isLocalPart(text[low - 1]) { low -= 1 }
            var high = at + 1
            while high < end, isHostByte(text[high]),
                text[high] != 0x2e || high + 1 < end && isHostStart(text[high + 1])
            {
                high += 1
            }
            if low < at, high > at + 1 {
                tokenizePlainText(text, from, low, into: &sink)
                sink.addPlaceholder("<address>")
                from = high
            }
            at = high
        }
        tokenizePlainText(text, from, end, into: &sink)
    }

    /// Finds the first URL (`https://…`, `www.…` or `host.name/…`). It ends at a bracket, quote, comma or semicolon.
    private static func urlRange(_ text: [UInt8], _ start: Int, _ end: Int) -> Range<Int>? {
        var low: Int?
        var index = start
        while index < end, low == nil {
            if text[index] == 0x2f, index > start {
                if text[index - 1] == 0x3a, index + 1 < end, text[index + 1] == 0x2f {
                    var scheme = index - 1
                    while scheme > start, isLetter(text[scheme - 1]) { scheme -= 1 }
                    low = scheme
                } else {
                    var host = index
                    while host > start, isHostByte(text[host - 1]) { host -= 1 }
                    if text[host..<index].dropFirst().dropLast().contains(0x2e), isLetter(text[index - 1]) {
                        low = host
                    }
                }
            } else if text[index] == 0x77, index + 4 < end, text[index + 1] == 0x77, text[index + 2] == 0x77,
                text[index + 3] == 0x2e, index == start || !isAlphanumeric(text[index - 1])
            {
                low = index
            }
            index += 1
        }
        guard let low else { return nil }
        var high = low
        while high < end, !urlTerminators.contains(text[high]) { high += 1 }
        return low..<high
    }

    private static let urlTerminators = Array("<>()[]\"'`{};,".utf8)

    private static func tokenizePlainText(
        _ text: [UInt8], _ start: Int, _ end: Int, into sink: inout some ReplyWordSink
    ) {
        var index = start
        while index < end {
            guard isAlphanumeric(text[index]) else {
                index += 1
                continue
            }
            if let after = endOfIPAddress(text, index, end) {
                sink.addPlaceholder("<ip>")
                index = after
            } else if isDigit(text[index]), let after = endOfDottedNumber(text, index, end) {
                sink.addWord(text[index..<after])
                index = after
            } else if let after = endOfHostName(text, index, end) {
                sink.addPlaceholder("<host>")
                forEachAlphanumericRun(text, index, after) { sink.addHostLabel($0) }
                index = after
            } else {
                index = tokenizeWord(text, index, end, into: &sink)
            }
        }
    }

    /// Emits one word and returns its end. Joins the parts around an apostrophe (`doesn't` becomes `doesnt`), or a
    /// hyphen that follows one letter (`e-mail` becomes `email`). Each Chinese, Japanese or Korean character is a
    /// separate word.
    private static func tokenizeWord(_ text: [UInt8], _ start: Int, _ end: Int, into sink: inout some ReplyWordSink)
        -> Int
    {
        if isIdeographLead(text[start]) {
            let after = min(start + 3, end)
            sink.addWord(text[start..<after])
            return after
        }
        var index = start
        while index < end, isAlphanumeric(text[index]), !isIdeographLead(text[index]) { index += 1 }
        guard index + 1 < end, isLetter(text[index + 1]) else {
            sink.addWord(text[start..<index])
            return index
        }
        let isJoined = text[index] == 0x2d && index == start + 1 || text[index] == 0x27 && index > start + 1
        guard isJoined else {
            sink.addWord(text[start..<index])
            return index
        }
        var after = index + 1
        while after < end, isAlphanumeric(text[after]) { after += 1 }
        sink.addWord((text[start..<index] + text[(index + 1)..<after])[...])
        return after
    }

    /// The end of the IP address at `start`, if there is one: four dotted numbers, or hexadecimal digits with seven
    /// colons or `::`.
    private static func endOfIPAddress(_ text: [UInt8], _ start: Int, _ end: Int) -> Int? {
        var index = start
        var dots = 0
        var colons = 0
        var hasGap = false
        var hasLetter = false
        scan: while index < end {
            switch text[index] {
            case 0x30...0x39: break
            case 0x61...0x66: hasLetter = true
            case 0x2e where dots < 3 && index + 1 < end && isDigit(text[index + 1]): dots += 1
            case 0x3a where dots == 0:
                if colons > 0, text[index - 1] == 0x3a { hasGap = true }
                colons += 1
            case let byte where isAlphanumeric(byte): return nil
            default: break scan
            }
            index += 1
        }
        return hasGap || colons == 7 || dots == 3 && colons == 0 && !hasLetter ? index : nil
    }

    /// The end of the number at `start`, such as `5.7.1` or `550`; nil if a letter follows it.
    private static func endOfDottedNumber(_ text: [UInt8], _ start: Int, _ end: Int) -> Int? {
        var index = start
        while index < end {
            if isDigit(text[index]) || text[index] == 0x2e && index + 1 < end && isDigit(text[index + 1]) {
                index += 1
            } else {
                return isAlphanumeric(text[index]) ? nil : index
            }
        }
        return index
    }

    private static func endOfHostName(_ text: [UInt8], _ start: Int, _ end: Int) -> Int? {
        var index = start
        var dots = 0
        while index < end, isHostByte(text[index]) {
            if text[index] == 0x2e {
                guard index + 1 < end, isAlphanumeric(text[index + 1]) else { break }
                dots += 1
            }
            index += 1
        }
        return dots > 0 ? index : nil
    }

    /// Calls `body` for each run of letters and digits.
    private static func forEachAlphanumericRun(
        _ text: [UInt8], _ start: Int, _ end: Int, _ body: (ArraySlice<UInt8>) -> Void
    ) {
        var index = start
        while index < end {
            let low = index
            while index < end, isAlphanumeric(text[index]) { index += 1 }
            if index > low { body(text[low..<index]) } else { index += 1 }
        }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 < 10 }
    private static func isLetter(_ byte: UInt8) -> Bool { byte &- 0x61 < 26 || byte >= 0x80 }
    static func isAlphanumeric(_ byte: UInt8) -> Bool { isDigit(byte) || isLetter(byte) }
    private static func isHostByte(_ byte: UInt8) -> Bool {
        isDigit(byte) || byte &- 0x61 < 26 || byte == 0x2e || byte == 0x2d
    }
    private static func isHostStart(_ byte: UInt8) -> Bool { isDigit(byte) || byte &- 0x61 < 26 }
    private static func isLocalPart(_ byte: UInt8) -> Bool {
        isAlphanumeric(byte) || byte == 0x2e || byte == 0x2d || byte == 0x5f || byte == 0x2b || byte == 0x3d
    }
    /// Whether the byte is the first of a UTF-8 character from U+3000 to U+DFFF.
    private static func isIdeographLead(_ byte: UInt8) -> Bool { (0xe3...0xed).contains(byte) }
}

extension ReplyTokenizer {
    /// Only the first bytes of a reply, up to this count, are classified.
    static let maximumTextBytes = 1024

    /// Normalizes a text: lower case, no Latin accents, plain apostrophes. Bytes that are not valid UTF-8 are read as
    /// Latin-1.
    static func foldCaseAndAccents(_ text: some Collection<UInt8>) -> [UInt8] {
        var folded: [UInt8] = []
        folded.reserveCapacity(min(text.count, maximumTextBytes) + 8)
        var rest = text.prefix(maximumTextBytes).makeIterator()
        var next = rest.next()
        while let byte = next {
            next = rest.next()
            guard byte >= 0x80 else {
                folded.append((0x41...0x5a).contains(byte) ? byte | 0x20 : byte)
                continue
            }
            guard byte >= 0xc0, let second = next, second & 0xc0 == 0x80 else {
                if byte >= 0xc0 { folded.append(contentsOf: unaccentedLatin1(byte)) }
                continue
            }
            next = rest.next()
            switch (byte, second) {
            case (0xc2, _): folded.append(0x20)
            case (0xc3, _): folded.append(contentsOf: unaccentedLatin1(second | 0x40))
            case (0xc4, _), (0xc5, _): folded.append(contentsOf: unaccentedExtendedLatin(byte, second))
            case (0xd0, 0x90...0x9f): folded += [0xd0, second + 0x20]
            case (0xd0, 0xa0...0xaf): folded += [0xd1, second - 0x20]
            case (0xe2, 0x80):
                // U+2018 and U+2019 are apostrophes. Other punctuation from U+2000 to U+203F separates words.
                folded.append(next == 0x98 || next == 0x99 ? 0x27 : 0x20)
                next = rest.next()
            case (0xef, 0xbc), (0xef, 0xbd), (0xe3, 0x80):
                // Full-width and ideographic punctuation.
                folded.append(0x20)
                next = rest.next()
            default:
                folded += [byte, second]
                while let more = next, more & 0xc0 == 0x80 {
                    folded.append(more)
                    next = rest.next()
                }
            }
        }
        return folded
    }

    /// The unaccented letter for a Latin-1 character of 0xC0 or above.
    private static func unaccentedLatin1(_ character: UInt8) -> CollectionOfOne<UInt8> {
        CollectionOfOne(character >= 0xc0 ? latinLetters[Int(character - 0xc0)] : 0x20)
    }

    /// The unaccented letter for U+0100 to U+017F, which Polish, Czech, Turkish and other languages use.
    private static func unaccentedExtendedLatin(_ lead: UInt8, _ second: UInt8) -> CollectionOfOne<UInt8> {
        CollectionOfOne(extendedLetters[Int(lead - 0xc4) * 64 + Int(second & 0x3f)])
    }

    private static let latinLetters = Array("aaaaaaaceeeeiiiidnooooo ouuuuypsaaaaaaaceeeeiiiidnooooo ouuuuypy".utf8)
    private static let extendedLetters = Array(
        ("aaaaaaccccccccddddeeeeeeeeeegggggggghhhhiiiiiiiiiiiijjkkkllllllllllnnnnnnnnnoooooooorrrrrrsssssssstttttt"
            + "uuuuuuuuuuuuwwyyyzzzzzzs").utf8)
}
