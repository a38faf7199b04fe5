internal import Glibc

/// The statistical reply classifier: a weight for each word and class, trained on the labelled replies in the tests and
/// stored in reply-words.tsv.
///
/// Rules match only the wordings that they were written for. Word weights also work for unforeseen wordings.
struct ReplyWordModel: Sendable {
    /// One value for each of `classes`, in that order. The remaining lanes are zero.
    typealias Weights = SIMD16<Float>

    /// The classes that word weights can predict. Success is recognised by the reply code alone.
    static let classes = ReplyClass.allCases.filter { $0 != .acceptedWithWarning }

    /// Indexed by symbol.
    private var weights: [Weights] = []
    private(set) var names: [String] = []

    subscript(symbol: ReplyVocabulary.Symbol) -> Weights {
        Int(symbol) < weights.count ? weights[Int(symbol)] : .zero
    }

    mutating func add(_ name: String, _ symbol: ReplyVocabulary.Symbol, _ wordWeights: Weights) {
        while weights.count <= Int(symbol) {
            weights.append(.zero)
            names.append("")
        }
        weights[Int(symbol)] = wordWeights
        names[Int(symbol)] = name
    }

    /// The probability of each class, judged by the words alone. The probabilities sum to 1.
    func probabilities(_ text: TokenizedReply) -> Weights {
        var sum = Weights.zero
        text.eachSymbol { sum += self[$0] }
        return Self.probabilities(sum * Self.lengthScale(text))
    }

    /// Scales the summed weights down for long texts, in which each word is weaker evidence.
    static func lengthScale(_ text: TokenizedReply) -> Float { 1 / (Float(text.positionCount) + 8).squareRoot() }

    static func probabilities(_ sum: Weights) -> Weights {
        let highest = classes.indices.reduce(-Float.infinity) { max($0, sum[$1]) }
        var result = Weights.zero
        for index in classes.indices { result[index] = exp(sum[index] - highest) }
        return result / result.sum()
    }

    /// To override a rule, another class must be more probable than the rule's class by this margin, because the rules proved right
    /// more often than the word weights alone.
    private static let overrideMargin: Float = 0.4

    /// Returns a classification that overrides the rule's `answer`, if the words clearly favour another class.
    func overriding(to answer: Classification, _ text: TokenizedReply) -> Classification? {
        guard !weights.isEmpty, let ruled = Self.classes.firstIndex(of: answer.replyClass) else { return nil }
        let likely = probabilities(text)
        guard let best = Self.classes.indices.max(by: { likely[$0] < likely[$1] }),
            likely[best] > likely[ruled] + Self.overrideMargin
        else { return nil }
        let found = Self.classes[best]
        return Classification(
            replyClass: found, attribution: found.defaultAttribution,
            matchExplanation: "reply-words.tsv: " + strongestWords(in: text, for: best, ratherThan: ruled),
            isGuessed: true)
    }

    /// The three words that most favour class `one` over class `other`.
    private func strongestWords(in text: TokenizedReply, for one: Int, ratherThan other: Int) -> String {
        var found: [(weight: Float, name: String)] = []
        text.eachSymbol { symbol in
            let weights = self[symbol]
            if weights != .zero { found.append((weights[one] - weights[other], names[Int(symbol)])) }
        }
        return found.sorted { $0.weight > $1.weight }.prefix(3).map(\.name).joined(separator: ", ")
    }
}
