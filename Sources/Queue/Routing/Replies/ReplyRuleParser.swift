package struct ReplyRuleError: Error, Hashable, Sendable, CustomStringConvertible {
    package var file: String
    /// Counted from 1.
    package var line: Int
    /// What was expected, and what the line contains instead.
    package var text: String

    package var description: String { "\(file):\(line): \(text)" }
}

/// Parses one or more rule files into one set of rules. The format is described at the top of reply-rules.tsv.
struct ReplyRuleParser {
    private(set) var vocabulary = ReplyVocabulary()
    private(set) var lists = ReplyPhraseLists()
    private(set) var rules: [ReplyRule] = []
    private(set) var listSymbols: [String: ReplyVocabulary.Symbol] = [:]
    /// The phrases parsed so far, by list name. Needed when one list includes another.
    private var phrases: [String: [[[ReplyVocabulary.Symbol]]]] = [:]

    static let maximumRules = 10_000
    /// The limit on phrases in all lists together. It is needed because lists that include other lists can grow exponentially.
    static let maximumPhrases = 500_000
    private var phraseCount = 0

    /// An error in a line. The caller adds the file name and line number.
    fileprivate struct LineError: Error {
        var text: String
        init(_ text: String) { self.text = text }
    }

    init() {
        for word in Self.stopWords { vocabulary.insert(word, ReplyVocabulary.stopWord) }
        if let not = vocabulary.symbol(of: "not") { for word in Self.wordsForNot { vocabulary.insert(word, not) } }
    }

    /// Parses only the `@LIST` lines. This pass comes first, so that a rule can use a list defined below it.
    mutating func readLists(_ text: String, named file: String) throws(ReplyRuleError) {
        for (line, fields) in Self.lines(text) where fields[0].hasPrefix("@") {
            do throws(LineError) { try readList(fields) } catch {
                throw ReplyRuleError(file: file, line: line, text: error.text)
            }
        }
    }

    mutating func readRules(_ text: String, named file: String, areBuiltIn: Bool) throws(ReplyRuleError) {
        for (line, fields) in Self.lines(text) where !fields[0].hasPrefix("@") {
            do throws(LineError) {
                guard rules.count < Self.maximumRules else {
                    throw LineError("more than \(Self.maximumRules) rules")
                }
                var rule = try parseRule(fields, place: "\(file):\(line)")
                rule.overridesWordModel =
                    !areBuiltIn || rule.conditions.isProviderSpecific || rule.attribution == .forbidden
                rules.append(rule)
            } catch {
                throw ReplyRuleError(file: file, line: line, text: error.text)
            }
        }
    }

    /// The names of all words, prefixes, placeholders and lists that the rules use.
    var symbolNames: [String] { Array(listSymbols.keys) + vocabulary.symbolsByName.keys }

    /// Parses reply-words.tsv, whose weights are in tenths. The file is compiled in and tested, so a malformed line
    /// traps.
    mutating func parseWordWeights(_ table: String) -> ReplyWordModel {
        var evidence = ReplyWordModel()
        for line in table.utf8.split(separator: 0x0a).drop(while: { $0.first == 0x23 }).dropFirst() {
            let fields = line.split(separator: 0x09, omittingEmptySubsequences: false)
            precondition(fields.count == ReplyWordModel.classes.count + 1, "reply-words.tsv: \(Substring(line))")
            var weights = ReplyWordModel.Weights.zero
            for (index, field) in fields.dropFirst().enumerated() where !field.isEmpty {
                weights[index] = (Float(Substring(field)) ?? .nan) / 10
            }
            let name = String(Substring(fields[0]))
            if let symbol = listSymbols[name] ?? vocabulary.symbol(of: name) { evidence.add(name, symbol, weights) }
        }
        return evidence
    }

    /// Splits each line at tabs, skipping blank lines and comments. Line numbers start at 1.
    private static func lines(_ text: String) -> [(line: Int, fields: [String])] {
        var result: [(Int, [String])] = []
        for (index, line) in text.utf8.split(separator: 0x0a, omittingEmptySubsequences: false).enumerated() {
            let fields = line.split(separator: 0x09).map { trimmed(String(decoding: $0, as: UTF8.self)) }
            guard let first = fields.first, !first.isEmpty || fields.count > 1, !first.hasPrefix("#") else { continue }
            result.append((index + 1, fields))
        }
        return result
    }

    private static func trimmed(_ text: String) -> String {
        let isBlank = { (byte: UInt8) in byte == 0x20 || byte == 0x0d }
        let tail = text.utf8.drop(while: isBlank)
        return String(decoding: tail.prefix(tail.count - tail.reversed().prefix(while: isBlank).count), as: UTF8.self)
    }

    // MARK: Lists

    private mutating func readList(_ fields: [String]) throws(LineError) {
        guard fields.count == 2 else {
            throw LineError("expected @LIST, a tab and the list's phrases, got \(fields.count) fields")
        }
        let name = fields[0]
        guard name.utf8.count > 1, name.utf8.dropFirst().allSatisfy({ (0x61...0x7a).contains($0) || $0 == 0x2d }) else {
            throw LineError("expected a list name of @ and lower-case letters, got \(name)")
        }
        let list = if let known = listSymbols[name] { known } else { try newList(name) }
        for phrase in Self.split(fields[1], " | ") {
            if phrase.hasPrefix("@"), !phrase.contains(" ") {
                guard let included = phrases[phrase] else { throw LineError("the list \(phrase) is not defined above") }
                guard phraseCount + included.count <= Self.maximumPhrases else {
                    throw LineError("the lists have more than \(Self.maximumPhrases) phrases in total")
                }
                for elements in included { add(elements, to: list, named: name) }
                continue
            }
            var elements: [[ReplyVocabulary.Symbol]] = []
            for word in phrase.split(separator: " ") {
                guard !word.hasPrefix("@"), word != "..." else {
                    throw LineError("expected words in a list's phrase, got \(word)")
                }
                elements += try parsePositions(String(word))
            }
            guard !elements.isEmpty else { throw LineError("'\(phrase)' has no significant word") }
            guard elements.count <= 20 else { throw LineError("'\(phrase)' has more than 20 words") }
            add(elements, to: list, named: name)
        }
    }

    private mutating func newList(_ name: String) throws(LineError) -> ReplyVocabulary.Symbol {
        guard let symbol = vocabulary.newSymbol() else { throw LineError("the rules have too many words in total") }
        listSymbols[name] = symbol
        return symbol
    }

    private mutating func add(
        _ elements: [[ReplyVocabulary.Symbol]], to list: ReplyVocabulary.Symbol, named name: String
    ) {
        phrases[name, default: []].append(elements)
        phraseCount += 1
        lists.add(elements, to: list)
    }

    // MARK: Rules

    private mutating func parseRule(_ fields: [String], place: String) throws(LineError) -> ReplyRule {
        guard fields.count == 3 else {
            throw LineError("expected CLASS, CONDITIONS and PATTERN separated by tabs, got \(fields.count) fields")
        }
        let words = fields[0].split(separator: "/", maxSplits: 1).map(String.init)
        guard let replyClass = words.first.flatMap(ReplyClass.init(rawValue:)) else {
            let known = ReplyClass.allCases.map(\.rawValue).joined(separator: ", ")
            throw LineError("expected a class (\(known)), got \(fields[0])")
        }
        var against = replyClass.defaultAttribution
        if words.count == 2 {
            guard let named = FailureAttribution(rawValue: words[1]) else {
                let known = FailureAttribution.allCases.map(\.rawValue).joined(separator: ", ")
                throw LineError("expected what the reply counts against (\(known)) after the class, got \(words[1])")
            }
            against = named
        }
        let found = fields[2] == "-" ? fields[1] : fields[2]
        var rule = ReplyRule(replyClass: replyClass, attribution: against, sourceDescription: "\(place): \(found)")
        if fields[1] != "-" {
            for condition in fields[1].split(separator: " ") {
                try rule.conditions.add(String(condition))
            }
        }
        if fields[2] != "-" {
            for term in Self.split(fields[2], " & ") {
                if term.hasPrefix("!") {
                    rule.exclusions.append(try parsePattern(String(term.dropFirst())))
                } else {
                    rule.requiredPatterns.append(try parsePattern(term))
                }
            }
        }
        guard fields[2] == "-" || !rule.requiredPatterns.isEmpty else {
            throw LineError("expected the first pattern not to be negated with !")
        }
        return rule
    }

    private mutating func parsePattern(_ text: String) throws(LineError) -> ReplyPattern {
        var pattern = ReplyPattern()
        var words = text.split(separator: " ").map(String.init)[...]
        if let first = words.first, first.hasPrefix("^") {
            pattern.isAtBeginning = true
            words[words.startIndex].removeFirst()
        }
        if let last = words.last, last.hasSuffix("$") {
            pattern.isAtEnd = true
            words[words.endIndex - 1].removeLast()
        }
        for word in words where !word.isEmpty {
            if word == "..." {
                guard !pattern.elements.isEmpty else { throw LineError("expected a word before '...' in '\(text)'") }
                // A repeated gap means the same as one.
                if case .one? = pattern.elements.last { pattern.elements.append(.gap) }
                continue
            }
            pattern.elements += try parsePositions(word).map { .one(of: $0) }
        }
        guard let last = pattern.elements.last else { throw LineError("'\(text)' has no significant word") }
        if case .gap = last { throw LineError("expected a word after '...' in '\(text)'") }
        return pattern
    }

    /// Converts one word of a pattern to the symbols allowed at each position. A hyphenated or Chinese word can cover
    /// several positions, and a stop word covers none.
    private mutating func parsePositions(_ text: String) throws(LineError) -> [[ReplyVocabulary.Symbol]] {
        if !text.contains("|"), !text.contains("*"), !text.hasPrefix("/"), !text.hasPrefix("<"), !text.hasPrefix("@") {
            let words = Self.words(text)
            if words.count > 1 {
                var positions: [[ReplyVocabulary.Symbol]] = []
                for canonical in words { positions.append(try parseWord(canonical)) }
                return positions.filter { !$0.isEmpty }
            }
        }
        let symbols = try parseAlternatives(text)
        return symbols.isEmpty ? [] : [symbols]
    }

    /// Parses alternatives such as `full|@quota|exceed*`. The result is empty for a stop word.
    private mutating func parseAlternatives(_ text: String) throws(LineError) -> [ReplyVocabulary.Symbol] {
        var symbols: [ReplyVocabulary.Symbol] = []
        for name in text.split(separator: "|").map(String.init) {
            if name.hasPrefix("@") {
                guard let list = listSymbols[name] else { throw LineError("no list is named \(name)") }
                symbols.append(list)
            } else if name.hasPrefix("<") {
                guard Self.placeholders.contains(name) else {
                    throw LineError("expected one of \(Self.placeholders.joined(separator: " ")), got \(name)")
                }
                symbols.append(try symbol(of: name))
            } else {
                symbols += try parseWord(name)
            }
        }
        return symbols
    }

    private mutating func parseWord(_ name: String) throws(LineError) -> [ReplyVocabulary.Symbol] {
        let isInURL = name.hasPrefix("/")
        let isBeginning = name.hasSuffix("*")
        let stem = String(name.dropFirst(isInURL ? 1 : 0).dropLast(isBeginning ? 1 : 0))
        let words = Self.words(stem)
        guard words.count == 1, let canonical = words.first else {
            throw LineError("expected one word, got '\(name)' (\(words.count) words)")
        }
        if !isInURL, !isBeginning {
            if Self.stopWords.contains(canonical) { return [] }
            if Self.wordsForNot.contains(canonical) { return [try symbol(of: "not")] }
        }
        return [try symbol(of: (isInURL ? "/" : "") + canonical + (isBeginning ? "*" : ""))]
    }

    private mutating func symbol(of name: String) throws(LineError) -> ReplyVocabulary.Symbol {
        guard let symbol = vocabulary.symbol(of: name) else {
            throw LineError("the rules have too many words in total")
        }
        return symbol
    }

    /// The words of a text in canonical spelling, without stop words.
    static func canonicalWords(_ text: String) -> [String] {
        words(text).filter { !stopWords.contains($0) }.map { wordsForNot.contains($0) ? "not" : $0 }
    }

    /// Splits a text into words with the tokenizer that is used for replies.
    private static func words(_ text: String) -> [String] {
        var collector = WordCollector()
        ReplyTokenizer.tokenize(ReplyTokenizer.foldCaseAndAccents(text.utf8), into: &collector)
        return collector.words
    }

    private static func split(_ text: String, _ separator: String) -> [String] {
        text.split(separator: separator).map { trimmed(String($0)) }
    }

    private static let placeholders = ["<address>", "<ip>", "<host>", "<url>"]

    /// Stop words: they say nothing about the cause of a failure, and are ignored.
    private static let stopWords: Set<String> = [
        "a", "an", "the", "is", "are", "was", "were", "be", "been", "being", "am", "has", "have", "had", "having", "do",
        "does", "did", "can", "could", "will", "would", "shall", "should", "may", "might", "must", "to", "of", "it",
        "its", "i", "we", "he", "they", "my", "our", "their", "this", "that", "these", "those", "there",
        "please", "sorry", "e", "est", "ist", "esta", "le", "la", "les", "der", "die", "das", "den", "dem", "el", "los",
        "las", "il", "lo",
    ]

    /// Contractions and translations that are all treated as "not".
    private static let wordsForNot: Set<String> = [
        "cannot", "cant", "couldnt", "doesnt", "dont", "didnt", "isnt", "arent", "wasnt", "werent", "hasnt", "havent",
        "wont", "wouldnt", "shouldnt", "dosnt", "nicht", "nao", "nie", "niet",
    ]
}

/// Collects the tokenizer's words as strings, ignoring placeholders.
private struct WordCollector: ReplyWordSink {
    var words: [String] = []
    let isFull = false

    mutating func addWord(_ bytes: ArraySlice<UInt8>) { words.append(String(decoding: bytes, as: UTF8.self)) }
    mutating func addPlaceholder(_ name: StaticString) {}
    mutating func addHostLabel(_ bytes: ArraySlice<UInt8>) { addWord(bytes) }
    mutating func addURLWord(_ bytes: ArraySlice<UInt8>) { addWord(bytes) }
}

extension ReplyConditions {
    /// Parses one condition, such as `code=4*|550`, `enhanced!=*.1.1`, `stage=rcpt`, `provider=google` or
    /// `wording=google`.
    fileprivate mutating func add(_ text: String) throws(ReplyRuleParser.LineError) {
        let isExcluded = text.contains("!=")
        let parts = text.split(separator: isExcluded ? "!=" : "=", maxSplits: 1).map(String.init)
        guard parts.count == 2 else { throw .init("expected KEY=VALUE or KEY!=VALUE as a condition, got \(text)") }
        let values = parts[1].split(separator: "|").map(String.init)
        switch parts[0] {
        case "code":
            codesAreExcluded = isExcluded
            for value in values { codes.append(try Self.codes(value)) }
        case "enhanced":
            enhancedAreExcluded = isExcluded
            for value in values { enhanced.append(try Self.enhanced(value)) }
        case "stage":
            stagesAreExcluded = isExcluded
            for value in values {
                guard let stage = ReplyStage(rawValue: value) else {
                    let known = ReplyStage.allCases.map(\.rawValue).joined(separator: ", ")
                    throw .init("expected a stage (\(known)), got \(value)")
                }
                stages.append(stage)
            }
        case "provider":
            providersAreExcluded = isExcluded
            providers += values
        case "wording" where !isExcluded: writtenForProvider = parts[1]
        default: throw .init("expected code, enhanced, stage, provider or wording as a condition, got \(text)")
        }
    }

    /// Parses a reply code pattern: `550`, `55*` or `5*`.
    private static func codes(_ text: String) throws(ReplyRuleParser.LineError) -> ClosedRange<Int> {
        let digits = text.hasSuffix("*") ? String(text.dropLast()) : text
        guard let value = Int(digits), value > 0, digits.utf8.count <= 3, text.utf8.count <= 3,
            digits.utf8.count == 3 || text.hasSuffix("*")
        else { throw .init("expected a code such as 550, 55* or 5*, got \(text)") }
        let unit = [1, 10, 100][3 - digits.utf8.count]
        return value * unit...value * unit + unit - 1
    }

    /// Parses an enhanced code pattern: `5.7.1`, `*.7.*` or `none`.
    private static func enhanced(_ text: String) throws(ReplyRuleParser.LineError) -> EnhancedPattern {
        if text == "none" { return EnhancedPattern(matchesMissingCode: true) }
        let parts = text.split(separator: ".").map(String.init)
        guard parts.count == 3, parts.allSatisfy({ $0 == "*" || UInt16($0) ?? 1000 < 1000 }),
            parts[0] == "*" || ["2", "4", "5"].contains(parts[0])
        else { throw .init("expected an enhanced code such as 5.7.1, *.7.* or none, got \(text)") }
        return EnhancedPattern(class: UInt8(parts[0]), subject: UInt16(parts[1]), detail: UInt16(parts[2]))
    }
}
