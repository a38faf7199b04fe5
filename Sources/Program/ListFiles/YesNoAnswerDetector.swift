/// Recognises answers to a question of yes or no by their form, whatever the question is about.
struct YesNoAnswerDetector {
    private static let negations: WordSet = "not don dont never nicht kein keine pas niet geen"
    /// With these, people speak of themselves or are spoken to.
    private static let conversationalWords: WordSet =
        "i me my we you ich mich mir wir je j moi vous ik mij quiero acepto deseo please thanks"

    private static let mailWords: WordSet = "email emails mails mailing mailings newsletter newsletters"
    private static let removalWords: WordSet = "no remove stop"

    private let heading: ColumnHeading
    private let answers: [(words: [String], count: Int)]
    private let hasBlanks: Bool

    init(_ counts: [String: Int], hasBlanks: Bool, under heading: ColumnHeading) {
        self.heading = heading
        self.hasBlanks = hasBlanks
        answers = counts.map { (Self.words(of: $0), $1) }
    }

    var looksLikeYesNoAnswers: Bool {
        if asksForContactMethod { return true }
        // A word such as "name" explains a short heading, but not a sentence.
        if heading.words.count <= 3, heading.isUnrelatedToConsent { return false }
        let (yes, no) = (cellCount(startingWith: .yes), cellCount(startingWith: .no))
        if yes > 0, no > 0, (yes + no) * 2 >= answers.reduce(0, { $0 + $1.count }) { return true }
        guard answers.count <= 4, answers.allSatisfy({ !$0.words.isEmpty }) else { return false }
        let isChoice = answers.count > 1 || hasBlanks
        let isSpoken = answers.contains { $0.words.count > 1 && Self.conversationalWords.hasAny(of: $0.words) }
        let isRefusal = answers.contains { $0.words.count == 1 && ["no", "never"].contains($0.words[0]) }
        return isChoice && (asksYesOrNo || isSpoken || isRefusal || yes > 0 || hasOppositeAnswers)
            || no > 0 && (isSpoken || asksYesOrNo)
    }

    /// Whether the text is a note such as "please remove from mailing list".
    static func isOptOutNote(_ text: String) -> Bool {
        guard !text.contains(where: "@/".contains) else { return false }
        let words = words(of: text)
        return words.indices.filter { mailWords.has(words[$0]) }.contains {
            words[..<$0].suffix(3).contains { negations.has($0) || removalWords.has($0) }
        }
    }

    private static func words(of text: String) -> [String] {
        text.prefix(300).lowercased().split { !$0.isLetter }.map(String.init)
    }

    /// Such as "How may we contact you?", with the answers "Email" and "Post".
    private var asksForContactMethod: Bool {
        guard heading.words.contains("contact"), answers.count > 1,
            answers.contains(where: { $0.words.contains("email") })
        else { return false }
        return heading.words.contains("we") || answers.contains { $0.words.contains("only") || $0.words == ["none"] }
    }

    private func cellCount(startingWith words: WordSet) -> Int {
        answers.reduce(0) { sum, answer in
            // These also begin names and phrases.
            guard let first = answer.words.first, first.utf8.count > 1, !["on", "off", "da"].contains(first) else {
                return sum
            }
            return words.has(first) ? sum + answer.count : sum
        }
    }

    private var asksYesOrNo: Bool {
        guard !WordSet.interrogatives.hasAny(of: Array(heading.words.prefix(2))) else { return false }
        return heading.hasQuestionMark
            || heading.words.count > 2 && Self.conversationalWords.hasAny(of: heading.words)
    }

    /// Such as "Interested" and "Not interested", or "Agree" and "Disagree".
    private var hasOppositeAnswers: Bool {
        answers.contains { one in
            answers.contains { other in
                other.words.joined() == "dis" + one.words.joined()
                    || Self.negations.hasAny(of: other.words) && Set(one.words).isStrictSubset(of: other.words)
            }
        }
    }
}
