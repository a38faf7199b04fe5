internal import Primitives

extension [UInt8] {
    mutating func append(_ text: StaticString) {
        append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
}

extension TextSink {
    /// Writes the same text as `WallTime.rfc5322` without allocating strings, because every message needs a date.
    mutating func append(date time: WallTime) {
        let civil = time.civil
        append(civil.weekdayName)
        append(", ")
        append(decimal: UInt64(civil.day))
        append(" ")
        append(civil.monthName)
        append(" ")
        append(decimal: UInt64(civil.year), width: 4)
        append(" ")
        append(decimal: UInt64(civil.hour), width: 2)
        append(":")
        append(decimal: UInt64(civil.minute), width: 2)
        append(":")
        append(decimal: UInt64(civil.second), width: 2)
        append(" +0000")
    }
}
