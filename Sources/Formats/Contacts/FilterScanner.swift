struct FilterToken {
    enum Kind { case word, quotedName, text, symbol, end }

    var kind: Kind
    var text: String
    /// The position in the filter, in characters from 1.
    var column: Int

    /// Whether the token is this keyword or symbol, ignoring case.
    func isKeyword(_ keyword: String) -> Bool { (kind == .word || kind == .symbol) && text.lowercased() == keyword }

    func error(expected: String) -> ContactError {
        ContactError("column \(column): expected \(expected), got \(kind == .end ? "the end" : text)")
    }

    /// Splits a filter into tokens. The last token is always `.end`.
    static func scan(_ source: String) throws(ContactError) -> [FilterToken] {
        let scalars = Array(source.unicodeScalars)
        var (tokens, index) = ([FilterToken](), 0)
        while index < scalars.count {
            let (first, column) = (scalars[index], index + 1)
            func take(while isPart: (Unicode.Scalar) -> Bool) -> String {
                let run = scalars[index...].prefix(while: isPart)
                index = run.endIndex
                return String(String.UnicodeScalarView(run))
            }
            switch first {
            case _ where first.properties.isWhitespace: index += 1
            case "\"", "'", "`":
                let text = try scanQuotedText(scalars, &index)
                tokens.append(FilterToken(kind: first == "`" ? .quotedName : .text, text: text, column: column))
            case "(", ")", ",":
                index += 1
                tokens.append(FilterToken(kind: .symbol, text: String(first), column: column))
            case "=", "!", "<", ">":
                let symbol = take { "=!<>".unicodeScalars.contains($0) }
                tokens.append(FilterToken(kind: .symbol, text: symbol, column: column))
            case _ where first.isNameCharacter || first == "-":
                let word = take { $0.isNameCharacter || $0 == "-" || $0 == "." }
                tokens.append(FilterToken(kind: .word, text: word, column: column))
            default:
                let remedy =
                    switch first {
                    case "&", "|": "combine conditions with \"and\" or \"or\""
                    case "[", "]": "write a list as in (\"AT\", \"DE\")"
                    default: "put text in straight quotes, as in \"DE\""
                    }
                throw ContactError("column \(column): unexpected \(first); \(remedy)")
            }
        }
        return tokens + [FilterToken(kind: .end, text: "", column: scalars.count + 1)]
    }

    /// Reads quoted text, in which a backslash makes the next character literal.
    private static func scanQuotedText(_ scalars: [Unicode.Scalar], _ index: inout Int) throws(ContactError) -> String {
        let start = index
        var text = String.UnicodeScalarView()
        index += 1
        while index < scalars.count, scalars[index] != scalars[start] {
            if scalars[index] == "\\", index + 1 < scalars.count { index += 1 }
            text.append(scalars[index])
            index += 1
        }
        guard index < scalars.count else { throw ContactError("column \(start + 1): the quote is not closed") }
        index += 1
        return String(text)
    }
}
