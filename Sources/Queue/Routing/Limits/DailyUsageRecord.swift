internal import Primitives

/// The value of a cluster record `count/…`: how many messages or recipients one node sent under a daily limit on one UTC day.
struct DailyUsageRecord: Sendable {
    /// An upper bound on the number sent, because it includes quota reserved in advance.
    var usageUpperBound: Int
    /// For each hour of the day so far, a lower bound on the number sent from midnight to the end of that hour.
    var cumulativeHourlyCounts: [Int] = []

    /// An upper bound on the number sent from the start of this hour to the end of the day.
    func usage(fromHour hour: Int) -> Int { max(0, usageUpperBound - (cumulativeHourlyCounts.prefix(hour).last ?? 0)) }

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        for number in [usageUpperBound] + cumulativeHourlyCounts { writer.writeVarint(UInt64(number)) }
        return writer.bytes
    }
}

extension DailyUsageRecord {
    init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        self.init(usageUpperBound: try LimitsFormat.readNumber(&reader))
        while !reader.isAtEnd, cumulativeHourlyCounts.count < 24 {
            cumulativeHourlyCounts.append(try LimitsFormat.readNumber(&reader))
        }
    }
}
