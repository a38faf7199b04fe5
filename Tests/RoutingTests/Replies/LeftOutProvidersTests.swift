import TestSupport
import Testing

@testable import Routing

/// Measures the classifier's accuracy on unknown providers, by five-fold cross-validation.
///
/// For each fifth of the providers, the word weights are trained on the others. Rules are written by hand, so leaving a
/// provider out is approximated: a rule is kept only if it correctly decides another provider's reply, and a word only
/// if another provider uses it. The left-out fifth still influences the order of the rules, and the lists.
@Suite("Replies of providers that are left out", .timeLimited)
struct LeftOutProvidersTests {
    typealias Sample = ReplyCorpusTests.Sample

    private static let rules = ReplyCorpusTests.ours("reply-rules.tsv").split(
        separator: "\n", omittingEmptySubsequences: false)

    /// The line of the rule that decided; nil when none did.
    private func line(of rule: String) -> Int? { rule.split(separator: ":").dropFirst().first.flatMap { Int($0) } }

    private func words(_ text: String) -> [Substring] { text.lowercased().split { !$0.isLetter } }

    /// Replaces each word of the text that is not in `known` with a meaningless one.
    private func text(_ text: String, ofWords known: Set<Substring>) -> String {
        var result = ""
        var rest = text.lowercased()[...]
        while let character = rest.first {
            let word = rest.prefix { $0.isLetter }
            if word.isEmpty { result.append(character) } else { result += known.contains(word) ? word : "zzz" }
            rest = rest.dropFirst(max(1, word.count))
        }
        return result
    }

    private func answer(_ classifier: ReplyClassifier, _ sample: Sample, _ text: String) -> Classification {
        classifier.classify(
            code: sample.code, enhanced: sample.enhanced, text: text, provider: nil, stage: sample.stage)
    }

    /// A classifier with all word lists, but only the rules that correctly decide one of these samples.
    private func classifier(knownBy samples: [Sample], words: String) throws -> ReplyClassifier {
        let general = try ReplyClassifier(files: [(Self.rules.joined(separator: "\n"), "reply-rules.tsv")])
            .generalRulesOnly
        var used: Set<Int> = []
        for sample in samples {
            let answer = answer(general, sample, sample.text)
            if answer.replyClass.rawValue == sample.expected, let line = line(of: answer.matchExplanation) {
                used.insert(line)
            }
        }
        let kept = Self.rules.enumerated().map { index, rule in
            rule.hasPrefix("@") || used.contains(index + 1) ? rule : ""
        }
        return try ReplyClassifier(files: [(kept.joined(separator: "\n"), "reply-rules.tsv")], words: words)
    }

    @Test("each fifth of the providers, by what the others taught", .fullOnly)
    func folds() throws {
        // Skip replies without a provider, because they may come from a left-out one.
        let named = (ReplyCorpusTests.samples + ReplyCorpusTests.fresh).filter { !$0.provider.isEmpty }
        let providers = Set(named.map(\.provider))
        let fold = Dictionary(uniqueKeysWithValues: providers.sorted().enumerated().map { ($1, $0 % 5) })
        var score = ReplyCorpusTests.Score([], .standard, knowingProvider: false)
        let training = try ReplyTraining.whole.get()
        for number in 0..<5 {
            let others = named.filter { fold[$0.provider] != number }
            let table = training.table(leavingOut: providers.filter { fold[$0] == number }.union([""]))
            let classifier = try classifier(knownBy: others, words: table)
            let known = Set((others + ReplyCorpusTests.written).flatMap { words($0.text) })
            for sample in ReplyCorpusTests.samples where fold[sample.provider] == number {
                let text = text(sample.text, ofWords: known)
                score.add(sample, answer(classifier, sample, text).replyClass.rawValue)
            }
        }
        print("providers left out: macro F1 \(score.macroF1), accuracy \(score.accuracy)\n\(score.table)")
        #expect(score.macroF1 >= 0.80, "\(score.confusions)")
    }
}
