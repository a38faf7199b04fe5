internal import Primitives

/// The value of a cluster record `count/…`: how many messages or recipients one node sent under a daily limit on one UTC day.
struct CountRecord: Sendable {
    /// An upper bound on the number sent, because it includes quota reserved in advance. Versions up to 0.3.0 read only this field.
    var value: Int
    /// For each hour of the day so far, a lower bound on the number sent from midnight to the end of that hour.
    var cumulativeHourlyCounts: [Int] = []

    /// An upper bound on the number sent from the start of this hour to the end of the day.
    func use(fromHour hour: Int) -> Int { max(0, value - (cumulativeHourlyCounts.prefix(hour).last ?? 0)) }

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        for number in [value] + cumulativeHourlyCounts { writer.writeVarint(UInt64(number)) }
        return writer.bytes
    }
}

extension CountRecord {
    init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        self.init(value: try LimitsFormat.readNumber(&reader))
        while !reader.isAtEnd, cumulativeHourlyCounts.count < 24 {
            cumulativeHourlyCounts.append(try LimitsFormat.readNumber(&reader))
        }
    }
}
