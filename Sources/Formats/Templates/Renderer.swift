internal import Primitives

/// Renders the parts of one message, within limits on its work and its size.
struct Renderer {
    private static let maximumDepth = 64
    private static let maximumMissingVariables = 20
    /// Copying or comparing this many bytes counts as a step.
    private static let bytesPerStep = 64

    private let dialect: Dialect
    private let trackingPlaceholders: [String: String]
    private let limits: RenderingCost
    private(set) var cost = RenderingCost(steps: 0, bytes: 0)
    /// The variables that the template printed but the data lacks.
    private(set) var missingVariables: [String] = []
    private var output: [UInt8] = []
    private var escapesHTML = false
    private var depth = 0

    init(_ dialect: Dialect, limits: RenderingCost) {
        (self.dialect, trackingPlaceholders, self.limits) = (dialect, dialect.trackingPlaceholders, limits)
    }

    /// - Parameter content: What `{{{@content}}}` stands for in a layout.
    mutating func render(_ program: Program, as part: TemplatePart, _ data: TemplateValue, content: String?)
        throws(TemplateError) -> String
    {
        (output, escapesHTML) = ([], dialect.escapesHTML(in: part))
        try run(program, in: Scope(frames: [.template(root: data, content: content)]), entering: data)
        return String(decoding: output, as: UTF8.self)
    }

    private mutating func run(
        _ program: Program, in outer: Scope, entering context: TemplateValue, arguments: [TemplateValue] = []
    ) throws(TemplateError) {
        depth += 1
        defer { depth -= 1 }
        guard depth <= Renderer.maximumDepth else {
            throw TemplateError("blocks and partials are nested more than \(Renderer.maximumDepth) deep")
        }
        var scope = outer
        try spendSteps(on: context)
        if outer.contexts.last?.isIdentical(to: context) != true { scope.contexts.append(context) }
        for (name, value) in zip(program.blockParameters, arguments) { scope.blockParameters[name] = value }
        try define(program.partials, in: &scope, seeing: outer)
        for node in program.nodes {
            switch node {
            case .text(let bytes): try write(bytes)
            case .value(let expression, let isRaw, let fallback):
                try print(expression, isRaw: isRaw, fallback, in: scope)
            case .block(let head, let body, let inverse): try runBlock(head, body, inverse, in: scope)
            case .partial(let partial): try include(partial, in: scope)
            }
        }
    }

    // MARK: Values

    private mutating func evaluate(_ expression: Expression, in scope: Scope) throws(TemplateError) -> TemplateValue? {
        try spendSteps(1)
        switch expression {
        case .literal(let value): return value
        case .path(let path) where path.text == Scope.partialBlockName: return .boolean(scope.partialBlock != nil)
        case .path(let path):
            try spendSteps(path.text.utf8.count / Renderer.bytesPerStep)
            let trail = scope.intermediateValues(of: path, stopsAtRoot: dialect == .postmark)
            for case let value? in trail.dropLast() { try spendSteps(on: value) }
            return trail[trail.count - 1]
        case .call(let helper, let arguments, let options):
            var values: [TemplateValue] = []
            for argument in arguments { values.append(try evaluate(argument, in: scope) ?? .null) }
            // Except for `and`, `or` and block helpers, a helper may convert its arguments to text, so charge for their size.
            for (index, value) in values.enumerated() where ![.and, .or].contains(helper) && !helper.needsBlock {
                try spendSteps(on: value, withItems: helper != .length && (helper != .lookup || index > 0))
            }
            // Charge for the length of the date format, because each of its bytes is compared with every format token.
            if helper == .formatDate { try spendSteps(20 + values[1].text.utf8.count) }
            return try helper.apply(to: values, options: Dictionary(try evaluate(options, in: scope)) { $1 })
        }
    }

    private mutating func evaluate(_ options: [(name: String, value: Expression)], in scope: Scope)
        throws(TemplateError)
        -> [(String, TemplateValue)]
    {
        var values: [(String, TemplateValue)] = []
        for (name, value) in options { values.append((name, try evaluate(value, in: scope) ?? .null)) }
        return values
    }

    private mutating func print(_ expression: Expression, isRaw: Bool, _ fallback: String?, in scope: Scope)
        throws(TemplateError)
    {
        guard let value = try evaluate(expression, in: scope) else {
            guard case .path(let path) = expression else { return }
            if let text = fallback ?? trackingPlaceholders[path.text] { return try write(text.utf8) }
            if missingVariables.count < Renderer.maximumMissingVariables, !missingVariables.contains(path.text) {
                missingVariables.append(path.text)
            }
            return
        }
        try spendSteps(on: value, withItems: true)
        var text = dialect == .postmark ? value.postmarkText : value.text
        if text.isEmpty, let fallback { text = fallback }
        try write((escapesHTML && !isRaw ? text.handlebarsEscaped : text).utf8)
    }

    // MARK: Blocks

    private mutating func runBlock(_ head: Expression, _ body: Program, _ inverse: Program, in scope: Scope)
        throws(TemplateError)
    {
        let value = try evaluate(head, in: scope) ?? .null
        var scope = scope
        // Handlebars gives a helper an empty object in place of a null context, at the same depth.
        if case .call = head, case .null? = scope.contexts.last {
            scope.contexts[scope.contexts.count - 1] = .object(TemplateValue.Members([]))
        }
        var inner = scope
        let this = scope.this
        let isEntered: Bool
        switch (head, value) {
        case (.call(.each, let arguments, _), _):
            if dialect == .postmark { inner.contexts = postmarkContexts(arguments[0], in: scope) }
            if try iterate(value, body, in: inner) { return }
            isEntered = false
        case (.call(.with, _, _), .number): isEntered = true
        case (.call(.with, _, _), _): isEntered = value.isTruthy
        case (.call, _): return try run(value.isTruthy ? body : inverse, in: scope, entering: this)
        case (_, _) where dialect == .postmark:
            inner.contexts = postmarkContexts(head, in: scope)
            isEntered = if case .object(let object) = value { !object.names.isEmpty } else { value.isTruthy }
        case (_, .boolean(true)): return try run(body, in: scope, entering: this)
        case (_, .list):
            if try iterate(value, body, in: scope) { return }
            isEntered = false
        case (_, .null), (_, .boolean): isEntered = false
        default: isEntered = true
        }
        guard isEntered else { return try run(inverse, in: scope, entering: this) }
        try run(body, in: inner, entering: value, arguments: [value])
    }

    /// The context stack inside a Postmark block. At Postmark, each `../` goes up one level of the data, not one block.
    private func postmarkContexts(_ expression: Expression, in scope: Scope) -> [TemplateValue] {
        guard case .path(let path) = expression else { return scope.contexts }
        let kept = scope.contexts.prefix(max(1, scope.contexts.count - path.parentLevels))
        return kept + scope.intermediateValues(of: path, stopsAtRoot: true).dropFirst().map { $0 ?? .null }
    }

    /// Returns false if there is nothing to iterate over.
    private mutating func iterate(_ collection: TemplateValue, _ body: Program, in outer: Scope) throws(TemplateError)
        -> Bool
    {
        let entries: [(key: TemplateValue?, value: TemplateValue)] =
            if case .list(let items) = collection {
                items.map { (nil, $0) }
            } else {
                try members(of: collection).map { (.text($0.name), $0.value) }
            }
        var scope = outer
        for (index, (key, value)) in entries.enumerated() {
            scope.frames.append(.iteration(index: index, key: key, isLast: index == entries.count - 1))
            // Allocate the arguments only for a loop that names them, as in `as |item index|`.
            let arguments = body.blockParameters.isEmpty ? [] : [value, key ?? TemplateValue(index)]
            try run(body, in: scope, entering: value, arguments: arguments)
            scope.frames.removeLast()
        }
        return !entries.isEmpty
    }

    // MARK: Partials

    private mutating func define(_ partials: [String: Program], in scope: inout Scope, seeing outer: Scope)
        throws(TemplateError)
    {
        guard !partials.isEmpty else { return }
        for name in Array(partials.keys) + scope.partials.keys {
            try spendSteps(1 + name.utf8.count / Renderer.bytesPerStep)
        }
        for (name, program) in partials { scope.partials[name] = Scope.PartialClosure(program, outer) }
    }

    private mutating func include(_ partial: Partial, in scope: Scope) throws(TemplateError) {
        let nameValue = try evaluate(partial.name, in: scope) ?? .null
        try spendSteps(on: nameValue, withItems: true)
        let (name, block) = (nameValue.text, partial.block.map { Scope.PartialClosure($0, scope) })
        let isBlock = name == Scope.partialBlockName
        guard let closure = (isBlock ? scope.partialBlock : scope.partials[name]) ?? block else {
            throw TemplateError("there is no partial named \"\(name.prefix(100))\"; define it with {{#*inline}}")
        }
        var context = scope.this
        if let expression = partial.context { context = try evaluate(expression, in: scope) ?? .null }
        if !partial.options.isEmpty {
            // handlebars.js copies the context's properties, and those of a string are its characters.
            if case .text(let text) = context {
                try spendSteps(text.utf8.count)
                context = .object(.init(text.unicodeScalars.enumerated().map { (String($0), .text(String($1))) }))
            }
            let members =
                try self.members(of: context) + evaluate(partial.options, in: scope).map { (name: $0, value: $1) }
            try spendSteps(members.count)
            context = .object(TemplateValue.Members(members))
        }
        var inner = closure.scope
        (inner.frames, inner.partials) = (scope.frames, scope.partials)
        if closure !== block, !isBlock || block != nil { inner.partialBlock = block ?? scope.partialBlock }
        try define(partial.block?.partials ?? [:], in: &inner, seeing: scope)
        let start = output.count
        try run(closure.program, in: inner, entering: context)
        try indent(from: start, by: partial.indent)
    }

    private mutating func indent(from start: Int, by indent: [UInt8]) throws(TemplateError) {
        guard !indent.isEmpty else { return }
        var rest = Array(output[start...])[...]
        output.removeLast(rest.count)
        cost.bytes -= rest.count
        while !rest.isEmpty {
            let line = rest[...(rest.firstIndex(of: 0x0a) ?? rest.endIndex - 1)]
            try write(indent + line)
            rest = rest.dropFirst(line.count)
        }
    }

    // MARK: Limits

    private mutating func write(_ bytes: some Collection<UInt8>) throws(TemplateError) {
        cost.bytes += bytes.count
        guard cost.bytes <= limits.bytes else {
            throw .limitExceeded("the output is larger than \(limits.bytes) bytes")
        }
        try spendSteps(1 + bytes.count / Renderer.bytesPerStep)
        output += bytes
    }

    private mutating func members(of value: TemplateValue) throws(TemplateError) -> [(
        name: String, value: TemplateValue
    )] {
        if case .object(let object) = value { try spendSteps(object.nameBytes / Renderer.bytesPerStep) }
        return value.members
    }

    /// Counts the cost of converting the value to text against the rendering limit.
    private mutating func spendSteps(on value: TemplateValue, withItems: Bool = false) throws(TemplateError) {
        switch value {
        case .text(let text), .number(_, let text): try spendSteps(1 + text.utf8.count / Renderer.bytesPerStep)
        case .list(let items) where withItems:
            try spendSteps(1)
            for item in items { try spendSteps(on: item, withItems: true) }
        default: try spendSteps(1)
        }
    }

    private mutating func spendSteps(_ steps: Int) throws(TemplateError) {
        cost.steps += steps
        guard cost.steps <= limits.steps else {
            throw .limitExceeded("rendering takes more than \(limits.steps) steps")
        }
    }
}

extension TemplateError {
    fileprivate static func limitExceeded(_ text: String) -> TemplateError {
        var error = TemplateError(text + "; use less data or fewer nested loops")
        error.exceedsLimit = true
        return error
    }
}

extension TemplateValue {
    /// The value as .NET prints it, which Postmark's templates follow.
    fileprivate var postmarkText: String {
        switch self {
        case .boolean(let flag): flag ? "True" : "False"
        case .list, .object: ""
        default: text
        }
    }
}

extension String {
    /// The text escaped for HTML element content and quoted attributes, as Handlebars does it.
    fileprivate var handlebarsEscaped: String {
        escapingScalars { scalar in
            switch scalar {
            case "&": "&amp;"
            case "<": "&lt;"
            case ">": "&gt;"
            case "\"": "&quot;"
            case "'": "&#x27;"
            case "`": "&#x60;"
            case "=": "&#x3D;"
            default: nil
            }
        }
    }
}
