/// A template, or the content of a block.
struct Program: Sendable {
    var nodes: [Node] = []
    /// The names in `as |item index|`.
    var blockParameters: [String] = []
    /// The partials that `{{#*inline "name"}}` defines here. They can be used before their definition.
    var partials: [String: Program] = [:]

    /// The size of the text between the tags, without that of partials.
    var textByteCount: Int {
        nodes.reduce(0) { count, node in
            switch node {
            case .text(let bytes): count + bytes.count
            case .block(_, let body, let inverse): count + body.textByteCount + inverse.textByteCount
            case .value, .partial: count
            }
        }
    }
}

enum Node: Sendable {
    case text([UInt8])
    /// `fallback` is Resend's `{{{NAME|fallback}}}`.
    case value(Expression, isRaw: Bool, fallback: String? = nil)
    indirect case block(Expression, Program, inverse: Program)
    indirect case partial(Partial)
}

indirect enum Expression: Sendable {
    case literal(TemplateValue)
    case path(Path)
    case call(Helper, [Expression], options: [(name: String, value: Expression)])
}

struct Path: Sendable {
    /// The path as the template spells it.
    var text = ""
    var segments: [String] = []
    /// The number of `../`.
    var parentLevels = 0
    /// Whether the path starts with `@`.
    var isDataVariable = false
    /// Whether the path starts with `this` or a dot, so that it cannot name a helper or a block parameter.
    var startsWithThisOrDot = false

    init() {}

    init(name: String) { (text, segments) = (name, [name]) }

    /// The name, if the path is a single plain word.
    var simpleName: String? { segments.count == 1 && !startsWithThisOrDot && !isDataVariable ? segments[0] : nil }
}

/// `{{> name context key=value}}`, or the block `{{#> name}}…{{/name}}`.
struct Partial: Sendable {
    var name: Expression
    var context: Expression?
    var options: [(name: String, value: Expression)]
    /// The indentation of a partial that is alone on its line. It is added to each line of the partial's output.
    var indent: [UInt8] = []
    var block: Program?
}

package struct TemplateError: Error, Hashable, Sendable, CustomStringConvertible {
    package var text: String
    package var part: TemplatePart?
    /// The position of a syntax error, counted from 1; nil for other errors.
    package var line, column: Int?
    package var exceedsLimit = false

    init(_ text: String) { self.text = text }

    init(_ text: String, at offset: Int, in source: [UInt8]) {
        let before = source.prefix(offset)
        let start = before.lastIndex(of: 0x0a).map { $0 + 1 } ?? 0
        self.text = text
        line = before.count { $0 == 0x0a } + 1
        column = before[start...].count { $0 & 0xc0 != 0x80 } + 1
    }

    package var description: String {
        let place = [part?.rawValue, line.map { "line \($0)" }, column.map { "column \($0)" }].compactMap(\.self)
        return place.isEmpty ? text : "\(place.joined(separator: ", ")): \(text)"
    }
}
