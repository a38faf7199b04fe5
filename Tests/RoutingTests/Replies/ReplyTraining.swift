import Primitives

@testable import Routing

/// Trains reply-words.tsv on labelled replies: multinomial logistic regression, by stochastic gradient descent with a
/// decreasing learning rate.
struct ReplyTraining {
    typealias Weights = ReplyWordModel.Weights
    typealias Sample = ReplyCorpusTests.Sample

    private static let rounds = 10
    private static let highestRate: Float = 2
    /// The weight decay (L2 regularization).
    private static let decay: Float = 1e-4
    /// A word must occur in at least this many replies to get a weight.
    private static let fewestReplies = 2
    /// A word whose weights are all below this many tenths is left out of the table.
    private static let least = 3

    /// A reply reduced to its features, for training.
    private struct Example {
        var provider: String
        var symbols: [Int]
        var lengthScale: Float
        var expected: Int
    }

    private let examples: [Example]
    /// Indexed by symbol.
    private let names: [String]

    /// The training set of all labelled replies. Real replies count twice, because they are the most likely to recur.
    static let whole: Result<ReplyTraining, any Error> = Result {
        let real = ReplyCorpusTests.samples + ReplyCorpusTests.otherServers + ReplyCorpusTests.fresh
        return try ReplyTraining(
            real + real + ReplyCorpusTests.written, rules: ReplyCorpusTests.ours("reply-rules.tsv"))
    }

    private init(_ samples: [Sample], rules: String) throws {
        let classifier = try ReplyClassifier(
            files: [(rules, "reply-rules.tsv")], words: Self.emptyTable(samples, rules))
        let names = classifier.wordModel.names
        self.names = names
        examples = samples.compactMap { sample in
            let expected = ReplyWordModel.classes.firstIndex { $0.rawValue == sample.expected }
            guard let expected else { return nil }
            let text = classifier.tokenizedText(
                code: sample.code, enhanced: sample.enhanced, text: sample.text, stage: sample.stage)
            var symbols: [Int] = []
            text.eachSymbol { if Int($0) < names.count, !names[Int($0)].isEmpty { symbols.append(Int($0)) } }
            return Example(
                provider: sample.provider, symbols: symbols, lengthScale: ReplyWordModel.lengthScale(text),
                expected: expected)
        }
    }

    /// A table of all candidate words, without weights.
    private static func emptyTable(_ samples: [Sample], _ rules: String) throws -> String {
        var reading = ReplyRuleParser()
        try reading.readLists(rules, named: "")
        try reading.readRules(rules, named: "", areBuiltIn: true)
        var replies: [String: Int] = [:]
        for sample in samples {
            let words = Set(ReplyRuleParser.canonicalWords(sample.text) + signs(sample))
            for word in words { replies[word, default: 0] += 1 }
        }
        let names = Set(reading.symbolNames).union(replies.filter { $0.value >= fewestReplies }.keys)
        let none = String(repeating: "\t", count: ReplyWordModel.classes.count)
        return "word\n" + names.sorted().map { $0 + none }.joined(separator: "\n")
    }

    private static func signs(_ sample: Sample) -> [String] {
        let enhanced = sample.enhanced.split(separator: ".")
        var signs = ["stage=\(sample.stage)"]
        if let code = sample.code { signs += ["code=\(code)", "code=\(code / 100)*"] }
        if enhanced.count == 3 { signs += ["enhanced=\(enhanced[1]).\(enhanced[2])", "enhanced=\(enhanced[1]).*"] }
        return signs
    }

    /// Trains without these providers' replies, and returns the table in the format of reply-words.tsv.
    func table(leavingOut providers: Set<String> = []) -> String {
        let weights = weights(examples.filter { !providers.contains($0.provider) })
        var lines: [String] = []
        for (name, weights) in zip(names, weights) where !name.isEmpty {
            let tenths = ReplyWordModel.classes.indices.map { Int((weights[$0] * 10).rounded()) }
            guard tenths.contains(where: { abs($0) >= Self.least }) else { continue }
            lines.append(name + "\t" + tenths.map { $0 == 0 ? "" : "\($0)" }.joined(separator: "\t"))
        }
        let about =
            "# How much each word speaks for each class, in tenths. Made by ops/learn: not to be written by hand."
        let header = "word\t" + ReplyWordModel.classes.map(\.rawValue).joined(separator: "\t")
        return ([about, header] + lines.sorted()).joined(separator: "\n") + "\n"
    }

    private func weights(_ examples: [Example]) -> [Weights] {
        var counts = Weights(repeating: 1)
        for example in examples { counts[example.expected] += 1 }
        // Weight each class by the square root of its rarity.
        let urgency = (counts.sum() / Float(ReplyWordModel.classes.count) / counts).squareRoot()
        var weights = Array(repeating: Weights.zero, count: names.count)
        var random = SeededRandom(seed: 1)
        for round in 0..<Self.rounds {
            for (index, example) in examples.shuffled(using: &random).enumerated() {
                let done = (Float(round) + Float(index) / Float(examples.count)) / Float(Self.rounds)
                let rate = Self.highestRate * (1 - done)
                var sum = Weights.zero
                for symbol in example.symbols { sum += weights[symbol] }
                var error = ReplyWordModel.probabilities(sum * example.lengthScale)
                error[example.expected] -= 1
                let step = error * (rate * example.lengthScale * urgency[example.expected])
                for symbol in example.symbols { weights[symbol] -= step + weights[symbol] * (rate * Self.decay) }
            }
        }
        return weights
    }
}
