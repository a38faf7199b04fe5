/// A tokenized reply: the symbols that start at each word position, and how many positions each covers.
struct TokenizedReply: ReplyWordSink {
    struct Entry {
        var symbol: ReplyVocabulary.Symbol
        /// The number of positions covered: 1 for a word, more for a phrase of a list.
        var length: UInt8
    }

    /// Tokenizing stops after this many positions; the rest of the text is ignored.
    static let maximumPositions = 160

    private let vocabulary: ReplyVocabulary
    private let lists: ReplyPhraseLists
    private(set) var entries: [Entry] = []
    /// For each position, the index of its first element in `entries`.
    private var firstEntryIndices: [Int32] = []
    /// A bit set of the symbols that occur in the text.
    private var symbolBitSet: [UInt64]

    init(_ folded: [UInt8], _ vocabulary: ReplyVocabulary, _ lists: ReplyPhraseLists) {
        self.vocabulary = vocabulary
        self.lists = lists
        symbolBitSet = Array(repeating: 0, count: vocabulary.count / 64 + 1)
        entries.reserveCapacity(96)
        firstEntryIndices.reserveCapacity(64)
        ReplyTokenizer.tokenize(folded, into: &self)
        addPhrases()
    }

    var isFull: Bool { firstEntryIndices.count >= Self.maximumPositions }

    var positionCount: Int { firstEntryIndices.count }

    func has(anyOf symbols: [ReplyVocabulary.Symbol]) -> Bool {
        for symbol in symbols where symbolBitSet[Int(symbol >> 6)] & (1 << UInt64(symbol & 63)) != 0 { return true }
        return false
    }

    /// Calls `body` once for each distinct symbol in the text.
    func eachSymbol(_ body: (ReplyVocabulary.Symbol) -> Void) {
        for (index, word) in symbolBitSet.enumerated() {
            var rest = word
            while rest != 0 {
                body(ReplyVocabulary.Symbol(index << 6 + rest.trailingZeroBitCount))
                rest &= rest - 1
            }
        }
    }

    func entries(at position: Int) -> ArraySlice<Entry> {
        entries[
            Int(
                firstEntryIndices[position])..<(position + 1 < firstEntryIndices.count
                ? Int(firstEntryIndices[position + 1]) : entries.count)]
    }

    mutating func addWord(_ bytes: ArraySlice<UInt8>) {
        let start = entries.count
        vocabulary.lookUp(bytes, inURL: false) { append($0) }
        if let last = entries.last, entries.count > start, last.symbol == ReplyVocabulary.stopWord {
            entries.removeSubrange(start...)
            return
        }
        firstEntryIndices.append(Int32(start))
    }

    /// Adds a feature such as `code=550` or `stage=rcpt`. It counts as a word of the reply, but has no position.
    mutating func addFeature(_ feature: String) {
        vocabulary.lookUp(Array(feature.utf8)[...], inURL: false) { markPresent($0) }
    }

    mutating func addPlaceholder(_ name: StaticString) {
        firstEntryIndices.append(Int32(entries.count))
        if let symbol = vocabulary.placeholder(name) { append(symbol) }
    }

    mutating func addHostLabel(_ bytes: ArraySlice<UInt8>) {
        // Host labels match only `/word` patterns, as in URLs: a host named "relay" or "block" says nothing about the
        // cause.
        vocabulary.lookUp(bytes, inURL: true) { append($0) }
    }

    mutating func addURLWord(_ bytes: ArraySlice<UInt8>) {
        vocabulary.lookUp(bytes, inURL: true) { append($0) }
    }

    private mutating func append(_ symbol: ReplyVocabulary.Symbol) {
        entries.append(Entry(symbol: symbol, length: 1))
        markPresent(symbol)
        for list in lists.listsOfWord(symbol) {
            entries.append(Entry(symbol: list, length: 1))
            markPresent(list)
        }
    }

    private mutating func markPresent(_ symbol: ReplyVocabulary.Symbol) {
        symbolBitSet[Int(symbol >> 6)] |= 1 << UInt64(symbol & 63)
    }

    /// Adds an entry for each multi-word list phrase in the text, so that phrases are searched once for all rules.
    private mutating func addPhrases() {
        var found: [(position: Int, entry: Entry)] = []
        for position in 0..<positionCount {
            for entry in entries(at: position) where entry.length == 1 {
                for phrase in lists.phrases(startingWith: entry.symbol) {
                    guard position + phrase.rest.count < positionCount else { continue }
                    var matches = true
                    for (offset, element) in phrase.rest.enumerated() where matches {
                        matches = entries(at: position + 1 + offset).contains { element.contains($0.symbol) }
                    }
                    if matches {
                        found.append((position, Entry(symbol: phrase.list, length: UInt8(phrase.rest.count + 1))))
                    }
                }
            }
        }
        guard !found.isEmpty else { return }
        var merged: [Entry] = []
        merged.reserveCapacity(entries.count + found.count)
        var next = 0
        for position in 0..<positionCount {
            let old = entries(at: position)
            firstEntryIndices[position] = Int32(merged.count)
            merged += old
            while next < found.count, found[next].position == position {
                merged.append(found[next].entry)
                markPresent(found[next].entry.symbol)
                next += 1
            }
        }
        entries = merged
    }
}

/// The named lists of the rule files, such as `@mailbox`, indexed by the first word of each phrase.
struct ReplyPhraseLists: Sendable {
    struct Phrase: Sendable {
        var list: ReplyVocabulary.Symbol
        /// The symbols allowed at each position after the first.
        var rest: [[ReplyVocabulary.Symbol]]
    }

    private var listsByWord: [[ReplyVocabulary.Symbol]] = []
    private var phrases: [[Phrase]] = []

    func listsOfWord(_ symbol: ReplyVocabulary.Symbol) -> [ReplyVocabulary.Symbol] {
        Int(symbol) < listsByWord.count ? listsByWord[Int(symbol)] : []
    }

    func phrases(startingWith symbol: ReplyVocabulary.Symbol) -> [Phrase] {
        Int(symbol) < phrases.count ? phrases[Int(symbol)] : []
    }

    /// Adds one phrase to a list. Each element holds the symbols allowed at its position.
    mutating func add(_ elements: [[ReplyVocabulary.Symbol]], to list: ReplyVocabulary.Symbol) {
        for first in elements.first ?? [] {
            let needed = Int(first) + 1
            while listsByWord.count < needed { listsByWord.append([]) }
            while phrases.count < needed { phrases.append([]) }
            if elements.count == 1 {
                if !listsByWord[Int(first)].contains(list) { listsByWord[Int(first)].append(list) }
            } else {
                phrases[Int(first)].append(Phrase(list: list, rest: Array(elements.dropFirst())))
            }
        }
    }
}
