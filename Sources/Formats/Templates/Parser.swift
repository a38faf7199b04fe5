/// Builds the tree of a template's blocks.
struct Parser {
    private let source: [UInt8]
    private var tokens: ArraySlice<Token>

    static func parse(_ text: String, in dialect: Dialect) throws(TemplateError) -> Program {
        let source = Array(text.utf8)
        var tokens = try Scanner.tokens(of: source, in: dialect)
        // Unlike Handlebars, Postmark does not remove a line that holds only a block tag.
        tokens.stripWhitespace(removesLines: dialect != .postmark)
        var parser = Parser(source: source, tokens: tokens[...])
        let (program, end) = try parser.parseProgram(depth: 0)
        if let end { throw parser.error("no block is open here", end) }
        return program
    }

    /// Parses up to the next `{{else}}` or closing tag, and returns that tag too; nil at the end of the template.
    private mutating func parseProgram(depth: Int) throws(TemplateError) -> (Program, end: Tag?) {
        var program = Program()
        while let token = tokens.popFirst() {
            guard case .tag(let tag) = token else {
                if case .content(let content) = token, !content.bytes.isEmpty {
                    program.nodes.append(.text(Array(content.bytes)))
                }
                continue
            }
            switch tag.kind {
            case .comment: break
            case .otherwise, .close: return (program, tag)
            case .value, .raw:
                program.nodes.append(
                    .value(try expression(tag, isBlock: false), isRaw: tag.kind == .raw, fallback: tag.fallback))
            case .open, .openInverse: program.nodes.append(try parseBlock(tag, openedBy: tag, depth: depth + 1))
            case .partial: program.nodes.append(.partial(try partial(tag, block: nil)))
            case .openPartial:
                program.nodes.append(.partial(try partial(tag, block: try parseBody(of: tag, depth: depth + 1))))
            case .openInline:
                guard tag.expressions.count == 2, tag.name == "inline", case .literal(let name) = tag.expressions[1]
                else {
                    throw error("expected {{#*inline \"NAME\"}}; other decorators are not supported", tag)
                }
                program.partials[name.text] = try parseBody(of: tag, depth: depth + 1)
            }
        }
        return (program, nil)
    }

    private mutating func parseNested(in tag: Tag, depth: Int) throws(TemplateError) -> (Program, end: Tag?) {
        guard depth <= Scanner.maximumDepth else {
            throw error("more than \(Scanner.maximumDepth) nested blocks, counting each {{else if}}", tag)
        }
        return try parseProgram(depth: depth)
    }

    /// - Parameter opening: The tag that the closing tag must match. In an `{{else if}}` chain it is the chain's first tag.
    private mutating func parseBlock(_ tag: Tag, openedBy opening: Tag, depth: Int) throws(TemplateError) -> Node {
        let head = try expression(tag, isBlock: true)
        var (program, end) = try parseNested(in: tag, depth: depth)
        program.blockParameters = tag.blockParameters
        var inverse = Program()
        if let otherwise = end, otherwise.kind == .otherwise {
            if otherwise.expressions.isEmpty {
                inverse = try parseBody(of: opening, depth: depth)
            } else {
                inverse.nodes = [try parseBlock(otherwise, openedBy: opening, depth: depth + 1)]
            }
        } else {
            try check(end, closes: opening)
        }
        return tag.kind == .openInverse
            ? .block(head, inverse, inverse: program) : .block(head, program, inverse: inverse)
    }

    private mutating func parseBody(of opening: Tag, depth: Int) throws(TemplateError) -> Program {
        let (program, end) = try parseNested(in: opening, depth: depth)
        try check(end, closes: opening)
        return program
    }

    private func check(_ end: Tag?, closes opening: Tag) throws(TemplateError) {
        guard let end else { throw error("the block has no {{/\(opening.name)}}", opening) }
        guard end.kind == .close, end.expressions.count == 1, end.name == opening.name else {
            throw error("expected {{/\(opening.name)}}", end)
        }
    }

    private func partial(_ tag: Tag, block: Program?) throws(TemplateError) -> Partial {
        guard tag.expressions.count <= 2 else { throw error("a partial takes at most one context", tag) }
        let name: Expression =
            if case .call = tag.expressions[0] { tag.expressions[0] } else { .literal(.text(tag.name)) }
        return Partial(
            name: name, context: tag.expressions.dropFirst().first, options: tag.options,
            indent: block == nil ? tag.indent : [],
            block: block)
    }

    private func expression(_ tag: Tag, isBlock: Bool) throws(TemplateError) -> Expression {
        let isHelper = isBlock && Helper(rawValue: tag.name)?.needsBlock == true
        if tag.expressions.count == 1, tag.options.isEmpty, !isHelper {
            // A literal alone in a tag, such as `{{"first name"}}` or `{{404}}`, is the name of a variable, not a value.
            guard case .literal = tag.expressions[0] else { return tag.expressions[0] }
            return .path(Path(name: tag.name))
        }
        do { return try Helper.makeCallExpression(tag.expressions, tag.options, isBlock: isBlock) } catch {
            throw self.error(error.text, tag)
        }
    }

    private func error(_ text: String, _ tag: Tag) -> TemplateError { TemplateError(text, at: tag.offset, in: source) }
}

extension Tag {
    fileprivate var name: String {
        switch expressions.first {
        case .path(let path): path.simpleName ?? path.text
        case .literal(.null): "null"
        case .literal(let value): value.text
        case .call, nil: ""
        }
    }
}
