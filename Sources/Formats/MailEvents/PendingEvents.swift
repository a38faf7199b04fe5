package import Primitives

/// The events of one batch that are not yet delivered to one webhook, identified by their indices in the batch.
package struct PendingEvents: Hashable, Sendable {
    package static let lifetime = Duration.days(3)
    private static let retryDelays: [Duration] = [
        .seconds(5), .seconds(30), .minutes(2), .minutes(10), .minutes(30), .hours(1),
    ]

    package let created: WallTime
    private var untriedIndices: [Int]
    /// The events that the endpoint answered with an error. They are retried separately, so that they delay no others.
    private var refusedIndices: [Int] = []
    private var refusalCount = 0
    private var retryAt: WallTime

    package init(_ positions: [Int], at now: WallTime) { (untriedIndices, created, retryAt) = (positions, now, now) }

    package var count: Int { untriedIndices.count + refusedIndices.count }

    package var due: WallTime { untriedIndices.isEmpty ? retryAt : created }

    /// The events that are due, each with the maximum batch size for its request. The size shrinks with every refusal, until the
    /// event that the endpoint cannot process is sent alone.
    package func events(dueAt now: WallTime, batch: Int) -> [(position: Int, batch: Int)] {
        let smaller = max(1, batch / [1, 10, 100, 1000][min(refusalCount, 3)])
        return untriedIndices.map { ($0, batch) } + (now >= retryAt ? refusedIndices.map { ($0, smaller) } : [])
    }

    /// - Parameter jitter: From 0 to 1.
    package mutating func update(done: Set<Int>, refused newlyRefused: Set<Int>, at now: WallTime, jitter: Double) {
        let isRetry = refusedIndices.contains(where: newlyRefused.contains)
        if isRetry || refusedIndices.isEmpty && !newlyRefused.isEmpty {
            retryAt = now + Self.retryDelays[min(refusalCount, Self.retryDelays.count - 1)] * (0.9 + 0.2 * jitter)
            refusalCount += 1
        }
        refusedIndices = refusedIndices.filter { !done.contains($0) } + untriedIndices.filter(newlyRefused.contains)
        untriedIndices.removeAll { done.contains($0) || newlyRefused.contains($0) }
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        for number in [created.milliseconds, retryAt.milliseconds] { writer.writeVarint(UInt64(clamping: number)) }
        for number in [refusalCount, refusedIndices.count] + refusedIndices + untriedIndices {
            writer.writeVarint(UInt64(number))
        }
        return writer.bytes
    }

    package init(_ bytes: [UInt8]) throws(MalformedBytes) {
        var (reader, numbers) = (ByteReader(bytes), [Int]())
        while !reader.isAtEnd { numbers.append(Int(min(try reader.readVarint(), 1 << 47))) }
        guard numbers.count >= 4, numbers[3] <= numbers.count - 4 else {
            throw MalformedBytes("invalid list of events")
        }
        (created, retryAt) = (WallTime(milliseconds: Int64(numbers[0])), WallTime(milliseconds: Int64(numbers[1])))
        refusalCount = numbers[2]
        (refusedIndices, untriedIndices) = (Array(numbers[4..<4 + numbers[3]]), Array(numbers[(4 + numbers[3])...]))
    }
}
