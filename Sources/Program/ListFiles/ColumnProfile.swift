internal import CommandSupport
internal import Primitives

/// Statistics about one column from the first pass over a file, and heuristics that infer its meaning from them.
struct ColumnProfile {
    private static let maximumSampleSize = 500

    let heading: ColumnHeading
    /// Its position in the file, from 1.
    let number: Int
    /// Whether it lies beyond a sheet's last heading, where people put remarks.
    let isBesideTable: Bool
    /// Under a heading such as "On unsubscribe list", the `#N/A` of a lookup is an answer, which the operator can name.
    private let keepsErrors: Bool
    private(set) var errors = CellTally(), uncalculatedFormulas = CellTally()
    private(set) var filledCount = 0, blankCount = 0, addressCount = 0
    /// The column's first distinct values, up to `maximumSampleSize` of them.
    private(set) var sample: [String] = []
    private(set) var dateOrderDetector = DateOrderDetector()
    private(set) var decimalSeparatorDetector = DecimalSeparatorDetector()
    /// The number of cells with each value of the sample.
    private var countsByValue: [String: Int] = [:]

    init(_ heading: String, number: Int, isBesideTable: Bool) {
        self.heading = ColumnHeading(heading.isEmpty ? "column_\(number)" : heading)
        (self.number, self.isBesideTable) = (number, isBesideTable)
        keepsErrors = self.heading.mayBeAboutConsent && ConsentRule(self.heading) == nil
    }

    mutating func add(_ value: String, _ type: SheetCells.CellType = .text, line: Int) {
        if type == .error { errors.add(line: line) }
        if type == .uncalculated { uncalculatedFormulas.add(line: line) }
        guard !value.isEmpty, type != .error || keepsErrors else { return blankCount += 1 }
        filledCount += 1
        if let index = countsByValue.index(forKey: value) {
            countsByValue.values[index] += 1
        } else if sampleHasAllValues {
            countsByValue[value] = 1
            sample.append(value)
        }
        if type == .text { decimalSeparatorDetector.add(value) }
        if FileTable.isAddress(value) { addressCount += 1 } else { dateOrderDetector.add(value, line: line) }
    }

    var unreadableCount: Int { errors.count + uncalculatedFormulas.count }
    var sampleHasAllValues: Bool { sample.count < Self.maximumSampleSize }

    /// The values to show in a question: first those that suggest an opt-out, then the most frequent.
    var exampleValuesForQuestion: [String] {
        let ranks = sample.map {
            (
                value: $0,
                rank: ColumnHeading(String($0.prefix(200))).suggestsOptOut || YesNoAnswerDetector.isOptOutNote($0)
                    ? .max : countsByValue[$0] ?? 0
            )
        }
        return ranks.sorted { $0.rank > $1.rank }.prefix(12).map(\.value) + (blankCount > 0 ? [""] : [])
    }

    /// Such as `"Yes please" 8 · "No thanks" 4 · empty 1`.
    var valueCountsSummary: String {
        let shown = exampleValuesForQuestion.map {
            (name: $0.isEmpty ? "empty" : "\"\(truncatedLine($0, 200))\"", count: countsByValue[$0] ?? blankCount)
        }
        let rest = filledCount + blankCount - shown.reduce(0) { $0 + $1.count }
        return (shown + (rest > 0 ? [("others", rest)] : [])).map { "\($0) \(groupedDigits($1))" }.joined(
            separator: " · ")
    }

    /// Whether the values are codes of countries or states, of which NO, SI and ON are no answers.
    private var hasRegionCodes: Bool {
        sample.allSatisfy { $0.utf8.count == 2 && $0.utf8.allSatisfy { (0x41...0x5a).contains($0) } }
            && normalizedValues.contains { !WordSet.yes.has($0) && !WordSet.no.has($0) && $0 != "ok" }
    }

    var isMostlyAddresses: Bool { addressCount > 0 && addressCount * 2 >= filledCount }
    var isMostlyDates: Bool {
        dateOrderDetector.dateCount > 0
            && dateOrderDetector.dateCount * 2 >= filledCount - dateOrderDetector.nullValueCount
    }

    /// Whether only some rows have a date, as with the date of an opt-out, and the heading does not explain it.
    private var mayHoldOptOutDates: Bool {
        let values = sample.filter { !ConsentRule.normalizedValue($0).isEmpty }
        return dateOrderDetector.dateCount > 0 && dateOrderDetector.dateCount * 2 >= values.count
            && (blankCount > 0 || values.count < sample.count)
            && !isUnrelatedToConsent && !WordSet.nonOptOutDateStems.anyWordOccurs(in: heading.normalizedName)
    }

    private var normalizedValues: Set<String> {
        Set(sample.map { ConsentRule.normalizedValue(String($0.prefix(200))) }).subtracting([""])
    }

    /// Whether the column is about another channel, such as letters or SMS, or only has a heading like a consent column's.
    private var isUnrelatedToConsent: Bool {
        // These columns of a Substack export are about payment and digests, not consent.
        if ["activesubscription", "preferdigests"].contains(heading.normalizedName) { return true }
        if heading.words.contains("postal") || heading.normalizedName.contains(bytes: "directmail") {
            return !heading.normalizedName.contains(bytes: "email")
        }
        if WordSet.nonEmailChannelWords.hasAny(of: heading.words) {
            return !("mail newsletter" as WordSet).anyWordOccurs(in: heading.normalizedName)
        }
        // In a bounce export, `status` holds the SMTP reply code.
        return heading.normalizedName == "status"
            && sample.allSatisfy { $0.utf8.count > 2 && "45".utf8.contains($0.utf8.first ?? 0) }
    }

    /// The column's consent rule, inferred from its heading or from values such as `unsubscribed`; nil if neither gives one.
    var consentRule: ConsentRule? {
        // An empty opt-in column is one that the system has, but the team never used.
        guard !isUnrelatedToConsent, filledCount + unreadableCount > 0 || ConsentRule(heading)?.kind != .optIn else {
            return nil
        }
        if let rule = ConsentRule(heading) { return rule }
        let (rule, words) = (ConsentRule(.status), Array(normalizedValues))
        let isStatus =
            (words.contains("unsubscribed") || WordSet.neverSubscribed.hasAny(of: words))
            && !WordSet.yes.hasAny(of: words) && !WordSet.no.hasAny(of: words)
        return isStatus && sample.allSatisfy { rule.consent($0) != nil } ? rule : nil
    }

    /// Whether the values are shaped like a form's answers: a checkbox's label among blanks, or a few choices under a question.
    private var looksLikeFormAnswers: Bool {
        guard !isBesideTable, !isUnrelatedToConsent, !isMostlyAddresses, dateOrderDetector.dateCount == 0,
            filledCount > sample.count, sample.allSatisfy({ $0.contains(where: \.isLetter) })
        else { return false }
        let isDescriptive = heading.isUnrelatedToConsent || WordSet.descriptiveHeadingWords.hasAny(of: heading.words)
        if sample.count == 1, blankCount > 0 {
            let label = ColumnHeading(String(sample[0].prefix(200)))
            if WordSet.consentStems.anyWordOccurs(in: label.normalizedName) { return true }
            return label.words.count > 1 && !isDescriptive
        }
        // A question about the past, such as "How did you find us?", asks for no permission.
        return (2...6).contains(sample.count) && heading.isQuestion && !isDescriptive
            && !heading.words.contains("did")
    }

    /// Whether some value says in words that its contact wants no mail.
    private var hasOptOutWording: Bool {
        let words = Array(normalizedValues)
        return WordSet.unsubscribed.hasAny(of: words) || words.contains(where: WordSet.refusalPrefixes.containsPrefixOf)
            || sample.contains {
                ColumnHeading(String($0.prefix(200))).suggestsOptOut || YesNoAnswerDetector.isOptOutNote($0)
            }
    }

    /// Whether a column of contacts may record opt-outs informally: as remarks, dates or a form's answers.
    ///
    /// - Parameter known: The kinds of the file's consent columns.
    func mayHideOptOuts(beside known: [ConsentRule.Kind]) -> Bool {
        if isBesideTable, hasOptOutWording { return true }
        // An opt-in column has no place for a later opt-out.
        if known.allSatisfy({ $0 == .optIn }), mayHoldOptOutDates { return true }
        return known.isEmpty && (looksLikeFormAnswers || sample.contains(where: YesNoAnswerDetector.isOptOutNote))
    }

    /// Whether a column without a `ConsentRule` might still be about consent.
    ///
    /// - Parameter known: The kinds of the file's consent columns. If there are any, this column may hold just a time or reason.
    func mayExpressConsent(beside known: [ConsentRule.Kind]) -> Bool {
        let (name, words, isConsentKnown) = (heading.normalizedName, Array(normalizedValues), !known.isEmpty)
        if errors.count > 0, heading.suggestsOptOut { return true }
        guard !words.isEmpty, !isUnrelatedToConsent, !isMostlyAddresses, !hasRegionCodes else { return false }
        if YesNoAnswerDetector(countsByValue, hasBlanks: blankCount > 0, under: heading).looksLikeYesNoAnswers,
            name != "state"
        {
            return true
        }
        if heading.suggestsOptOut, sample.contains(where: { FreeFormDate($0, allowingNumbers: true) != nil }),
            !WordSet.metadataHeadingWords.hasAny(of: heading.words)
        {
            return true
        }
        let isHarmless = heading.isUnrelatedToConsent
        let isAboutConsent =
            WordSet.consentStems.anyWordOccurs(in: name) || WordSet.optOutStems.anyWordOccurs(in: name)
            || WordSet.doNotContactAbbreviations.hasAny(of: heading.words)
        let isDetail =
            WordSet.metadataHeadingWords.hasAny(of: heading.words) || isConsentKnown && heading.words.contains("reason")
        // Yes and no values indicate a Boolean column in any heading language. A constant value such as 1 or x does not.
        let answers = words.count {
            WordSet.yes.has($0) || WordSet.no.has($0) || $0.count == 1 && $0.allSatisfy(\.isSymbol)
        }
        let spelt = words.filter { Int($0) == nil && name != "state" }
        if answers == words.count || words.count < 8 && WordSet.yes.hasAny(of: spelt) && WordSet.no.hasAny(of: spelt) {
            if isDetail, words.allSatisfy({ Int($0) != nil }) { return false }
            // A no in every row is usually an unused flag, so it counts only under a heading about mail or consent.
            if words.count == 1, blankCount == 0, WordSet.no.has(words[0]) {
                return isAboutConsent || WordSet.permissionStems.anyWordOccurs(in: name)
            }
            return isAboutConsent || !isHarmless && (words.count > 1 || blankCount > 0 || words[0].utf8.count > 1)
        }
        if isDetail {
            let isLink = heading.words.contains(where: ["url", "link", "token"].contains)
            return !isConsentKnown && !isLink && WordSet.optOutStems.anyWordOccurs(in: name)
        }
        if isMostlyDates, !WordSet.optOutStems.anyWordOccurs(in: name) {
            // Mailchimp leaves OPTIN_TIME empty for subscribers who were imported.
            if name == "optintime" || isConsentKnown && WordSet.updateHeadingWords.hasAny(of: heading.words) {
                return false
            }
            if WordSet.optInHeadings.has(heading.nameWithoutFiller)
                || ["subscribed", "subscription"].contains(heading.nameWithoutFiller)
            {
                // A missing date may mean that the contact never subscribed. Only an opt-in or status column would record that too.
                return blankCount > 0 && !known.contains(.optIn) && !known.contains(.status)
            }
        }
        // "Subscription plan" and "Marketing emails opened" hold names and counts, not answers.
        let isCount = words.count > 3 && words.allSatisfy { Double($0) != nil && $0.utf8.count < 8 }
        let isMeasure =
            !heading.suggestsOptOut && (isCount || heading.words.last.map(WordSet.nonConsentHeadingWords.has) == true)
        if isAboutConsent && !isMeasure || WordSet.unsubscribed.hasAny(of: words) && words.count < 20 { return true }
        if WordSet.subscribed.hasAny(of: words) || WordSet.optOutStems.anyWordOccurs(in: words.joined(separator: " ")) {
            return true
        }
        guard !isHarmless, !isMostlyDates, words.count < 20 else { return false }
        if WordSet.statusStems.anyWordOccurs(in: name) || WordSet.inactiveStatuses.hasAny(of: words)
            || WordSet.pendingStatuses.hasAny(of: words)
        {
            return true
        }
        if words.contains(where: WordSet.refusalPrefixes.containsPrefixOf) { return true }
        // Two recurring values may be yes and no in a language that the vocabulary lacks.
        return words.count + min(blankCount, 1) == 2 && filledCount > words.count
            && !(name + words.joined()).allSatisfy(\.isASCII)
    }
}

/// How many cells of one kind a column has, and where they begin.
struct CellTally {
    private(set) var count = 0
    private(set) var firstLine: Int?

    mutating func add(line: Int) { (count, firstLine) = (count + 1, firstLine ?? line) }
}
