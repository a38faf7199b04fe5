package import Primitives
internal import SMTP

/// Applies a filter to stored contacts. It reads their encoded bytes in place, because a list can have millions of contacts.
package struct FilterMatcher {
    private let filter: Filter
    private let attributeNames: [[UInt8]]
    private let now: WallTime
    private var isAttributeSeen: [Bool]
    /// For each attribute, the first value that was compared as a number or a date, but could not be parsed as one.
    private var unparsableExamples: [String?]
    /// The first value such as `1.200` that would give the other result if its point separated thousands.
    private var ambiguousNumberExample: String?

    // The state for the contact that is being matched.
    private var encodedContact: [UInt8] = []
    private var addressRange = 0..<0
    private var valueRanges: [Range<Int>]
    private var contactTimes: (added: WallTime?, opened: WallTime?, clicked: WallTime?)
    /// The value under test, in lower case.
    private var lowercasedValue: [UInt8] = []

    package init(_ filter: Filter, at now: WallTime) {
        (self.filter, self.now) = (filter, now)
        attributeNames = filter.attributeNames.map { $0.utf8.map(lowercased) }
        isAttributeSeen = attributeNames.map { _ in false }
        unparsableExamples = attributeNames.map { _ in nil }
        valueRanges = attributeNames.map { _ in 0..<0 }
    }

    /// The attributes in the filter that no contact has had so far. They are probably misspelt.
    package var unknownAttributes: [String] { zip(filter.attributeNames, isAttributeSeen).filter { !$1 }.map(\.0) }

    package var warnings: [String] {
        let unclear = ambiguousNumberExample.map {
            [
                "a value such as \($0) has a decimal point here; for a whole number, import it with --column NAME=decimal-comma"
            ]
        }
        return (unclear ?? [])
            + zip(filter.attributeNames, unparsableExamples).compactMap { name, example in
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
        (encodedContact, addressRange) = (encoded, try reader.readStringRange())
        contactTimes = (WallTime(milliseconds: Int64(bitPattern: try reader.readVarint())), opened, clicked)
        for index in valueRanges.indices { valueRanges[index] = 0..<0 }
        while !reader.isAtEnd {
            let (name, value) = (try reader.readStringRange(), try reader.readStringRange())
            for index in attributeNames.indices where isEqual(name, toLowercase: attributeNames[index]) {
                (valueRanges[index], isAttributeSeen[index]) = (value, true)
            }
        }
        return satisfies(filter.expression)
    }

    /// Ignores the case of ASCII letters only.
    private func isEqual(_ range: Range<Int>, toLowercase other: [UInt8]) -> Bool {
        guard range.count == other.count else { return false }
        for index in other.indices where lowercased(encodedContact[range.lowerBound + index]) != other[index] {
            return false
        }
        return true
    }

    private mutating func satisfies(_ expression: Filter.Expression) -> Bool {
        switch expression {
        case .not(let inner): !satisfies(inner)
        case .all(let terms): terms.allSatisfy { satisfies($0) }
        case .any(let terms): terms.contains { satisfies($0) }
        case .test(.email, let test): satisfies(test, forTextIn: addressRange) ?? false
        case .test(.attribute(let index), let test): satisfies(test, forAttribute: index)
        case .test(.added, let test): satisfies(test, for: contactTimes.added)
        case .test(.opened, let test): satisfies(test, for: contactTimes.opened)
        case .test(.clicked, let test): satisfies(test, for: contactTimes.clicked)
        }
    }

    private func satisfies(_ test: Filter.FieldTest, for time: WallTime?) -> Bool {
        guard let time else { return false }
        switch test {
        case .time(let order, let other): return order.holds(time, other)
        // Allow five minutes into the future, because the node that recorded the time may have a clock that is ahead.
        case .within(let duration): return time >= now + (.zero - duration) && time <= now + .minutes(5)
        default: return true
        }
    }

    private mutating func satisfies(_ test: Filter.FieldTest, forAttribute index: Int) -> Bool {
        if let result = satisfies(test, forTextIn: valueRanges[index]) { return result }
        unparsableExamples[index] =
            unparsableExamples[index]
            ?? String(decoding: encodedContact[valueRanges[index]].characterSafePrefix(100), as: UTF8.self)
        return false
    }

    /// Tests a text value; nil if it has the wrong type for the test. A missing value equals `""`, and fails every other test.
    private mutating func satisfies(_ test: Filter.FieldTest, forTextIn range: Range<Int>) -> Bool? {
        if range.isEmpty { if case .text(.equal, []) = test { return true } else { return false } }
        // Fast path: compare ASCII text for equality in place, without a lower-case copy.
        if case .text(.equal, let other) = test, range.allSatisfy({ encodedContact[$0] < 0x80 }) {
            return isEqual(range, toLowercase: other)
        }
        lowercasedValue.removeAll(keepingCapacity: true)
        for index in range { lowercasedValue.append(lowercased(encodedContact[index])) }
        if lowercasedValue.contains(where: { $0 >= 0x80 }) {
            lowercasedValue = Array(String(decoding: lowercasedValue, as: UTF8.self).lowercased().utf8)
        }
        switch test {
        case .exists: return true
        case .text(let order, let other):
            return order.holds(
                lowercasedValue == other
                    ? 0 : order == .equal || lowercasedValue.lexicographicallyPrecedes(other) ? -1 : 1, 0)
        case .day(let order, let day):
            guard WallTime(date: lowercasedValue) != nil else { return nil }
            return order.holds(
                lowercasedValue.starts(with: day) ? 0 : lowercasedValue.lexicographicallyPrecedes(day) ? -1 : 1, 0)
        case .number(let order, let other):
            guard let number = Double(decimal: lowercasedValue) else { return nil }
            if ambiguousNumberExample == nil, lowercasedValue.dropLast(3).last == 0x2e,
                (1..<1000).contains(abs(number)),
                order.holds(number, other) != order.holds((number * 1000).rounded(), other)
            {
                ambiguousNumberExample = String(decoding: lowercasedValue, as: UTF8.self)
            }
            return order.holds(number, other)
        case .time, .within: return WallTime(date: lowercasedValue).map { satisfies(test, for: $0) }
        case .contains(let part): return part.occurs(in: lowercasedValue)
        case .startsWith(let part): return lowercasedValue.starts(with: part)
        case .endsWith(let part): return lowercasedValue.suffix(part.count).elementsEqual(part)
        }
    }
}
