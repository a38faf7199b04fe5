internal import Primitives

enum DecimalSeparator: String, CaseIterable {
    case point = "decimal-point"
    case comma = "decimal-comma"

    /// The number as segments read it, with a point and without groups of digits; nil if it is not written with this sign.
    func normalizedNumber(_ text: String) -> String? {
        guard text.utf8.count <= 30, text.utf8.allSatisfy({ (0x2c...0x39).contains($0) }) else { return nil }
        let (sign, separator) = self == .point ? (".", ",") : (",", ".")
        let parts = (text.removing(prefix: "-") ?? text).split(bytes: sign, omittingEmptySubsequences: false)
        guard let groups = parts.first?.split(bytes: separator, omittingEmptySubsequences: false), parts.count <= 2,
            (groups + parts.dropFirst()).allSatisfy({ !$0.isEmpty && $0.utf8.allSatisfy { $0 >= 0x30 } }),
            groups.count <= 1
                || groups[0].count <= 3 && groups[0].first != "0" && groups.dropFirst().allSatisfy({ $0.count == 3 })
        else { return nil }
        return text.replacing(bytes: separator, with: "").replacing(bytes: sign, with: ".")
    }
}

/// Finds out whether a column has a number such as `1.200`, and nothing that shows its point to be a decimal one.
struct DecimalSeparatorDetector {
    private var ambiguousValue: String?
    private var detectedSeparators: Set<DecimalSeparator> = []
    private var numericValueCount = 0

    mutating func add(_ text: String) {
        if text.utf8.allSatisfy({ (0x30...0x39).contains($0) }) { return numericValueCount += 1 }
        let fitting = DecimalSeparator.allCases.filter { $0.normalizedNumber(text) != nil }
        if !fitting.isEmpty { numericValueCount += 1 }
        if fitting.count == 1 { detectedSeparators.insert(fitting[0]) }
        if fitting.count == 2, ambiguousValue == nil, text.contains(bytes: ".") { ambiguousValue = text }
    }

    func valueWithAmbiguousSeparator(among filled: Int) -> String? {
        numericValueCount * 2 > filled && detectedSeparators != [.point] ? ambiguousValue : nil
    }
}
