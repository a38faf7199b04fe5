internal import CReplyTables
package import SMTP

/// Classifies SMTP replies. The first matching rule decides, with the user's rules before those of reply-rules.tsv. The
/// word weights of reply-words.tsv can override a general built-in rule, but never a user's or a provider-specific
/// rule.
package struct ReplyClassifier: Sendable {
    package static let standard: ReplyClassifier = {
        do throws(ReplyRuleError) { return try ReplyClassifier(extending: "", named: "") } catch {
            // The built-in rules are compiled in and tested, so an error here is a bug.
            preconditionFailure("\(error)")
        }
    }()

    private var vocabulary: ReplyVocabulary
    private var lists: ReplyPhraseLists
    private(set) var wordModel: ReplyWordModel
    private let spamLists: [ReplyVocabulary.Symbol]
    private var rules: [ReplyRule]
    /// For each symbol, the rules to try when that symbol occurs in a reply. A rule is listed only under the symbols of its rarest
    /// pattern element, which is the one that the fewest rules use.
    private var ruleIndicesBySymbol: [[UInt16]]
    private var rulesWithoutPattern: [UInt16]

    /// Creates a classifier with a user's rules ahead of the built-in ones. `file` names them in errors and in
    /// `Classification.matchExplanation`.
    package init(extending rules: String, named file: String) throws(ReplyRuleError) {
        try self.init(
            files: [(rules, file), (String(cString: baton_reply_rules()), "reply-rules.tsv")],
            words: String(cString: baton_reply_words())
        )
    }

    /// Creates a classifier from rule files in order of precedence; the last file counts as built-in. Any file can
    /// extend a list. If `words` is empty, the rules alone decide.
    init(files: [(text: String, name: String)], words: String = "") throws(ReplyRuleError) {
        var reading = ReplyRuleParser()
        for file in files.reversed() { try reading.readLists(file.text, named: file.name) }
        for (index, file) in files.enumerated() {
            try reading.readRules(file.text, named: file.name, areBuiltIn: index == files.count - 1)
        }
        wordModel = reading.parseWordWeights(words)
        vocabulary = reading.vocabulary
        lists = reading.lists
        spamLists = ["@spam", "@virus", "@link", "@linklist"].compactMap { reading.listSymbols[$0] }
        rules = reading.rules
        ruleIndicesBySymbol = []
        rulesWithoutPattern = []
        buildRuleIndex()
    }

    /// A copy without the provider-specific rules.
    package var generalRulesOnly: ReplyClassifier {
        var general = self
        general.rules.removeAll { $0.conditions.isProviderSpecific }
        general.buildRuleIndex()
        return general
    }

    /// Indexes each rule under the symbols of its rarest element.
    private mutating func buildRuleIndex() {
        var uses = Array(repeating: 0, count: vocabulary.count)
        let elements = rules.map { rule in
            rule.requiredPatterns.flatMap(\.elements).compactMap { element in
                if case .one(let symbols) = element { symbols } else { nil }
            }
        }
        for symbol in elements.joined().joined() { uses[Int(symbol)] += 1 }
        ruleIndicesBySymbol = Array(repeating: [], count: vocabulary.count)
        rulesWithoutPattern = []
        for (index, elements) in elements.enumerated() {
            let cost = { (symbols: [ReplyVocabulary.Symbol]) in symbols.reduce(0) { $0 + uses[Int($1)] } }
            guard let rarest = elements.min(by: { cost($0) < cost($1) }) else {
                rulesWithoutPattern.append(UInt16(index))
                continue
            }
            for symbol in Set(rarest) { ruleIndicesBySymbol[Int(symbol)].append(UInt16(index)) }
        }
    }

    /// - Parameter quoted: Text from Baton's commands to ignore if the reply echoes it. Nil classifies the reply
    ///   unchanged.
    package func classify(
        _ reply: Reply, at stage: Stage?, provider: String?, quoting quoted: EchoedCommandText? = nil
    ) -> Classification {
        classify(
            reply.code, reply.enhanced, quoted?.removed(from: reply.text) ?? reply.text, stage.map { ReplyStage($0) },
            provider)
    }

    /// Classifies a reply given as text fields. `enhanced` may be empty. A `stage` that rule files do not name counts
    /// as unknown.
    package func classify(code: Int?, enhanced: String, text: String, provider: String?, stage: String?)
        -> Classification
    {
        classify(
            code, EnhancedCode(leading: Array(enhanced.utf8)), Array(text.utf8),
            stage.flatMap { ReplyStage(rawValue: $0) }, provider)
    }

    private func classify(
        _ code: Int?, _ enhanced: EnhancedCode?, _ text: [UInt8], _ stage: ReplyStage?, _ provider: String?
    ) -> Classification {
        let folded = ReplyTokenizer.foldCaseAndAccents(text)
        let enhanced = enhanced ?? Self.enhancedCode(within: folded)
        let text = self.tokenizedText(folded, code, enhanced, stage)
        let rule = firstRule(text, code, enhanced, stage, provider)
        var answer =
            rule.map {
                Classification(
                    replyClass: $0.replyClass, attribution: $0.attribution, matchExplanation: $0.sourceDescription)
            }
            ?? Classification(replyClass: .other, attribution: .nothing, matchExplanation: "no rule matches")
        // Word weights never override the result for a 2xx or 3xx reply.
        let isFinal = rule?.overridesWordModel == true
        if !isFinal, !(200..<400).contains(code ?? 0) { answer = wordModel.overriding(to: answer, text) ?? answer }
        answer.isCertain = isFinal || answer.isConfirmed(by: enhanced, folded, at: stage)
        answer.mentionsSpam = answer.replyClass == .content && (isFinal || text.has(anyOf: spamLists))
        return answer
    }

    /// The tokenized reply as the classifier sees it, for training the word weights.
    func tokenizedText(code: Int?, enhanced: String, text: String, stage: String?) -> TokenizedReply {
        self.tokenizedText(
            ReplyTokenizer.foldCaseAndAccents(text.utf8), code, EnhancedCode(leading: Array(enhanced.utf8)),
            stage.flatMap { ReplyStage(rawValue: $0) })
    }

    private func tokenizedText(_ folded: [UInt8], _ code: Int?, _ enhanced: EnhancedCode?, _ stage: ReplyStage?)
        -> TokenizedReply
    {
        var text = TokenizedReply(folded, vocabulary, lists)
        if let code { text.addFeature("code=\(code)") }
        if let enhanced { text.addFeature("enhanced=\(enhanced.subject).\(enhanced.detail)") }
        if let stage { text.addFeature("stage=\(stage.rawValue)") }
        return text
    }

    private func firstRule(
        _ text: TokenizedReply, _ code: Int?, _ enhanced: EnhancedCode?, _ stage: ReplyStage?, _ provider: String?
    ) -> ReplyRule? {
        var candidates = rulesWithoutPattern
        text.eachSymbol { candidates += ruleIndicesBySymbol[Int($0)] }
        candidates.sort()
        var last: UInt16?
        for index in candidates where index != last {
            last = index
            // Indexing in place avoids copying the rule, which would retain and release a dozen references.
            if rules[Int(index)].matches(text),
                rules[Int(index)].conditions.areSatisfied(
                    code: code, enhanced: enhanced, stage: stage, provider: provider)
            {
                return rules[Int(index)]
            }
        }
        return nil
    }

    /// Finds an enhanced code inside the text, where some servers put it: `(#5.1.1)`, `[5.7.606]`.
    private static func enhancedCode(within folded: [UInt8]) -> EnhancedCode? {
        for index in folded.indices.dropLast(4) where folded[index + 1] == 0x2e {
            guard [0x32, 0x34, 0x35].contains(folded[index]) else { continue }
            if index > 0, ReplyTokenizer.isAlphanumeric(folded[index - 1]) || folded[index - 1] == 0x2e { continue }
            let code = folded[index...].prefix { (0x30...0x39).contains($0) || $0 == 0x2e }
            let after = code.endIndex
            if after < folded.count, ReplyTokenizer.isAlphanumeric(folded[after]) { continue }
            if let enhanced = EnhancedCode(leading: code.last == 0x2e ? code.dropLast() : code) { return enhanced }
        }
        return nil
    }
}
