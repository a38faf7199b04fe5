internal import Primitives

/// The helpers of Handlebars, SendGrid (from `equals` to `formatDate`) and Mailgun (`equal`). Every dialect has all of them.
enum Helper: String, CaseIterable, Sendable {
    case `if`, unless, each, with, lookup
    case equals, notEquals, greaterThan, lessThan, and, or, length, insert, formatDate
    case equal

    var needsBlock: Bool { [.if, .unless, .each, .with].contains(self) }

    private var arity: ClosedRange<Int> {
        switch self {
        case .if, .unless, .each, .with, .length: 1...1
        case .lookup, .equals, .notEquals, .greaterThan, .lessThan, .equal: 2...2
        case .and, .or: 2...99
        case .insert: 1...2
        case .formatDate: 2...3
        }
    }

    /// - Parameter words: The helper's name and its arguments.
    static func makeCallExpression(_ words: [Expression], _ options: [(name: String, value: Expression)], isBlock: Bool)
        throws(TemplateError) -> Expression
    {
        guard let helper = named(words[0]) else {
            let names = allCases.map(\.rawValue).joined(separator: ", ")
            throw TemplateError(
                "expected a helper before the arguments (\(names)), or a name with spaces as [first name]")
        }
        guard isBlock || !helper.needsBlock else { throw TemplateError("expected {{#\(helper.rawValue) …}}") }
        var arguments = Array(words.dropFirst())
        // SendGrid documents `{{#greaterThan 0 length items}}`, without parentheses.
        while arguments.count > helper.arity.upperBound,
            let index = arguments.dropLast().firstIndex(where: { named($0) == .length })
        {
            arguments[index...index + 1] = [.call(.length, [arguments[index + 1]], options: [])]
        }
        guard helper.arity.contains(arguments.count) else {
            let expected = Set([helper.arity.lowerBound, helper.arity.upperBound]).sorted().map(String.init)
            throw TemplateError(
                "\(helper.rawValue) takes \(expected.joined(separator: " to ")) arguments, got \(arguments.count)")
        }
        return .call(helper, arguments, options: options)
    }

    private static func named(_ word: Expression) -> Helper? {
        if case .path(let path) = word { path.simpleName.flatMap(Helper.init) } else { nil }
    }

    /// Evaluates the helper. For a block, a truthy result renders the block's body, and a falsy one its `{{else}}` part.
    func apply(to values: [TemplateValue], options: [String: TemplateValue]) throws(TemplateError) -> TemplateValue {
        let first = values[0]
        switch self {
        case .each, .with: return first
        case .if, .unless:
            let isZero = if case .number(0, _) = first { true } else { false }
            return .boolean((first.isTruthy || isZero && options["includeZero"]?.isTruthy == true) == (self == .if))
        case .lookup:
            if case .list = first { return first[values[1].text] ?? .null }
            return first.isTruthy ? first[values[1].text] ?? .null : first
        case .equal: return .boolean(first.text.utf8.elementsEqual(values[1].text.utf8))
        case .equals, .notEquals: return .boolean(Helper.areEqual(first, values[1]) == (self == .equals))
        case .greaterThan, .lessThan:
            guard let a = first.numeric, let b = values[1].numeric else { return .boolean(false) }
            return .boolean(self == .greaterThan ? a > b : a < b)
        case .and: return .boolean(values.allSatisfy(\.isTruthy))
        case .or: return .boolean(values.contains(where: \.isTruthy))
        case .length:
            if case .object(let object) = first { return TemplateValue(object.names.count) }
            return first["length"] ?? TemplateValue(0)
        case .insert:
            let fallback = (values.dropFirst().first ?? options["default"])?.text ?? ""
            return first.text.isEmpty ? .text(fallback.removing(prefix: "default=") ?? fallback) : first
        case .formatDate:
            if first.text.isEmpty { return .null }
            return .text(
                try DateFormat(first, utcOffsetMinutes: values.dropFirst(2).first?.text ?? "").text(values[1].text))
        }
    }

    /// A number equals a string with the same numeric value, but two strings are compared as text.
    private static func areEqual(_ a: TemplateValue, _ b: TemplateValue) -> Bool {
        switch (a, b) {
        case (.number(let number, _), .text), (.text, .number(let number, _)):
            a.numeric == number && b.numeric == number
        default: a.text.utf8.elementsEqual(b.text.utf8)
        }
    }
}
