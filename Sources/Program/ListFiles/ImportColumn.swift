internal import CommandSupport
internal import Primitives

/// One column of an imported file, and its meaning as inferred from its heading, its content and the options.
struct ImportColumn {
    let profile: ColumnProfile
    /// How an option names the column: by its heading, or else as `#` and its number.
    let nameInOptions: String
    let isOptInTime: Bool
    var field: ImportFile.Field?
    var rule: ConsentRule?
    var declaredUse: ImportOptions.ColumnUse?
    /// The name under which the column's values are stored with the contacts; nil if they are not.
    var attribute: String?
    var warnings: [String] = []
    private var isDate = false
    private var dateOrder: WrittenDate.Order?
    /// Caches the consent of each sampled value, so that not every cell has to be parsed.
    private var consentCache: [String: Consent] = [:]
    private var consentCounts: [String: Int] = [:]
    /// The first cell that the rule does not understand.
    private var firstUnclearCell: (line: Int, text: String)?

    init(_ survey: ColumnProfile, nameInOptions: String) {
        self.profile = survey
        self.nameInOptions = nameInOptions
        isOptInTime = survey.heading.isOptInTime
    }

    var heading: String { String(profile.heading.text.prefix(200)) }
    var title: String { "\"\(heading)\"" + (nameInOptions == heading ? "" : " (\(nameInOptions))") }

    /// Whether neither an option nor an earlier step has decided the column's meaning.
    var isUnassigned: Bool {
        switch declaredUse {
        case nil, .date: field == nil && rule == nil
        default: false
        }
    }

    var isIgnored: Bool { if case .ignore = declaredUse { rule == nil } else { false } }
    var hasSubscribers: Bool { consentCache.contains { !$0.isEmpty && $1 < .unsubscribed } }

    // MARK: Choosing

    mutating func chooseRule() {
        guard rule == nil else { return }
        if case .consent(let kind) = declaredUse {
            rule = ConsentRule(kind)
        } else if isUnassigned {
            rule = profile.consentRule
        }
    }

    mutating func adaptRule(to options: ImportOptions, isAlone: Bool) {
        rule?.adapt(to: profile.sample, meanings: options.consentByValue, isAlone: isAlone)
        if options.declaresConsent, declaredUse == nil, isNonConsentStatus {
            (rule, declaredUse) = (nil, .text)
            warnings.append("\(heading) is not read as consent, because --consent does not name it")
        }
        if options.declaresConsent { rule?.resolveUnknownValues(hasEverybodyAgreed: options.hasEverybodyAgreed) }
        for value in profile.sample + [""] { consentCache[value] = rule?.consent(value) }
    }

    /// Such as an order's: beside "completed", the value "cancelled" is no opt-out.
    private var isNonConsentStatus: Bool {
        guard let rule, rule.kind == .status else { return false }
        let words = profile.sample.map(ConsentRule.normalizedValue)
        let isAboutMail = [WordSet.subscribed, .unsubscribed, .neverSubscribed].contains { $0.hasAny(of: words) }
        return !isAboutMail && profile.sample.contains { $0 != heading && rule.consent($0) == nil }
    }

    /// Whether the cell excludes its contact by a word that could also be about a booking, or about partners' offers.
    func isAmbiguousOptOut(_ cell: String) -> Bool {
        guard declaredUse == nil, let rule, rule.declared == nil, let consent = consent(cell), consent > .subscribed
        else {
            return false
        }
        let word = ConsentRule.normalizedValue(cell)
        return rule.kind == .optIn || WordSet.inactiveStatuses.has(word) || WordSet.pendingStatuses.has(word)
    }

    /// Decides how dates and numbers are read, or returns the question that would.
    mutating func chooseFormat(_ fallback: WrittenDate.Order?) -> ImportQuestion? {
        switch declaredUse {
        case .ignore, .text, .number: return nil
        case .date(let own): dateOrder = own
        case .consent, nil: break
        }
        isDate =
            field == .at || field == .until
            || (attribute != nil || rule != nil || isOptInTime) && (profile.hasDates || dateOrder != nil)
        guard isDate else {
            guard attribute != nil, rule == nil, let value = profile.numbers.unclearValue(among: profile.filledCount)
            else {
                return nil
            }
            return question(
                "\(value) may have a decimal point, or be a whole number",
                ["text"] + DecimalSeparator.allCases.map(\.rawValue))
        }
        do {
            dateOrder = try profile.dates.order(given: dateOrder ?? fallback)
            return nil
        } catch {
            (isDate, dateOrder) = (false, nil)
            // Any date shows consent or an opt-out, whichever day it is.
            guard rule == nil else {
                warnings.append("\(heading): \(error.text); its dates stay text")
                return nil
            }
            guard attribute != nil || field != nil else { return nil }
            // Without its `until`, a suppression would last for ever.
            guard field != .until else {
                return ImportQuestion("\(title): \(error.text)", .text(.init("date-order", "ORDER")))
            }
            return question(error.text, ["text"] + error.orders.map(\.rawValue))
        }
    }

    private func question(_ text: String, _ uses: [String]) -> ImportQuestion {
        ImportQuestion(
            "\(title): \(text); read it as \(uses.joined(separator: " or "))",
            .choice(uses.map { .column(nameInOptions, $0) }))
    }

    var hasUnclearCell: Bool { firstUnclearCell != nil }

    var consentQuestion: ImportQuestion {
        let doubt = firstUnclearCell.map {
            "has an unclear value in line \($0) (\($1.isEmpty ? "empty" : truncatedLine($1, 100)))"
        }
        return ImportQuestion(
            "\(title) \(doubt ?? "may say who wants mail"): \(profile.summary)",
            .consent(column: nameInOptions, values: profile.typicalValues))
    }

    // MARK: Reading

    func consent(_ cell: String) -> Consent? { rule.flatMap { consentCache[cell] ?? $0.consent(cell) } }

    /// The address in a cell such as `Ann <ann@example.net>`, `mailto:ann@example.net` or `'ann@example.net'`.
    func address(_ cell: String) -> String {
        var text = cell.trimmingScalars { !$0.isASCII && $0.properties.isDefaultIgnorableCodePoint }
        if let (name, rest) = text.split(atLast: "<"), let inner = rest.removing(suffix: ">"),
            !name.contains(bytes: "@") || name.contains(bytes: inner)
        {
            text = inner
        }
        // Spreadsheets put an apostrophe before a cell to mark it as text. An address may legally begin with one, but rarely
        // does.
        return (text.removing(prefix: "mailto:") ?? text).trimmingScalars { $0 == "'" }
    }

    /// The cell in ISO 8601, if it is a date.
    func date(_ cell: String) -> String? {
        guard isDate || rule?.kind == .optOut, let date = WrittenDate(cell, allowingNumbers: true) else { return nil }
        if let dateOrder { return date.isoDatesByOrder[dateOrder] }
        return Set(date.isoDatesByOrder.values).count == 1 ? date.isoDatesByOrder.values.first : nil
    }

    func number(_ cell: String) -> String? {
        if case .number(let sign) = declaredUse { sign.number(cell) } else { nil }
    }

    mutating func countConsent(_ cell: String, line: Int) {
        if let consent = consent(cell) {
            consentCounts[consent.name, default: 0] += 1
        } else {
            firstUnclearCell = firstUnclearCell ?? (line, cell)
        }
    }

    // MARK: Reporting

    var mapping: ImportFile.Mapping {
        let use = field?.rawValue ?? rule?.kind.rawValue ?? (attribute != nil ? "attribute" : "ignored")
        let format = isDate ? ", date" + (dateOrder.map { " (\($0))" } ?? "") : ""
        return .init(
            heading: heading, use: use + format, values: profile.filledCount, consent: rule == nil ? nil : consentCounts
        )
    }

    var dateWarning: String? {
        // The node rejects a row whose `until` is unreadable.
        guard isDate, rule == nil, attribute != nil || field == .at,
            let (line, text) = profile.dates.firstUnreadableCell
        else {
            return nil
        }
        return "line \(line): \(heading): \"\(text.prefix(100))\" is not a date; such values "
            + (attribute != nil ? "stay text" : "are replaced by the time of the import")
    }
}
