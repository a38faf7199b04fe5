package import Primitives
internal import SMTP

/// A recursive-descent parser. `not` binds more tightly than `and`, and `and` more tightly than `or`.
struct FilterParser {
    private static let maximumBytes = 4096
    private static let maximumDepth = 32
    private static let builtInFields: [String: Filter.Field] = [
        "email": .email, "added": .added, "opened": .opened, "clicked": .clicked,
    ]
    private static let comparisonOperators: [String: Filter.ComparisonOperator] = [
        "=": .equal, "==": .equal, "<": .less, "<=": .atMost, ">": .greater, ">=": .atLeast,
    ]

    private(set) var attributeNames: [String] = []
    private(set) var referencedFields: Set<Filter.Field> = []
    private let tokens: [FilterToken]
    private var position = 0

    init(_ text: String) throws(ContactError) {
        guard text.utf8.count <= FilterParser.maximumBytes else {
            throw ContactError("a filter can have at most \(FilterParser.maximumBytes) bytes")
        }
        tokens = try FilterToken.scan(text)
    }

    mutating func parse() throws(ContactError) -> Filter.Expression {
        let expression = try parseDisjunction(depth: 0)
        guard next.kind == .end else { throw next.error(expected: "\"and\", \"or\" or the end") }
        return expression
    }

    private var next: FilterToken { tokens[position] }

    private mutating func take(_ keyword: String) -> Bool {
        guard next.isKeyword(keyword) else { return false }
        position += 1
        return true
    }

    private mutating func expect(_ keyword: String) throws(ContactError) {
        guard take(keyword) else { throw next.error(expected: "\"\(keyword)\"") }
    }

    private mutating func parseDisjunction(depth: Int) throws(ContactError) -> Filter.Expression {
        var alternatives: [Filter.Expression] = []
        repeat {
            var terms: [Filter.Expression] = []
            repeat { terms.append(try parseTerm(depth: depth)) } while take("and")
            alternatives.append(terms.count == 1 ? terms[0] : .all(terms))
        } while take("or")
        return alternatives.count == 1 ? alternatives[0] : .any(alternatives)
    }

    private mutating func parseTerm(depth: Int) throws(ContactError) -> Filter.Expression {
        guard depth < FilterParser.maximumDepth else {
            throw ContactError("column \(next.column): a filter can have at most \(FilterParser.maximumDepth) levels")
        }
        if take("not") { return .not(try parseTerm(depth: depth + 1)) }
        guard take("(") else { return try parseCondition(on: parseField()) }
        let expression = try parseDisjunction(depth: depth + 1)
        try expect(")")
        return expression
    }

    private mutating func parseField() throws(ContactError) -> Filter.Field {
        let token = next
        let isName = !token.text.isEmpty && token.text.unicodeScalars.allSatisfy(\.isNameCharacter)
        guard isName, token.kind == .word || token.kind == .quotedName, !token.isKeyword("and"), !token.isKeyword("or")
        else {
            throw token.error(expected: "the name of an attribute")
        }
        position += 1
        if token.kind == .word, let field = FilterParser.builtInFields[token.text.lowercased()] {
            referencedFields.insert(field)
            return field
        }
        if let index = attributeNames.firstIndex(where: { $0.utf8.equalsIgnoringCase(token.text.utf8) }) {
            return .attribute(index)
        }
        attributeNames.append(token.text)
        return .attribute(attributeNames.count - 1)
    }

    private mutating func parseCondition(on field: Filter.Field) throws(ContactError) -> Filter.Expression {
        if take("exists") { return .test(field, .exists) }
        if take("within") { return .test(field, .within(try parseDuration())) }
        if field.isTime { return .test(field, try parseTimeTest()) }
        if take("!=") || take("<>") { return .not(.test(field, try parseComparison(.equal))) }
        if next.kind == .symbol, let order = FilterParser.comparisonOperators[next.text] {
            position += 1
            return .test(field, try parseComparison(order))
        }
        let isNegated = take("not")
        let expression = try parseKeywordCondition(on: field)
        return isNegated ? .not(expression) : expression
    }

    private mutating func parseKeywordCondition(on field: Filter.Field) throws(ContactError) -> Filter.Expression {
        if take("contains") { return .test(field, .contains(Filter.SearchText(try parseQuotedText()))) }
        for (keyword, test) in [("starts", Filter.FieldTest.startsWith), ("ends", Filter.FieldTest.endsWith)]
        where take(keyword) {
            try expect("with")
            return .test(field, test(try parseQuotedText()))
        }
        guard take("in") else {
            throw next.error(expected: "=, !=, <, <=, >, >=, in, contains, starts with, ends with, exists or within")
        }
        try expect("(")
        var alternatives: [Filter.Expression] = []
        repeat { alternatives.append(.test(field, try parseComparison(.equal))) } while take(",")
        try expect(")")
        return .any(alternatives)
    }

    /// Parses the test of a time field. A field without an operator tests only that the time exists.
    private mutating func parseTimeTest() throws(ContactError) -> Filter.FieldTest {
        guard next.kind == .symbol, !next.isKeyword(")") else { return .exists }
        guard let order = FilterParser.comparisonOperators[next.text], order != .equal else {
            throw next.error(expected: "within, <, <=, > or >=")
        }
        position += 1
        guard let time = WallTime(date: Array(next.text.utf8)) else {
            throw next.error(expected: "a date such as \"2026-12-01\"")
        }
        // A date without a time stands for the whole day.
        let isEndOfDay = next.text.utf8.count == 10 && (order == .atMost || order == .greater)
        position += 1
        return .time(order, isEndOfDay ? time + (.days(1) - .milliseconds(1)) : time)
    }

    private mutating func parseComparison(_ order: Filter.ComparisonOperator) throws(ContactError) -> Filter.FieldTest {
        // A quoted number is rejected, because as text "9" would be greater than "10".
        if next.kind == .text, order != .equal, Double(decimal: next.text.utf8) != nil {
            throw next.error(expected: "the number without quotes")
        }
        if next.kind == .text, let time = WallTime(date: Array(next.text.utf8)) {
            let date = try parseQuotedText()
            return date.count == 10 ? .day(order, date) : .time(order, time)
        }
        let numbers = next.text.utf8.split(whereSeparator: "./-".utf8.contains)
        if order != .equal, numbers.count == 3, numbers.contains(where: { $0.count == 4 }),
            numbers.allSatisfy({ Double(decimal: $0) != nil })
        {
            throw next.error(expected: "a date such as \"2026-12-01\"")
        }
        guard next.kind == .word else { return .text(order, try parseQuotedText()) }
        let word = next.text.lowercased()
        guard Double(decimal: word.utf8) != nil || word == "true" || word == "false" else {
            throw next.error(expected: "a number, true, false or text in quotes")
        }
        position += 1
        return Double(decimal: word.utf8).map { .number(order, $0) } ?? .text(order, Array(word.utf8))
    }

    private mutating func parseQuotedText() throws(ContactError) -> [UInt8] {
        guard next.kind == .text else { throw next.error(expected: "text in quotes") }
        defer { position += 1 }
        return Array(next.text.lowercased().utf8)
    }

    private mutating func parseDuration() throws(ContactError) -> Duration {
        // Minutes are rejected: `6m` means six minutes elsewhere in Baton, but here a user would mean six months.
        guard next.kind == .word, !next.text.lowercased().hasSuffix("m"), let duration = Duration(text: next.text)
        else {
            throw next.error(expected: "hours, days or weeks, such as 12h, 90d or 26w")
        }
        position += 1
        return duration
    }
}

extension Double {
    /// Parses a plain decimal number. Unlike `Double(String)`, it rejects hexadecimal, exponents and `nan`.
    init?(decimal text: some Collection<UInt8>) {
        // Most numbers are small integers, which need no general parser.
        if (1...15).contains(text.count), text.allSatisfy({ (0x30...0x39).contains($0) }) {
            self.init(text.reduce(0) { $0 * 10 + Int($1 - 0x30) })
            return
        }
        guard text.allSatisfy({ (0x2b...0x39).contains($0) }) else { return nil }
        self.init(String(decoding: text, as: UTF8.self))
    }
}

extension WallTime {
    /// Parses RFC 3339, and the variants that databases write: with a space, without seconds, or with a zone such as
    /// `+01`, `+0100` or `UTC`. A value without a zone, or without a time, is in UTC.
    package init?(date text: [UInt8]) {
        guard text.count >= 10 else { return nil }
        let clock = text.dropFirst(11).prefix { (0x30...0x3a).contains($0) || $0 == 0x2e }
        guard text.count == 10 || " t".utf8.contains(lowercased(text[10])) && !clock.isEmpty else { return nil }
        var zone = text[clock.endIndex...].filter { $0 != 0x20 && $0 != 0x3a }.map(lowercased)
        if zone.isEmpty || zone == [0x7a] || zone.elementsEqual("utc".utf8) { zone = Array("+00".utf8) }
        if zone.count == 3 { zone += "00".utf8 }
        guard zone.count == 5 else { return nil }
        zone.insert(0x3a, at: 3)
        var full = Array(text.prefix(10)) + [0x54] + clock
        if clock.isEmpty || clock.count == 5 { full += "00:00:00".utf8.dropFirst(clock.count) }
        self.init(rfc3339: full + zone)
    }
}
