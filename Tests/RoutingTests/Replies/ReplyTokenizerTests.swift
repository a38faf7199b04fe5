import Foundation
import TestSupport
import Testing

@testable import Routing

@Suite("What words say of a reply", .timeLimited)
struct ReplyTokenizerTests {
    private static let isLearning = ProcessInfo.processInfo.environment["BATON_LEARN"] != nil

    /// `ops/learn` sets BATON_LEARN, which makes this test rewrite the table.
    @Test("reply-words.tsv is what the labelled replies teach; if not: ops/learn", .fullOnly(unless: isLearning))
    func table() throws {
        let learned = try ReplyTraining.whole.get().table()
        if Self.isLearning {
            let file = ReplyCorpusTests.url("../../../Sources/Queue/Routing/Replies/reply-words.tsv")
            return try learned.write(to: file, atomically: true, encoding: .utf8)
        }
        let known = Set(ReplyCorpusTests.ours("reply-words.tsv").split(separator: "\n"))
        let lines = Set(learned.split(separator: "\n"))
        // Floating-point rounding on another machine may change a few weights.
        #expect(lines.symmetricDifference(known).count <= lines.count / 50)
    }

    @Test("words overrule a general rule when they are clear, never a user's or one that knows a provider")
    func overruled() throws {
        let words =
            "word\t" + ReplyWordModel.classes.map(\.rawValue).joined(separator: "\t") + "\n"
            + "greylist\t\t300" + String(repeating: "\t", count: 11) + "\n"
        let rules = (text: "content\t-\tmail\ncontent\twording=example\tletter\n", name: "ours.tsv")
        let classifier = try ReplyClassifier(files: [("protocol\t-\tdear\n", "mine.tsv"), rules], words: words)
        let answer = { (text: String) in
            classifier.classify(code: 451, enhanced: "", text: text, provider: nil, stage: nil)
        }
        #expect(answer("mail").matchExplanation == "ours.tsv:1: mail")
        #expect(answer("greylist mail").replyClass == .greylisted)
        #expect(answer("greylist mail").matchExplanation == "reply-words.tsv: greylist")
        #expect(answer("greylist letter").replyClass == .content)
        #expect(answer("greylist dear mail").replyClass == .protocolFault)
        #expect(
            classifier.classify(code: 250, enhanced: "", text: "greylist mail", provider: nil, stage: nil).replyClass
                == .content)
    }
}
