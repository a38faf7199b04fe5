internal import Primitives

/// What a cell says about whether its contact may be mailed. If a row's cells disagree, the last case in this list wins.
package enum Consent: Comparable, CaseIterable, Sendable {
    /// Neither an opt-in nor an opt-out. The contact gets mail unless it opted out earlier.
    case unstated
    case subscribed, neverSubscribed, unsubscribed

    package var name: String {
        switch self {
        case .unstated: "not opted out"
        case .subscribed: "subscribed"
        case .neverSubscribed: "never-subscribed"
        case .unsubscribed: "unsubscribed"
        }
    }
}

/// How to read the cells of one column that is about consent.
struct ConsentRule {
    enum Kind: String {
        case optIn = "opt-in"
        case optOut = "opt-out"
        case status
        /// Any text is the reason for an opt-out.
        case optOutReason = "opt-out-reason"
    }

    let kind: Kind
    /// What "no" means in an opt-in column.
    private var meaningOfNo = Consent.neverSubscribed
    /// What the value "active" means. Under the plain heading `Status` it may describe a customer's account, not an opt-in.
    private var meaningOfActive = Consent.subscribed
    private var meaningOfBlank: Consent? = .unstated
    /// The meanings given with `--value`, keyed by the value as `normalizedValue` normalises it.
    private var consentByValue: [String: Consent] = [:]
    private(set) var declaredConsent: DeclaredConsent?
    /// The meaning of a value that is not understood.
    private var meaningOfUnknown: Consent?

    init(_ kind: Kind) { self.kind = kind }

    init(_ declared: DeclaredConsent) {
        kind = .status
        self.declaredConsent = declared
    }

    /// Nil unless every word of the heading is recognised, because an unknown word could reverse its meaning.
    init?(_ heading: ColumnHeading) {
        switch heading.normalizedName {
        case "emaildisabled", "cleantime", "deletedat", "invalidemailaddress", "emailaddressquarantined": kind = .optOut
        case _ where heading.normalizedName.hasPrefix("optedoutofemail"): kind = .optOut
        case "emailsuppressions", "suppressionreason", "emailhardbouncereason": kind = .optOutReason
        case "newsletter", "marketing", "emailmarketing": kind = .optIn
        case "marketingcontactstatus":
            (kind, consentByValue) = (
                .status, ["marketingcontact": .unstated, "nonmarketingcontact": .neverSubscribed]
            )
        case _ where WordSet.optOutHeadings.has(heading.nameWithoutFiller): kind = .optOut
        case _ where WordSet.timeHeadingWords.hasAny(of: heading.words): return nil
        case _ where heading.nameWithoutFiller == "subscribed": (kind, meaningOfNo) = (.optIn, .unsubscribed)
        case _ where WordSet.optInHeadings.has(heading.nameWithoutFiller): kind = .optIn
        case _ where WordSet.statusHeadings.has(heading.nameWithoutFiller):
            (kind, meaningOfActive) = (.status, heading.words.count == 1 ? .unstated : .subscribed)
        default: return nil
        }
    }

    /// Adapts the rule to the column's values. A blank cell means no if other cells say yes, but is ambiguous if they say no.
    ///
    /// - Parameter isAlone: Whether this is the only consent column, so that the `--value` options in `given` must refer to it.
    mutating func adapt(to values: [String], meanings given: [String: Consent], isAlone: Bool) {
        for (word, meaning) in given {
            // A `--value` meant for a status code, such as 1, must not reverse yes and no in a Boolean column.
            let isAnswer = WordSet.yes.has(word) || WordSet.no.has(word) || word.isEmpty && kind != .optIn
            if kind != .status, isAnswer, let own = consent(word) {
                guard meaning > own, isAlone || own == .neverSubscribed else { continue }
            }
            consentByValue[word] = meaning
        }
        if kind == .optIn || kind == .status, values.contains(where: { consent($0) == .subscribed }) {
            meaningOfBlank = .neverSubscribed
        } else if kind == .optIn {
            meaningOfBlank = nil
        }
        if WordSet.unsubscribed.hasAny(of: values.map(Self.normalizedValue)) { meaningOfActive = .subscribed }
    }

    /// Gives unknown values a meaning, once the operator has declared the consent. Under an opt-out heading they never allow mail.
    mutating func resolveUnknownValues(hasEverybodyAgreed: Bool) {
        meaningOfUnknown = kind == .status || kind == .optIn && hasEverybodyAgreed ? .unstated : .neverSubscribed
    }

    /// Nil if the value is not understood.
    func consent(_ value: String) -> Consent? {
        declaredConsent?.consent(value) ?? meaning(of: value) ?? meaningOfUnknown
    }

    private func meaning(of value: String) -> Consent? {
        let word = Self.normalizedValue(value)
        if let meaning = consentByValue[word] { return meaning }
        if word.isEmpty { return meaningOfBlank }
        if kind == .optOutReason { return WordSet.no.has(word) ? .unstated : .unsubscribed }
        let isYes: Bool
        switch word {
        case WordSet.unsubscribed: return .unsubscribed
        case WordSet.neverSubscribed: return .neverSubscribed
        case WordSet.subscribed: return .subscribed
        case WordSet.activeStatuses where kind != .optOut: return meaningOfActive
        case WordSet.inactiveStatuses where kind != .optOut: return .unsubscribed
        case WordSet.pendingStatuses where kind != .optOut: return .neverSubscribed
        // A numeric status is ambiguous, because each service uses its own numbers.
        case _ where kind == .status && word.allSatisfy(\.isNumber): return nil
        case WordSet.yes: isYes = true
        case WordSet.no: isYes = false
        case _ where kind == .status: return nil
        case _ where FreeFormDate(value, allowingNumbers: true) != nil: isYes = true
        default:
            // Brevo and Klaviyo list channels: `['email_marketing', 'sms_marketing']`.
            let channels = ColumnHeading(value).words.filter { !["marketing", "transactional", "web"].contains($0) }
            guard !channels.isEmpty, channels.allSatisfy({ $0 == "email" || WordSet.nonEmailChannelWords.has($0) })
            else {
                return nil
            }
            isYes = channels.contains("email")
        }
        if kind == .optOut { return isYes ? .unsubscribed : .unstated }
        return isYes ? meaningOfActive : meaningOfNo
    }

    /// Whether a never-subscribed value is an explicit no, as opposed to `pending` or a missing status.
    func isExplicitNo(_ value: String) -> Bool {
        let word = Self.normalizedValue(value)
        return word.isEmpty ? kind == .optIn : !WordSet.pendingStatuses.has(word)
    }

    /// Lowercases a value and strips punctuation; empty for a null value. Symbols are kept, so a check mark is not blank.
    static func normalizedValue(_ value: String) -> String {
        if ["", "-", "[]", "\\N"].contains(value) || value.hasPrefix("0000-00-00") { return "" }
        if let number = Double(value), number.isFinite { return number == 0 ? "0" : number == 1 ? "1" : value }
        let name = FileTable.normalizedName(value)
        if name.isEmpty { return String(value.unicodeScalars.filter { !$0.properties.isVariationSelector }) }
        return WordSet.nullValues.has(name) ? "" : name
    }
}

/// A column's heading, split into words.
struct ColumnHeading {
    /// Enough for a form's legal text. Every stem of the vocabulary is searched for in this part.
    private static let maximumJudgedLength = 4000

    let text: String
    /// The heading in lower case, with only its letters and digits.
    let normalizedName: String
    let words: [String]
    /// `name` without the words that add nothing: `Unsubscribed from all email` becomes `unsubscribed`.
    let nameWithoutFiller: String

    init(_ text: String) {
        let start = String(text.unicodeScalars.prefix(Self.maximumJudgedLength))
        let spaced = zip(" " + start, start).map { $0.isLowercase && $1.isUppercase ? " \($1)" : "\($1)" }.joined()
        words = spaced.lowercased().replacing(bytes: "whats app", with: "whatsapp")
            .split { !$0.isLetter && !$0.isNumber }.map(String.init)
        (self.text, normalizedName) = (text, words.joined())
        nameWithoutFiller = words.filter { !WordSet.fillerHeadingWords.has($0) && !WordSet.timeHeadingWords.has($0) }
            .joined()
    }

    /// In many CRMs, "Do Not Mail" is about letters.
    var mayReferToPostalMail: Bool { normalizedName == "donotmail" }

    var hasQuestionMark: Bool { text.contains { "?？؟".contains($0) } }
    var isQuestion: Bool { hasQuestionMark || words.count > 2 && WordSet.interrogatives.has(words[0]) }

    /// Judges a column whose values cannot be read.
    var mayBeAboutConsent: Bool {
        !isUnrelatedToConsent && isQuestion || suggestsOptOut
            || [WordSet.consentStems, .statusStems, .permissionStems].contains { $0.anyWordOccurs(in: normalizedName) }
    }

    var isOptInTime: Bool {
        WordSet.timeHeadingWords.hasAny(of: words)
            && ["optin", "optedin", "subscribed", "subscription", "resubscribed"].contains(nameWithoutFiller)
    }

    var isUnrelatedToConsent: Bool {
        WordSet.nonConsentHeadingWords.hasAny(of: words)
            && !WordSet.mailingHeadingStems.anyWordOccurs(in: normalizedName)
    }

    var suggestsOptOut: Bool {
        WordSet.optOutStems.anyWordOccurs(in: normalizedName)
            || WordSet.cancellationStems.anyWordOccurs(in: normalizedName)
            || WordSet.cancellationWords.hasAny(of: words)
            || WordSet.doNotContactAbbreviations.hasAny(of: words)
    }
}
