internal import Primitives

/// The data that a template is rendered with: JSON, with JavaScript's truthiness and string conversion, as in Handlebars.
///
/// Unlike the general `JSON`, its objects have an identity, which `../` needs, and find a member in constant time, which the
/// renderer's work limit assumes.
package enum TemplateValue: Sendable {
    case null
    case boolean(Bool)
    /// A number keeps its digits, so that a long integer such as an order number is not rounded.
    case number(Double, digits: String)
    case text(String)
    case list([TemplateValue])
    case object(Members)

    /// A class, because `../` depends on whether a block's context is the same object as the outer one.
    package final class Members: Sendable {
        let names: [String]
        let values: [String: TemplateValue]
        /// The total size of the names. They have no size limit, so the renderer counts them against its work limit.
        let nameBytes: Int
        private let ignoresCase: Bool

        /// A repeated name keeps its first position and its last value.
        ///
        /// - Parameter ignoresCase: A member with a lower-case name is found under any spelling.
        package init(_ members: [(name: String, value: TemplateValue)], ignoresCase: Bool = false) {
            var (names, values) = ([String](), [String: TemplateValue]())
            for (name, value) in members where values.updateValue(value, forKey: name) == nil { names.append(name) }
            (self.names, self.values, self.ignoresCase) = (names, values, ignoresCase)
            nameBytes = names.reduce(0) { $0 + $1.utf8.count }
        }

        subscript(name: String) -> TemplateValue? { (ignoresCase ? values[name.lowercased()] : nil) ?? values[name] }
    }

    /// - Parameter literal: A JSON number.
    package init(number literal: String) {
        let value = Double(literal) ?? .nan
        var digits = literal
        if abs(value) < 1e15, let integer = Int64(exactly: value) {
            digits = String(integer)
        } else if literal.contains(bytes: "."), !literal.lowercased().contains(bytes: "e") {
            while digits.last == "0" { digits.removeLast() }
        }
        self = .number(value, digits: digits)
    }

    init(_ integer: Int) { self = .number(Double(integer), digits: String(integer)) }

    /// The members of an object in their order; empty for any other value.
    package var members: [(name: String, value: TemplateValue)] {
        guard case .object(let object) = self else { return [] }
        return object.names.map { ($0, object.values[$0] ?? .null) }
    }

    var isTruthy: Bool {
        switch self {
        case .null: false
        case .boolean(let flag): flag
        case .number(let value, _): value != 0
        case .text(let text): !text.isEmpty
        case .list(let items): !items.isEmpty
        case .object: true
        }
    }

    var text: String {
        switch self {
        case .null: ""
        case .boolean(let flag): String(flag)
        case .number(_, let digits): digits
        case .text(let text): text
        case .list(let items): items.map(\.text).joined(separator: ",")
        case .object: "[object Object]"
        }
    }

    /// The value of a number, or of a string that holds a finite number.
    var numeric: Double? {
        switch self {
        case .number(let value, _): value
        case .text(let text): Double(text).flatMap { $0.isFinite ? $0 : nil }
        default: nil
        }
    }

    /// A member of an object, an item of a list, or `length`; nil if there is none.
    subscript(_ name: String) -> TemplateValue? {
        switch self {
        case .object(let object): object[name]
        case .list(let items) where name == "length": TemplateValue(items.count)
        case .list(let items): Int(name).flatMap { items.indices.contains($0) && String($0) == name ? items[$0] : nil }
        case .text(let text) where name == "length": TemplateValue(text.utf16.count)
        default: nil
        }
    }

    func isIdentical(to other: TemplateValue) -> Bool {
        switch (self, other) {
        case (.object(let a), .object(let b)): a === b
        case (.list(let a), .list(let b)):
            // Lists are identical if they share their storage. The pointers are only compared, never read.
            a.withUnsafeBufferPointer { first in b.withUnsafeBufferPointer { first.baseAddress == $0.baseAddress } }
        case (.text(let a), .text(let b)): a.utf8.count == b.utf8.count && a.utf8.elementsEqual(b.utf8)
        case (.number(let a, _), .number(let b, _)): a == b
        case (.boolean(let a), .boolean(let b)): a == b
        case (.null, .null): true
        default: false
        }
    }
}
