internal import Glibc
internal import Primitives

/// The scripted replies of `baton sink`. At each stage, the first rule that triggers is used.
struct SinkReplies {
    enum Stage: String, CaseIterable { case connect, ehlo, mail, rcpt, data, dot }

    enum ScriptedAction {
        case reply([UInt8], code: Int)
        /// Closes the connection without a reply.
        case disconnect
        /// At the final dot: accepts the message, and closes the connection without a reply.
        case acceptAndDisconnect
        /// Never answers.
        case neverReply
    }

    private struct Rule {
        let chance: Double
        let answer: ScriptedAction
    }

    private var rulesByStage = [[Rule]](repeating: [], count: Stage.allCases.count)
    private var random: SeededRandom
    /// If set, the rules apply only while this file exists.
    var activationFile: String?

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    /// Adds a rule such as `rcpt=450 4.7.1 text@20%`, `dot=drop@1%` or `data=silence`. Returns false if it is
    /// malformed.
    mutating func addRule(_ text: String) -> Bool {
        let halves = text.split(separator: "=", maxSplits: 1)
        guard halves.count == 2, let stage = Stage(rawValue: String(halves[0])) else { return false }
        var answer = halves[1]
        var chance = 1.0
        if answer.hasSuffix("%"), let at = answer.lastIndex(of: "@") {
            guard let percent = Double(answer[answer.index(after: at)...].dropLast()), percent <= 100 else {
                return false
            }
            chance = percent / 100
            answer = answer[..<at]
        }
        let rule: Rule
        switch answer {
        case "drop": rule = Rule(chance: chance, answer: .disconnect)
        case "lose":
            guard stage == .dot else { return false }
            rule = Rule(chance: chance, answer: .acceptAndDisconnect)
        case "silence": rule = Rule(chance: chance, answer: .neverReply)
        default:
            guard let code = Int(answer.prefix(3)), (200..<600).contains(code) else { return false }
            let line = answer.utf8.count < 5 ? "\(answer) as told" : String(answer)
            rule = Rule(chance: chance, answer: .reply(Array((line + "\r\n").utf8), code: code))
        }
        rulesByStage[SinkReplies.index(stage)].append(rule)
        return true
    }

    /// Returns the answer of the first rule that triggers; nil for the default reply.
    mutating func answer(at stage: Stage) -> ScriptedAction? {
        let list = rulesByStage[SinkReplies.index(stage)]
        if list.isEmpty { return nil }
        if let activationFile, access(activationFile, F_OK) != 0 { return nil }
        for rule in list where rule.chance >= 1 || random.chance(rule.chance) { return rule.answer }
        return nil
    }

    private static func index(_ stage: Stage) -> Int {
        switch stage {
        case .connect: 0
        case .ehlo: 1
        case .mail: 2
        case .rcpt: 3
        case .data: 4
        case .dot: 5
        }
    }
}
