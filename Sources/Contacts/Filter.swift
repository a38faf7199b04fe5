internal import Primitives

/// A condition on contacts, such as `country = "DE" and clicked within 90d` (`lists.md`, 'Segments').
package struct Filter: Sendable {
    enum Field: Hashable, Sendable {
        case email, added, opened, clicked
        /// An index into `attributes`.
        case attribute(Int)

        var isTime: Bool { self == .added || self == .opened || self == .clicked }
    }

    enum Order: Sendable {
        case less, atMost, equal, atLeast, greater

        func holds<Value: Comparable>(_ a: Value, _ b: Value) -> Bool {
            switch self {
            case .less: a < b
            case .atMost: a <= b
            case .equal: a == b
            case .atLeast: a >= b
            case .greater: a > b
            }
        }
    }

    /// Texts are in lower case.
    enum Test: Equatable, Sendable {
        case exists
        case text(Order, [UInt8])
        case number(Order, Double)
        case time(Order, WallTime)
        case within(Duration)
        case contains([UInt8]), startsWith([UInt8]), endsWith([UInt8])
    }

    indirect enum Expression: Equatable, Sendable {
        case test(Field, Test)
        case not(Expression)
        case all([Expression]), any([Expression])
    }

    let expression: Expression
    /// The names that it mentions.
    let attributes: [String]
    package let usesOpens: Bool
    package let usesClicks: Bool

    package init(_ text: String) throws(ContactError) {
        var parser = try FilterParser(text)
        expression = try parser.parse()
        attributes = parser.attributes
        (usesOpens, usesClicks) = (parser.fields.contains(.opened), parser.fields.contains(.clicked))
    }
}

extension Filter: Equatable {
    /// Ignores spacing, quotes and case.
    package static func == (a: Filter, b: Filter) -> Bool {
        a.expression == b.expression && a.attributes.elementsEqual(b.attributes) { $0.utf8.equalsIgnoringCase($1.utf8) }
    }
}
