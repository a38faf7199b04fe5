internal import SMTP

/// A classification rule. A reply gets the rule's class if the conditions hold and the patterns match.
struct ReplyRule: Sendable {
    var replyClass: ReplyClass
    var attribution: FailureAttribution
    var conditions = ReplyConditions()
    /// Patterns that must all occur, in any order. If there are none, the conditions alone decide.
    var requiredPatterns: [ReplyPattern] = []
    var exclusions: [ReplyPattern] = []
    /// True for a user's rule, a provider-specific one, or one about forbidden content, which the statistical
    /// classifier may not override.
    var overridesWordModel = false
    /// `file:line: pattern`, shown to the operator.
    var sourceDescription: String

    func matches(_ text: TokenizedReply) -> Bool {
        for index in requiredPatterns.indices where !requiredPatterns[index].occurs(in: text) { return false }
        for index in exclusions.indices where exclusions[index].occurs(in: text) { return false }
        return true
    }
}

/// A sequence of words to find in a reply, possibly with gaps.
struct ReplyPattern: Sendable {
    enum Element: Sendable {
        case one(of: [ReplyVocabulary.Symbol])
        /// `...`: up to `ReplyPattern.maximumGap` words of any kind.
        case gap
    }

    static let maximumGap = 6

    /// The first and last elements are never gaps.
    var elements: [Element] = []
    /// `^`: the match must start at the beginning of the text.
    var isAtBeginning = false
    /// `$`: the match must reach the end of the text.
    var isAtEnd = false

    func occurs(in text: TokenizedReply) -> Bool {
        // Fast path: most candidate rules need a word that the text lacks, which its symbol set shows without a scan.
        for case .one(let symbols) in elements where !text.has(anyOf: symbols) { return false }
        // Track every position at which the elements so far can end. Backtracking instead would take exponential time.
        var isReached = Array(repeating: !isAtBeginning, count: text.positionCount + 1)
        isReached[0] = true
        for element in elements {
            guard Self.advance(&isReached, over: element, in: text) else { return false }
        }
        return !isAtEnd || isReached[text.positionCount]
    }

    /// Moves each reached position past one element. Returns false if no position is left.
    private static func advance(_ isReached: inout [Bool], over element: Element, in text: TokenizedReply) -> Bool {
        // Going backwards ensures that a newly reached position is not advanced a second time.
        for position in isReached.indices.reversed() where isReached[position] {
            switch element {
            case .gap:
                for next in position...min(position + maximumGap, text.positionCount) { isReached[next] = true }
            case .one(let symbols):
                isReached[position] = false
                guard position < text.positionCount else { continue }
                for entry in text.entries(at: position) where symbols.contains(entry.symbol) {
                    isReached[position + Int(entry.length)] = true
                }
            }
        }
        return isReached.contains(true)
    }
}

/// A rule's conditions on the reply code, enhanced code, SMTP stage and provider. An empty list is no condition.
struct ReplyConditions: Sendable {
    var codes: [ClosedRange<Int>] = []
    var codesAreExcluded = false
    var enhanced: [EnhancedPattern] = []
    var enhancedAreExcluded = false
    var stages: [ReplyStage] = []
    var stagesAreExcluded = false
    /// Prefixes of provider names.
    var providers: [String] = []
    var providersAreExcluded = false
    /// The provider whose wording the pattern was written for. It does not restrict matching, but marks the rule as
    /// provider-specific.
    var writtenForProvider: String?

    /// A pattern for enhanced status codes. A nil part matches any number; `matchesMissingCode` matches a reply without such a
    /// code.
    struct EnhancedPattern: Sendable {
        var matchesMissingCode = false
        var `class`: UInt8?
        var subject: UInt16?
        var detail: UInt16?

        func matches(_ code: EnhancedCode?) -> Bool {
            guard let code else { return matchesMissingCode }
            return !matchesMissingCode && `class` ?? code.class == code.class && subject ?? code.subject == code.subject
                && detail ?? code.detail == code.detail
        }
    }

    /// Whether the rule applies only to named providers, or was written for one provider's wording.
    var isProviderSpecific: Bool { writtenForProvider != nil || !providers.isEmpty && !providersAreExcluded }

    func areSatisfied(code: Int?, enhanced code3463: EnhancedCode?, stage: ReplyStage?, provider: String?) -> Bool {
        if !codes.isEmpty, code.map({ code in codes.contains { $0.contains(code) } }) ?? false == codesAreExcluded {
            return false
        }
        if !enhanced.isEmpty, enhanced.contains(where: { $0.matches(code3463) }) == enhancedAreExcluded { return false }
        if !stages.isEmpty, stage.map(stages.contains) ?? false == stagesAreExcluded { return false }
        guard !providers.isEmpty else { return true }
        return provider.map { name in providers.contains { name.hasPrefix($0) } } ?? false != providersAreExcluded
    }
}

/// The stages of an SMTP session, as rule files name them.
enum ReplyStage: String, CaseIterable, Hashable, Sendable {
    case connect, helo, mail, rcpt, data, eod, auth

    init(_ stage: Stage) {
        self =
            switch stage {
            case .connect, .greeting: .connect
            case .ehlo, .startTLS: .helo
            case .login: .auth
            case .mail: .mail
            case .rcpt: .rcpt
            case .data, .content: .data
            case .finalDot: .eod
            }
    }
}
