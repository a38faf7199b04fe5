package import CommandSupport
internal import Primitives

/// The command-line options that control how an imported file is read.
package struct ImportOptions {
    enum Use {
        case ignore, text
        case consent(ConsentRule.Kind)
        case date(WrittenDate.Order)
    }

    package var addressColumn, encoding: String?
    private(set) var dateOrder: WrittenDate.Order?
    private(set) var uses: [(heading: String, use: Use)] = []
    private(set) var meanings: [String: Consent] = [:]

    package init() {}

    /// Parses the values of `--column`, `--value` and `--date-order`.
    package init(columns: [String], values: [String], dateOrder: String?) throws(CommandFailure) {
        func parts(_ text: String) -> (String, String) {
            text.lastIndex(of: "=").map { (String(text[..<$0]), String(text[$0...].dropFirst())) } ?? (text, "")
        }
        func failure(_ option: String, _ expected: String, _ text: String) -> CommandFailure {
            CommandFailure("--\(option): expected \(expected); got \(printable(text))", code: 2)
        }
        for text in columns {
            let (heading, word) = parts(text)
            let use: Use? =
                ConsentRule.Kind(rawValue: word).map(Use.consent) ?? WrittenDate.Order(rawValue: word).map(Use.date)
            guard let use = use ?? ["ignore": .ignore, "text": .text][word] else {
                let uses = "opt-in, opt-out, opt-out-reason, status, text, ignore, dmy, mdy or ymd"
                throw failure("column", "HEADING=USE, where USE is \(uses)", text)
            }
            uses.append((heading, use))
        }
        for text in values {
            let (value, word) = parts(text)
            guard let consent = Consent.allCases.first(where: { $0.name == word }) else {
                throw failure("value", "TEXT=subscribed, TEXT=never-subscribed or TEXT=unsubscribed", text)
            }
            meanings[ConsentRule.word(value)] = consent
        }
        self.dateOrder = dateOrder.flatMap(WrittenDate.Order.init)
        if let dateOrder, self.dateOrder == nil { throw failure("date-order", "dmy, mdy or ymd", dateOrder) }
    }

    /// The `--column` option that assigns `use` to the column, quoted for the shell.
    package static func hint(_ heading: String, _ use: String) -> String {
        "--column " + "\(heading.prefix(200))=\(use)".shellQuoted
    }
}
