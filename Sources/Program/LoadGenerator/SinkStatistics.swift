/// The statistics of a `baton sink` run, as text and JSON.
struct SinkStatistics {
    private(set) var arrivalCount = 0
    private(set) var bytes = 0
    private(set) var recipientCount = 0
    /// The number of different numbered messages, over all runs of `baton send`.
    private(set) var distinctMessageCount = 0
    /// The number of arrivals of a message that had arrived before.
    private(set) var duplicateCount = 0
    var connectionCount = 0
    var peakSessionCount = 0
    /// How often each scripted reply was sent, by keys such as `rcpt 450`.
    var scriptedReplyCounts: [String: Int] = [:]
    private var latencies = LatencySamples()
    private var firstArrivalAt: Int64 = 0
    private var lastArrivalAt: Int64 = 0
    /// How often each message number has arrived, by run name. The current run's name and counts are kept in
    /// `currentRunName` and `currentRunArrivalCounts` instead, which avoids a dictionary lookup per message.
    private var arrivalCountsByRun: [[UInt8]: [UInt8]] = [:]
    private var currentRunName: [UInt8] = []
    private var currentRunArrivalCounts: [UInt8] = []
    private static let messageNumberLimit = 1 << 28

    mutating func record(_ content: SinkMessageReader, recipients count: Int, at wall: Int64) {
        if arrivalCount == 0 { firstArrivalAt = wall }
        lastArrivalAt = wall
        arrivalCount += 1
        bytes += content.checksummedByteCount
        recipientCount += count
        if content.firstAttemptMicroseconds > 0 {
            latencies.add(nanoseconds: max(0, wall - content.firstAttemptMicroseconds &* 1000))
        }
        guard let dash = content.messageNumber.lastIndex(of: 0x2d) else { return }
        var number = 0
        for byte in content.messageNumber[(dash + 1)...] {
            guard byte >= 0x30, byte <= 0x39, number < SinkStatistics.messageNumberLimit else { return }
            number = number * 10 + Int(byte - 0x30)
        }
        guard number < SinkStatistics.messageNumberLimit else { return }
        if content.messageNumber[..<dash] != currentRunName[...] {
            arrivalCountsByRun[currentRunName] = currentRunArrivalCounts
            currentRunName = Array(content.messageNumber[..<dash])
            currentRunArrivalCounts = arrivalCountsByRun.removeValue(forKey: currentRunName) ?? []
        }
        if number >= currentRunArrivalCounts.count {
            currentRunArrivalCounts.append(
                contentsOf: repeatElement(
                    0, count: max(number + 1, 2 * currentRunArrivalCounts.count) - currentRunArrivalCounts.count))
        }
        if currentRunArrivalCounts[number] == 0 { distinctMessageCount += 1 } else { duplicateCount += 1 }
        if currentRunArrivalCounts[number] < .max { currentRunArrivalCounts[number] += 1 }
    }

    /// Seconds from the first arrival to the last.
    private var arrivalSpanSeconds: Double { Double(lastArrivalAt - firstArrivalAt) / 1e9 }

    var text: String {
        let rate = arrivalSpanSeconds > 0 ? Double(arrivalCount) / arrivalSpanSeconds : 0
        let latency = latencies.quantiles([0.5, 0.99, 1])
        var lines = [
            "arrived  \(arrivalCount) messages, \(recipientCount) recipients in \(fixedPoint(arrivalSpanSeconds)) s · "
                + "\(fixedPoint(rate, 0))/s · \(connectionCount) connections, at most \(peakSessionCount) concurrent",
            "numbered \(distinctMessageCount) distinct · \(duplicateCount) duplicates",
            "latency  p50 \(fixedPoint(latency[0])) ms · p99 \(fixedPoint(latency[1])) ms · "
                + "max \(fixedPoint(latency[2])) ms, from the first attempt of 'baton send' to arrival",
        ]
        if !scriptedReplyCounts.isEmpty {
            let scripted = scriptedReplyCounts.sorted { $0.key < $1.key }.map { "\($0.value) × \($0.key)" }
            lines.append("scripted " + scripted.joined(separator: ", "))
        }
        return lines.joined(separator: "\n")
    }

    var json: String {
        let latency = latencies.quantiles([0.5, 0.99, 1])
        let scripted = scriptedReplyCounts.sorted { $0.key < $1.key }.map { "\"\($0.key)\": \($0.value)" }.joined(
            separator: ", ")
        return """
            {"arrived": \(arrivalCount), "recipients": \(recipientCount), "bytes": \(bytes), "distinct": \(distinctMessageCount), \
            "again": \(duplicateCount), "connections": \(connectionCount), "mostSessions": \(peakSessionCount), \
            "firstAt": \(fixedPoint(Double(firstArrivalAt) / 1e9, 6)), "lastAt": \(fixedPoint(Double(lastArrivalAt) / 1e9, 6)), \
            "told": {\(scripted)}, "latencyMilliseconds": {"p50": \(fixedPoint(latency[0], 3)), \
            "p99": \(fixedPoint(latency[1], 3)), "max": \(fixedPoint(latency[2], 3))}}
            """
    }
}
