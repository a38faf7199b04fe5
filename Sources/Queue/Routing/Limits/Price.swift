package import Primitives

/// An upstream's price: `0.10/1000` is per 1,000 recipients, and `0.10/1000 messages` per 1,000 transactions.
///
/// Recipients are the default unit, because providers bill each recipient as a message. The currency is unspecified,
/// but all prices and budgets in a configuration must use the same one.
package struct Price: Hashable, Sendable {
    /// The price of one recipient or message; 0 or more.
    package var each: Double
    package var counted: Rate.CountedUnit

    package init(each: Double, counted: Rate.CountedUnit = .recipients) {
        self.each = each
        self.counted = counted
    }

    package init(text: String) throws(PriceError) {
        let halves = text.split(separator: "/", omittingEmptySubsequences: false)
        guard halves.count == 2 else { throw PriceError(text: text, problem: "has no `/`") }
        func number(_ half: Substring) -> (value: Double, rest: String)? {
            let compact = half.filter { $0 != " " && $0 != "_" }
            let digits = compact.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
            guard let value = Double(digits), value.isFinite else { return nil }
            return (value, String(compact.dropFirst(digits.count)))
        }
        guard let amount = number(halves[0]), amount.rest.isEmpty else {
            throw PriceError(text: text, problem: "has no plain amount before the `/` (no currency, no comma)")
        }
        guard let per = number(halves[1]), per.value > 0 else {
            throw PriceError(text: text, problem: "has no number above 0 after the `/`")
        }
        switch per.rest {
        case "", "recipients": counted = .recipients
        case "messages": counted = .messages
        default: throw PriceError(text: text, problem: "counts `\(per.rest)`: only `recipients` or `messages`")
        }
        each = amount.value / per.value
        // Beyond this range, costs and the counts that a budget allows become infinite.
        guard each == 0 || (1e-15...1e15).contains(each) else {
            throw PriceError(text: text, problem: "is out of range")
        }
    }
}

package struct PriceError: Error, Hashable, Sendable, CustomStringConvertible {
    package var text: String
    package var problem: String

    package var description: String {
        "the price `\(text)` \(problem): write it as \"0.10/1000\" (per recipient) or \"0.10/1000 messages\""
    }
}
