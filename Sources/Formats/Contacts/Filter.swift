internal import Primitives

/// A condition on contacts, such as `country = "DE" and clicked within 90d` (`lists.md`, 'Segments').
package struct Filter: Sendable {
    enum Field: Hashable, Sendable {
        case email, added, opened, clicked
        case attribute(Int)

        var isTime: Bool { self == .added || self == .opened || self == .clicked }
    }

    enum ComparisonOperator: Sendable {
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

    /// The operand of `contains`, prepared for a search in linear time.
    struct SearchText: Equatable, Sendable {
        private let text: String
        private let pattern: BytePattern

        init(_ bytes: [UInt8]) {
            text = String(decoding: bytes, as: UTF8.self)
            pattern = BytePattern(text)
        }

        func occurs(in value: [UInt8]) -> Bool { text.isEmpty || pattern.firstRange(in: value) != nil }

        static func == (a: SearchText, b: SearchText) -> Bool { a.text.utf8.elementsEqual(b.text.utf8) }
    }

    /// A test of one field. Text operands are in lower case.
    enum FieldTest: Equatable, Sendable {
        case exists
        case text(ComparisonOperator, [UInt8])
        /// Compares only the date (`YYYY-MM-DD`) at the start of the value.
        case day(ComparisonOperator, [UInt8])
        case number(ComparisonOperator, Double)
        case time(ComparisonOperator, WallTime)
        case within(Duration)
        case contains(SearchText), startsWith([UInt8]), endsWith([UInt8])
    }

    indirect enum Expression: Equatable, Sendable {
        case test(Field, FieldTest)
        case not(Expression)
        case all([Expression]), any([Expression])
    }

    let expression: Expression
    let attributeNames: [String]
    package let usesOpens: Bool
    package let usesClicks: Bool

    package init(_ text: String) throws(ContactError) {
        var parser = try FilterParser(text)
        expression = try parser.parse()
        attributeNames = parser.attributeNames
        (usesOpens, usesClicks) = (
            parser.referencedFields.contains(.opened), parser.referencedFields.contains(.clicked)
        )
    }
}

extension Filter: Equatable {
    /// Filters are equal if they differ only in spacing, quotes and case.
    package static func == (a: Filter, b: Filter) -> Bool {
        a.expression == b.expression
            && a.attributeNames.elementsEqual(b.attributeNames) { $0.utf8.equalsIgnoringCase($1.utf8) }
    }
}
