internal import CommandSupport
internal import Primitives

/// Statistics about one column from the first pass over a file, and heuristics that infer its meaning from them.
struct ColumnSurvey {
    private static let sampleSize = 500

    let heading: Heading
    private(set) var filled = 0, blank = 0, addresses = 0
    /// The column's first distinct values, up to `sampleSize` of them.
    private(set) var sample: [String] = []
    private(set) var dates = DateSurvey()
    private(set) var numbers = NumberSurvey()
    /// The number of cells with each value of the sample.
    private var counts: [String: Int] = [:]

    init(_ heading: String) { self.heading = Heading(heading) }

    mutating func add(_ value: String, line: Int) {
        guard !value.isEmpty else { return blank += 1 }
        filled += 1
        if let index = counts.index(forKey: value) {
            counts.values[index] += 1
        } else if isSampleComplete {
            counts[value] = 1
            sample.append(value)
        }
        numbers.add(value)
        if SeparatedTable.isAddress(value) { addresses += 1 } else { dates.add(value, line: line) }
    }

    var isSampleComplete: Bool { sample.count < Self.sampleSize }

    /// The values to show in a question: first those that suggest an opt-out, then the most frequent.
    var typicalValues: [String] {
        let ranks = sample.map {
            (
                value: $0,
                rank: Heading(String($0.prefix(200))).suggestsEnding || FormAnswers.refusesMail($0)
                    ? .max : counts[$0] ?? 0
            )
        }
        return ranks.sorted { $0.rank > $1.rank }.prefix(12).map(\.value) + (blank > 0 ? [""] : [])
    }

    /// Such as `"Yes please" 8 · "No thanks" 4 · empty 1`.
    var summary: String {
        let shown = typicalValues.map {
            (name: $0.isEmpty ? "empty" : "\"\(cut($0, 200))\"", count: counts[$0] ?? blank)
        }
        let rest = filled + blank - shown.reduce(0) { $0 + $1.count }
        return (shown + (rest > 0 ? [("others", rest)] : [])).map { "\($0) \(grouped($1))" }.joined(separator: " · ")
    }

    /// Whether the values are codes of countries or states, of which NO, SI and ON are no answers.
    private var hasRegionCodes: Bool {
        sample.allSatisfy { $0.utf8.count == 2 && $0.utf8.allSatisfy { (0x41...0x5a).contains($0) } }
            && words.contains { !Words.yes.has($0) && !Words.no.has($0) && $0 != "ok" }
    }

    var hasAddresses: Bool { addresses > 0 && addresses * 2 >= filled }
    var hasDates: Bool { dates.count > 0 && dates.count * 2 >= filled - dates.placeholders }

    /// Whether only some rows have a date, as with the date of an opt-out, and the heading does not explain it.
    var hasUnexplainedDates: Bool {
        let values = sample.filter { !ConsentRule.word($0).isEmpty }
        return dates.count > 0 && dates.count * 2 >= values.count && (blank > 0 || values.count < sample.count)
            && !isUnrelated && !Words.ordinaryDates.occurs(in: heading.name)
    }

    private var words: Set<String> { Set(sample.map { ConsentRule.word(String($0.prefix(200))) }).subtracting([""]) }

    private var isUnrelated: Bool {
        // These columns of a Substack export are about payment and digests, not consent.
        if ["activesubscription", "preferdigests"].contains(heading.name) { return true }
        if heading.words.contains("postal") || heading.name.contains(bytes: "directmail") {
            return !heading.name.contains(bytes: "email")
        }
        if Words.otherChannels.hasAny(of: heading.words) {
            return !("mail newsletter" as Words).occurs(in: heading.name)
        }
        // In a bounce export, `status` holds the SMTP reply code.
        return heading.name == "status"
            && sample.allSatisfy { $0.utf8.count > 2 && "45".utf8.contains($0.utf8.first ?? 0) }
    }

    /// The column's consent rule, inferred from its heading or from values such as `unsubscribed`; nil if neither gives one.
    var consentRule: ConsentRule? {
        // An empty opt-in column is one that the system has, but the team never used.
        guard !isUnrelated, filled > 0 || ConsentRule(heading)?.kind != .optIn else { return nil }
        if let rule = ConsentRule(heading) { return rule }
        let (rule, words) = (ConsentRule(.status), Array(words))
        let isStatus =
            (words.contains("unsubscribed") || Words.neverSubscribed.hasAny(of: words))
            && !Words.yes.hasAny(of: words) && !Words.no.hasAny(of: words)
        return isStatus && sample.allSatisfy { rule.consent($0) != nil } ? rule : nil
    }

    /// Whether a column without a `ConsentRule` might still be about consent.
    ///
    /// - Parameter known: The kinds of the file's consent columns. If there are any, this column may hold just a time or reason.
    func mayExpressConsent(beside known: [ConsentRule.Kind]) -> Bool {
        let (name, words, isConsentKnown) = (heading.name, Array(words), !known.isEmpty)
        guard !words.isEmpty, !isUnrelated, !hasAddresses, !hasRegionCodes else { return false }
        if FormAnswers(counts, hasBlanks: blank > 0, under: heading).areLikely, name != "state" { return true }
        if heading.suggestsEnding, sample.contains(where: { WrittenDate($0, allowingNumbers: true) != nil }),
            !Words.details.hasAny(of: heading.words)
        {
            return true
        }
        let isHarmless = heading.isHarmless
        let isAboutConsent =
            Words.consentStems.occurs(in: name) || Words.leavingStems.occurs(in: name)
            || Words.doNotContact.hasAny(of: heading.words)
        let isDetail = Words.details.hasAny(of: heading.words) || isConsentKnown && heading.words.contains("reason")
        // Yes and no values indicate a Boolean column in any heading language. A constant value such as 1 or x does not.
        let answers = words.count {
            Words.yes.has($0) || Words.no.has($0) || $0.count == 1 && $0.allSatisfy(\.isSymbol)
        }
        let spelt = words.filter { Int($0) == nil && name != "state" }
        if answers == words.count || words.count < 8 && Words.yes.hasAny(of: spelt) && Words.no.hasAny(of: spelt) {
            if isDetail, words.allSatisfy({ Int($0) != nil }) { return false }
            return isAboutConsent || !isHarmless && (words.count > 1 || blank > 0 || words[0].utf8.count > 1)
        }
        if isDetail {
            let isLink = heading.words.contains(where: ["url", "link", "token"].contains)
            return !isConsentKnown && !isLink && Words.leavingStems.occurs(in: name)
        }
        if hasDates, !Words.leavingStems.occurs(in: name) {
            // Mailchimp leaves OPTIN_TIME empty for subscribers who were imported.
            if name == "optintime" || isConsentKnown && Words.updates.hasAny(of: heading.words) { return false }
            if Words.optInHeadings.has(heading.core) || ["subscribed", "subscription"].contains(heading.core) {
                // A missing date may mean that the contact never subscribed. Only an opt-in or status column would record that too.
                return blank > 0 && !known.contains(.optIn) && !known.contains(.status)
            }
        }
        // "Subscription plan" and "Marketing emails opened" hold names and counts, not answers.
        let isCount = words.count > 3 && words.allSatisfy { Double($0) != nil && $0.utf8.count < 8 }
        let isMeasure = !heading.suggestsEnding && (isCount || heading.words.last.map(Words.harmless.has) == true)
        if isAboutConsent && !isMeasure || Words.unsubscribed.hasAny(of: words) && words.count < 20 { return true }
        if Words.subscribed.hasAny(of: words) || Words.leavingStems.occurs(in: words.joined(separator: " ")) {
            return true
        }
        guard !isHarmless, !hasDates, words.count < 20 else { return false }
        if Words.statusStems.occurs(in: name) || Words.ended.hasAny(of: words) || Words.pending.hasAny(of: words) {
            return true
        }
        if words.contains(where: Words.refusals.begins) { return true }
        // Two recurring values may be yes and no in a language that the vocabulary lacks.
        return words.count + min(blank, 1) == 2 && filled > words.count
            && !(name + words.joined()).allSatisfy(\.isASCII)
    }
}
