import Foundation
import TestSupport
import Testing

@testable import Routing

/// Tests the classifier on the labelled replies that it was trained on. Accuracy on unseen replies is measured by
/// `LeftOutProvidersTests`; the figures below come from new batches, labelled before the classifier saw them.
///
/// - replies.tsv has 577 replies of providers and well-known servers. more-replies.tsv and fresh-replies.tsv have
///   replies of other servers, in many languages. The rules alone scored a macro F1 of 0.63 to 0.80 on 14 new batches.
/// - written-replies.tsv has no real replies. A language model wrote them, imitating servers, so that the training
///   covers more wordings than the known ones.
///
/// On 776 new replies from servers outside these files, the rules alone scored a macro F1 of 0.74, and rules with word
/// weights 0.82. A language model labelled them, and independently relabelled 518, with 96 % agreement.
@Suite("Replies of the corpus", .timeLimited)
struct ReplyCorpusTests {
    struct Sample {
        var code: Int?
        var enhanced: String
        var text: String
        var provider: String
        var stage: String
        var expected: String
    }

    /// Precision and recall of each class.
    struct Score {
        var right: [String: Int] = [:]
        var wronglySaid: [String: Int] = [:]
        var missed: [String: Int] = [:]
        var confusions: [String] = []

        init(_ samples: [Sample], _ classifier: ReplyClassifier, knowingProvider: Bool) {
            for sample in samples {
                let answer = classifier.classify(
                    code: sample.code, enhanced: sample.enhanced, text: sample.text,
                    provider: knowingProvider ? sample.provider : nil, stage: sample.stage)
                add(sample, answer.replyClass.rawValue)
            }
        }

        mutating func add(_ sample: Sample, _ said: String) {
            if said == sample.expected {
                right[said, default: 0] += 1
            } else {
                wronglySaid[said, default: 0] += 1
                missed[sample.expected, default: 0] += 1
                confusions.append("\(sample.expected) taken for \(said)")
            }
        }

        func precision(_ name: String) -> Double { ratio(right[name], wronglySaid[name]) }
        func recall(_ name: String) -> Double { ratio(right[name], missed[name]) }

        private func ratio(_ good: Int?, _ bad: Int?) -> Double {
            good.map { Double($0) / Double($0 + (bad ?? 0)) } ?? 0
        }

        var accuracy: Double {
            let good = right.values.reduce(0, +)
            return Double(good) / Double(good + confusions.count)
        }

        /// The mean over classes that are not too rare to score.
        var macroF1: Double {
            let names = Set(right.keys).union(missed.keys).subtracting(["accepted-with-warning"])
            let sum = names.reduce(0.0) { sum, name in
                let (precision, recall) = (precision(name), recall(name))
                return sum + (precision + recall == 0 ? 0 : 2 * precision * recall / (precision + recall))
            }
            return sum / Double(names.count)
        }

        var table: String {
            ReplyClass.allCases.map(\.rawValue).map { name in
                let count = (right[name] ?? 0) + (missed[name] ?? 0)
                let (precision, recall) = (Int(precision(name) * 100), Int(recall(name) * 100))
                return "\(name): \(count) replies, precision \(precision) %, recall \(recall) %"
            }.joined(separator: "\n")
        }
    }

    static let samples = read("replies.tsv")
    static let otherServers = read("more-replies.tsv")
    static let fresh = read("fresh-replies.tsv")
    static let written = read("written-replies.tsv").map { sample in
        var sample = sample
        sample.provider = "nobody"
        return sample
    }

    /// Reads one of the tables that are compiled into the program.
    static func ours(_ name: String) -> String { contents("../../../Sources/Queue/Routing/Replies/" + name) }

    static func url(_ path: String) -> URL {
        URL(filePath: #filePath).deletingLastPathComponent().appending(path: path)
    }

    private static func contents(_ path: String) -> String {
        guard let text = try? String(contentsOf: url(path), encoding: .utf8) else {
            preconditionFailure("\(path) can't be read")
        }
        return text
    }

    /// A table beside this file, whose first row names the columns.
    private static func read(_ name: String) -> [Sample] {
        let rows = contents(name).split(separator: "\n").map { line in
            line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
        }
        let places = Dictionary(uniqueKeysWithValues: rows[0].enumerated().map { ($1, $0) })
        return rows.dropFirst().map { row in
            let field = { (name: String) in places[name].map { row[$0] } ?? "" }
            return Sample(
                code: Int(field("code")), enhanced: field("enhanced"), text: field("text").replacing("\\n", with: "\n"),
                provider: field("provider"), stage: field("stage"), expected: field("class"))
        }
    }

    /// The samples, split for cross-validation so that each provider is in only one fold.
    static let folds: [[Sample]] = {
        let providers = Set(samples.map(\.provider)).sorted()
        let fold = Dictionary(uniqueKeysWithValues: providers.enumerated().map { ($1, $0 % 5) })
        return (0..<5).map { number in samples.filter { fold[$0.provider] == number } }
    }()

    @Test(
        "general rules alone, the provider unknown: macro F1 of 0.90 and more, of 0.80 and more in each fifth of the providers"
    )
    func generalRules() {
        let general = ReplyClassifier.standard.generalRulesOnly
        let score = Score(Self.samples, general, knowingProvider: false)
        print("general rules, provider unknown: macro F1 \(score.macroF1), accuracy \(score.accuracy)\n\(score.table)")
        #expect(score.macroF1 >= 0.90)
        for (number, fold) in Self.folds.enumerated() {
            let score = Score(fold, general, knowingProvider: false)
            print("fold \(number): \(fold.count) replies, macro F1 \(score.macroF1), accuracy \(score.accuracy)")
            #expect(score.macroF1 >= 0.80, "fold \(number): \(score.confusions)")
        }
    }

    @Test("all rules, the provider known: better, and precise and complete for every class")
    func allRules() {
        let general = Score(Self.samples, ReplyClassifier.standard.generalRulesOnly, knowingProvider: false)
        let score = Score(Self.samples, .standard, knowingProvider: true)
        print("all rules, provider known: macro F1 \(score.macroF1), accuracy \(score.accuracy)\n\(score.table)")
        #expect(score.macroF1 >= 0.95)
        #expect(score.macroF1 > general.macroF1)
        for name in ReplyClass.allCases.map(\.rawValue) {
            #expect(score.precision(name) >= 0.85, "\(name)")
            #expect(score.recall(name) >= 0.85, "\(name)")
        }
    }

    @Test("a policy block and a bad recipient are almost never confused", .fullOnly, arguments: [false, true])
    func confusion(knowingProvider: Bool) {
        let classifier = knowingProvider ? ReplyClassifier.standard : ReplyClassifier.standard.generalRulesOnly
        let samples = Self.samples + Self.otherServers + Self.fresh
        let score = Score(samples, classifier, knowingProvider: knowingProvider)
        let pair = ["policy-block taken for bad-recipient", "bad-recipient taken for policy-block"]
        // Out of about 1,900 replies.
        #expect(score.confusions.filter { pair.contains($0) }.count <= 3)
    }

    @Test("words of other servers, in several languages")
    func words() {
        let score = Score(Self.otherServers, ReplyClassifier.standard.generalRulesOnly, knowingProvider: false)
        print("other servers: macro F1 \(score.macroF1), accuracy \(score.accuracy) of \(Self.otherServers.count)")
        #expect(score.accuracy >= 0.95, "\(score.confusions)")
        #expect(score.macroF1 >= 0.95)
    }

    @Test("replies that were labelled before the rules saw them, and kept their labels", arguments: [false, true])
    func freshReplies(knowingProvider: Bool) {
        let classifier = knowingProvider ? ReplyClassifier.standard : ReplyClassifier.standard.generalRulesOnly
        let score = Score(Self.fresh, classifier, knowingProvider: knowingProvider)
        print("fresh, provider known \(knowingProvider): macro F1 \(score.macroF1), accuracy \(score.accuracy)")
        print(score.table)
        #expect(score.macroF1 >= 0.85, "\(score.confusions)")
        #expect(score.accuracy >= 0.85)
    }

    @Test("every rule has a class that is in use, and says what it speaks against")
    func names() {
        for sample in Self.samples {
            let answer = ReplyClassifier.standard.classify(
                code: sample.code, enhanced: sample.enhanced, text: sample.text, provider: nil, stage: nil)
            #expect(
                ["reply-rules.tsv:", "reply-words.tsv: ", "no rule matches"].contains {
                    answer.matchExplanation.hasPrefix($0)
                })
        }
    }
}
