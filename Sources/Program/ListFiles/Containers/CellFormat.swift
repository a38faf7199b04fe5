internal import Glibc
internal import Primitives

/// What the number in a workbook's cell stands for (ECMA-376 Part 1, §18.8.30).
enum CellFormat {
    case number, date, time, dateAndTime, boolean, percentage
    /// A number with leading zeros, such as a postal code.
    case zeroPadded(digits: Int)

    init(builtIn id: Int) {
        switch id {
        case 9, 10: self = .percentage
        case 14...17, 27...31, 36, 50...58: self = .date
        case 18...21, 32...35, 45...47: self = .time
        case 22: self = .dateAndTime
        default: self = .number
        }
    }

    init(code: String) {
        let symbols = code.prefix(300).lowercased().replacing(/"[^"]*"|\[[^\]]*\]|[\\_*].|general|am\/pm/, with: "")
        let hasTime = symbols.contains("h") || symbols.contains("s")
        if symbols.contains("y") || symbols.contains("d") {
            self = hasTime ? .dateAndTime : .date
        } else if hasTime {
            self = .time
        } else if code == #""TRUE";"TRUE";"FALSE""# {
            self = .boolean
        } else if symbols.contains("%") {
            self = .percentage
        } else {
            self = symbols.count > 1 && symbols.allSatisfy { $0 == "0" } ? .zeroPadded(digits: symbols.count) : .number
        }
    }

    func text(of stored: String, startsIn1904: Bool) -> String {
        guard let value = Double(stored), abs(value) < 1e15 else { return stored }
        switch self {
        case .number: return Self.displayedNumber(of: value)
        case .percentage: return Self.displayedNumber(of: value * 100) + "%"
        case .boolean: return value == 0 ? "FALSE" : "TRUE"
        case .zeroPadded(let width):
            let digits = Self.displayedNumber(of: value)
            return String(repeating: "0", count: value < 0 ? 0 : max(0, width - digits.count)) + digits
        case .date, .time, .dateAndTime:
            // Days since 30 December 1899 or 1 January 1904, up to the year 9999.
            guard (0..<2_957_000).contains(value) else { return stored }
            let seconds = Int64((value * 86400).rounded())
            let text = WallTime(milliseconds: (seconds - (startsIn1904 ? 24107 : 25569) * 86400) * 1000).rfc3339
            let (day, clock) = (text.prefix(10), text.dropFirst(11).prefix(8))
            if case .time = self, value < 1 { return String(clock) }
            if case .time = self { return "\(seconds / 3600)\(clock.dropFirst(2))" }
            // A formula that refers to an empty cell gives day 0.
            guard value > 0 else { return "0" }
            if case .date = self { return String(day) }
            return "\(day) \(clock)"
        }
    }

    /// Spreadsheets store 17 significant digits, and show 15.
    private static func displayedNumber(of value: Double) -> String {
        if let whole = Int64(exactly: value) { return String(whole) }
        var buffer = [UInt8](repeating: 0, count: 32)
        let count = withVaList([value]) { vsnprintf(&buffer, 32, "%.15g", $0) }
        return String(decoding: buffer.prefix(Int(count)), as: UTF8.self)
    }
}
