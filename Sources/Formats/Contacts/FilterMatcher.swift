package import Primitives

/// Applies a filter to stored contacts. It reads their encoded bytes in place, because a list can have millions of contacts.
package struct FilterMatcher {
    private let filter: Filter
    private let names: [[UInt8]]
    private let now: WallTime
    private var isAttributeSeen: [Bool]
    /// For each attribute, the first value that was compared as a number or a date, but could not be parsed as one.
    private var unparsableExamples: [String?]
    /// The first value such as `1.200` that would give the other result if its point separated thousands.
    private var ambiguousNumberExample: String?

    // The state for the contact that is being matched.
    private var bytes: [UInt8] = []
    private var addressRange = 0..<0
    private var valueRanges: [Range<Int>]
    private var times: (added: WallTime?, opened: WallTime?, clicked: WallTime?)
    /// The value under test, in lower case.
    private var text: [UInt8] = []

    package init(_ filter: Filter, at now: WallTime) {
        (self.filter, self.now) = (filter, now)
        names = filter.attributes.map { $0.utf8.map(\.lowercased) }
        isAttributeSeen = names.map { _ in false }
        unparsableExamples = names.map { _ in nil }
        valueRanges = names.map { _ in 0..<0 }
    }

    /// The attributes in the filter that no contact has had so far. They are probably misspelt.
    package var unknownAttributes: [String] { zip(filter.attributes, isAttributeSeen).filter { !$1 }.map(\.0) }

    package var warnings: [String] {
        let unclear = ambiguousNumberExample.map {
            [
                "a value such as \($0) has a decimal point here; for a whole number, import it with --column NAME=decimal-comma"
            ]
        }
        return (unclear ?? [])
            + zip(filter.attributes, unparsableExamples).compactMap { name, example in
                example.map {
                    "some values of \(name), such as \"\($0)\", are not numbers or ISO dates, and never match"
                }
            }
    }

    /// - Parameter encoded: A contact in the format of `Contact.encoded`.
    package mutating func matches(_ encoded: [UInt8], opened: WallTime? = nil, clicked: WallTime? = nil)
        throws(MalformedBytes) -> Bool
    {
        var reader = ByteReader(encoded)
        (bytes, addressRange) = (encoded, try reader.readStringRange())
        times = (WallTime(milliseconds: Int64(bitPattern: try reader.readVarint())), opened, clicked)
        for index in valueRanges.indices { valueRanges[index] = 0..<0 }
        while !reader.isAtEnd {
            let (name, value) = (try reader.readStringRange(), try reader.readStringRange())
            for index in names.indices where isEqual(name, toLowercase: names[index]) {
                (valueRanges[index], isAttributeSeen[index]) = (value, true)
            }
        }
        return holds(filter.expression)
    }

    /// Ignores the case of ASCII letters only.
    private func isEqual(_ range: Range<Int>, toLowercase other: [UInt8]) -> Bool {
        guard range.count == other.count else { return false }
        for index in other.indices where bytes[range.lowerBound + index].lowercased != other[index] { return false }
        return true
    }

    private mutating func holds(_ expression: Filter.Expression) -> Bool {
        switch expression {
        case .not(let inner): !holds(inner)
        case .all(let terms): terms.allSatisfy { holds($0) }
        case .any(let terms): terms.contains { holds($0) }
        case .test(.email, let test): holds(test, forTextIn: addressRange) ?? false
        case .test(.attribute(let index), let test): holds(test, forAttribute: index)
        case .test(.added, let test): holds(test, for: times.added)
        case .test(.opened, let test): holds(test, for: times.opened)
        case .test(.clicked, let test): holds(test, for: times.clicked)
        }
    }

    private func holds(_ test: Filter.Test, for time: WallTime?) -> Bool {
        guard let time else { return false }
        switch test {
        case .time(let order, let other): return order.holds(time, other)
        // Allow five minutes into the future, because the node that recorded the time may have a clock that is ahead.
        case .within(let duration): return time >= now + (.zero - duration) && time <= now + .minutes(5)
        default: return true
        }
    }

    private mutating func holds(_ test: Filter.Test, forAttribute index: Int) -> Bool {
        if let result = holds(test, forTextIn: valueRanges[index]) { return result }
        unparsableExamples[index] =
            unparsableExamples[index]
            ?? String(decoding: bytes[valueRanges[index]].characterSafePrefix(100), as: UTF8.self)
        return false
    }

    /// Tests a text value; nil if it has the wrong type for the test. A missing value equals `""`, and fails every other test.
    private mutating func holds(_ test: Filter.Test, forTextIn range: Range<Int>) -> Bool? {
        if range.isEmpty { if case .text(.equal, []) = test { return true } else { return false } }
        // Fast path: compare ASCII text for equality in place, without a lower-case copy.
        if case .text(.equal, let other) = test, range.allSatisfy({ bytes[$0] < 0x80 }) {
            return isEqual(range, toLowercase: other)
        }
        text.removeAll(keepingCapacity: true)
        for index in range { text.append(bytes[index].lowercased) }
        if text.contains(where: { $0 >= 0x80 }) {
            text = Array(String(decoding: text, as: UTF8.self).lowercased().utf8)
        }
        switch test {
        case .exists: return true
        case .text(let order, let other):
            return order.holds(text == other ? 0 : order == .equal || text.lexicographicallyPrecedes(other) ? -1 : 1, 0)
        case .day(let order, let day):
            guard WallTime(date: text) != nil else { return nil }
            return order.holds(text.starts(with: day) ? 0 : text.lexicographicallyPrecedes(day) ? -1 : 1, 0)
        case .number(let order, let other):
            guard let number = Double(decimal: text) else { return nil }
            if ambiguousNumberExample == nil, text.dropLast(3).last == 0x2e, (1..<1000).contains(abs(number)),
                order.holds(number, other) != order.holds((number * 1000).rounded(), other)
            {
                ambiguousNumberExample = String(decoding: text, as: UTF8.self)
            }
            return order.holds(number, other)
        case .time, .within: return WallTime(date: text).map { holds(test, for: $0) }
        case .contains(let part): return part.occurs(in: text)
        case .startsWith(let part): return text.starts(with: part)
        case .endsWith(let part): return text.suffix(part.count).elementsEqual(part)
        }
    }
}
