internal import Contacts
internal import Primitives

/// A date, with an optional time, as people and spreadsheets write it.
struct FreeFormDate {
    enum Order: String, CaseIterable { case dmy, mdy, ymd }

    private static let months = [
        "january januar jänner janvier enero gennaio janeiro januari",
        "february februar février febrero febbraio fevereiro februari", "march märz mrz mars marzo março maart mrt",
        "april avril abril aprile", "may mai mayo maggio maio mei", "june juni juin junio giugno junho",
        "july juli juillet julio luglio julho", "august août agosto augustus",
        "september septembre septiembre settembre setembro", "october oktober octobre octubre ottobre outubro",
        "november novembre noviembre novembro", "december dezember décembre diciembre dicembre dezembro",
    ].map { $0.split(separator: " ") }
    private static let ignoredWords: WordSet = """
        st nd rd th er of at de t 年 月 日 년 월 일 mon tue wed thu fri sat sun monday tuesday wednesday thursday friday
        saturday sunday
        """
    private static let utcOffsetsByZoneName = [
        "gmt": "z", "est": "-05", "edt": "-04", "cst": "-06", "cdt": "-05", "mst": "-07", "mdt": "-06", "pst": "-08",
        "pdt": "-07", "cet": "+01", "cest": "+02",
    ]
    /// The latest year that a two-digit year can mean. Higher ones are read as 19xx.
    private static let twoDigitYearCutoff = 2039

    /// The date in ISO 8601 for each field order in which it is valid. If the format fixes the order, all readings are equal.
    private(set) var isoDatesByOrder: [Order: String] = [:]
    private(set) var hasShortYear = false
    private(set) var hasDotSeparators = false

    /// - Parameter allowingNumbers: Whether Unix times and `20261231` count.
    init?(_ text: String, allowingNumbers: Bool = false) {
        guard (6...60).contains(text.utf8.count) else { return nil }
        if let number = Int64(text) {
            guard allowingNumbers, number > 0 else { return nil }
            switch text.utf8.count {
            case 8: self.init("\(text.prefix(4))-\(text.dropFirst(4).prefix(2))-\(text.suffix(2))")
            case 9, 10: self.init(iso: WallTime(milliseconds: number * 1000).rfc3339)
            case 13: self.init(iso: WallTime(milliseconds: number).rfc3339)
            default: return nil
            }
            return
        }
        // Version 1 of the AWS CLI prints Unix times with a fraction.
        if allowingNumbers, let dot = text.firstIndex(of: "."), (9...10).contains(text[..<dot].utf8.count),
            text[dot...].utf8.dropFirst().allSatisfy(\.isDigit), Int64(text[..<dot]) != nil
        {
            self.init(String(text[..<dot]), allowingNumbers: true)
            return
        }
        // Fast path for most cells: a date contains at least two numbers.
        guard text.utf8.drop(while: { !$0.isDigit }).drop(while: \.isDigit).contains(where: \.isDigit) else {
            return nil
        }
        if WallTime(date: Array(text.utf8)) != nil { self.init(iso: text) } else { self.init(spelt: text.lowercased()) }
    }

    private init(iso: String) { isoDatesByOrder = [.dmy: iso, .mdy: iso, .ymd: iso] }

    private init?(spelt text: String) {
        var (date, clock) = (text[...], "")
        if let colon = text.firstIndex(of: ":") {
            date = text[..<colon]
            while date.last?.isNumber == true { date.removeLast() }
            guard let time = Self.normalizedTime(text[date.endIndex...]) else { return nil }
            clock = time
        }
        guard date.allSatisfy({ $0.isLetter || $0.isNumber || $0.isWhitespace || ",-./".contains($0) }) else {
            return nil
        }
        var parts = date.split { !$0.isNumber }.map(String.init)
        let names = date.split { !$0.isLetter }.filter { !Self.ignoredWords.has(String($0)) }
        guard names.count <= 1, parts.count + names.count == 3 else { return nil }
        var shown: Order? = parts[0].count == 4 ? .ymd : nil
        hasShortYear = !parts.contains { $0.count == 4 }
        if let name = names.first {
            guard name.count >= 3, let month = Self.months.firstIndex(where: { $0.contains { $0.hasPrefix(name) } })
            else { return nil }
            parts.insert("\(month + 1)", at: 1)
            shown = shown ?? .dmy
        } else {
            hasDotSeparators = date.contains(".")
            // Reject text that is more likely a version number, such as 1.2.10.
            if hasShortYear, !date.contains("/"), parts.contains(where: { $0.count != 2 }) { return nil }
        }
        for order in Order.allCases { isoDatesByOrder[order] = Self.isoDate(parts, shown ?? order, clock) }
        if isoDatesByOrder.isEmpty { return nil }
    }

    private static func isoDate(_ parts: [String], _ order: Order, _ clock: String) -> String? {
        let (year, month, day) = order == .ymd ? (0, 1, 2) : order == .dmy ? (2, 1, 0) : (2, 0, 1)
        guard var number = Int(parts[year]) else { return nil }
        if parts[year].count == 2 { number += number + 2000 > twoDigitYearCutoff ? 1900 : 2000 }
        let text = "\(number)-\(padded(parts[month]))-\(padded(parts[day]))\(clock)"
        return (1800...2200).contains(number) && WallTime(date: Array(text.utf8)) != nil ? text : nil
    }

    /// Converts `3:04 pm est` to ` 15:04-05`. `isoDate` validates the result.
    private static func normalizedTime(_ text: Substring) -> String? {
        let digits = text.prefix { $0.isNumber || $0 == ":" || $0 == "." }
        var zone = text[digits.endIndex...].filter { !$0.isWhitespace && $0 != "." }
        guard var hour = Int(digits.prefix(while: \.isNumber)) else { return nil }
        if zone.hasPrefix("am") || zone.hasPrefix("pm") {
            hour = hour % 12 + (zone.hasPrefix("pm") ? 12 : 0)
            zone.removeFirst(2)
        }
        // Ignore the zone's name if there is a numeric offset, as in `+0100 CET` and `GMT+0100`.
        if zone.contains(where: \.isNumber) { zone.removeAll(where: \.isLetter) }
        return
            " \(padded("\(hour)"))\(digits.drop(while: \.isNumber))\((utcOffsetsByZoneName[zone] ?? zone).uppercased())"
    }

    private static func padded(_ number: String) -> String { number.count == 1 ? "0" + number : number }
}

extension UInt8 {
    fileprivate var isDigit: Bool { self >= 0x30 && self <= 0x39 }
}

/// Finds the order of day, month and year that fits all dates of a column.
struct DateOrderDetector {
    private typealias Cell = (line: Int, text: String)

    private(set) var dateCount = 0
    /// The number of values such as `NULL`.
    private(set) var nullValueCount = 0
    /// The first value that is not a date.
    private(set) var firstUnreadableCell: (line: Int, text: String)?
    private var invalidCellsByOrder: [FreeFormDate.Order: Cell] = [:]
    private var ambiguousCell, twoDigitYearCell: Cell?
    private var hasOnlyDotSeparators = true

    mutating func add(_ text: String, line: Int) {
        guard let date = FreeFormDate(text) else {
            if ["-", "NULL", "null", "N/A", "n/a", "\\N"].contains(text) { return nullValueCount += 1 }
            if firstUnreadableCell == nil, FreeFormDate(text, allowingNumbers: true) == nil, Duration(text: text) == nil
            {
                firstUnreadableCell = (line, text)
            }
            return
        }
        dateCount += 1
        for order in FreeFormDate.Order.allCases
        where date.isoDatesByOrder[order] == nil && invalidCellsByOrder[order] == nil {
            invalidCellsByOrder[order] = (line, text)
        }
        if date.hasShortYear, twoDigitYearCell == nil { twoDigitYearCell = (line, text) }
        guard date.isoDatesByOrder.values.contains(where: { $0 != date.isoDatesByOrder.values.first }) else { return }
        (ambiguousCell, hasOnlyDotSeparators) = (
            ambiguousCell ?? (line, text), hasOnlyDotSeparators && date.hasDotSeparators
        )
    }

    struct AmbiguousOrderError: Error {
        let text: String
        /// The orders in which all dates can be read.
        let possibleOrders: [FreeFormDate.Order]
    }

    /// The order of day, month and year in the column's dates; nil if no date depends on it. Throws if the order is ambiguous.
    func order(given: FreeFormDate.Order?) throws(AmbiguousOrderError) -> FreeFormDate.Order? {
        func failure(_ cell: Cell, _ text: String) -> AmbiguousOrderError {
            AmbiguousOrderError(
                text: "the date \(cell.text) in line \(cell.line) \(text)",
                possibleOrders: FreeFormDate.Order.allCases.filter { invalidCellsByOrder[$0] == nil })
        }
        if let given {
            guard let cell = invalidCellsByOrder[given] else { return given }
            throw failure(cell, "is not in the order \(given)")
        }
        if let twoDigitYearCell {
            throw failure(twoDigitYearCell, "has a year of two digits, which --date-order reads as 1940 to 2039")
        }
        switch (invalidCellsByOrder[.dmy], invalidCellsByOrder[.mdy], ambiguousCell) {
        case (nil, _?, _): return .dmy
        case (_?, nil, _): return .mdy
        case (_, _, nil): return nil
        case (let one?, let other?, let cell?):
            throw failure(cell, "is ambiguous, as the column has both \(one.text) and \(other.text)")
        case (nil, nil, let cell?):
            if hasOnlyDotSeparators { return .dmy }
            throw failure(cell, "may begin with the day or the month, which --date-order decides")
        }
    }
}
