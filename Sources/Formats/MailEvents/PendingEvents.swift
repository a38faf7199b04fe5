package import Primitives

/// The events of one batch that are not yet delivered to one webhook, identified by their indices in the batch.
package struct PendingEvents: Hashable, Sendable {
    package static let lifetime = Duration.days(3)
    private static let retries: [Duration] = [
        .seconds(5), .seconds(30), .minutes(2), .minutes(10), .minutes(30), .hours(1),
    ]

    package let created: WallTime
    private var untried: [Int]
    /// The events that the endpoint answered with an error. They are retried separately, so that they delay no others.
    private var refused: [Int] = []
    private var refusals = 0
    private var retryAt: WallTime

    package init(_ positions: [Int], at now: WallTime) { (untried, created, retryAt) = (positions, now, now) }

    package var count: Int { untried.count + refused.count }

    package var due: WallTime { untried.isEmpty ? retryAt : created }

    /// The events that are due, each with the maximum batch size for its request. The size shrinks with every refusal, until the
    /// event that the endpoint cannot process is sent alone.
    package func events(dueAt now: WallTime, batch: Int) -> [(position: Int, batch: Int)] {
        let smaller = max(1, batch / [1, 10, 100, 1000][min(refusals, 3)])
        return untried.map { ($0, batch) } + (now >= retryAt ? refused.map { ($0, smaller) } : [])
    }

    /// - Parameter jitter: From 0 to 1.
    package mutating func update(done: Set<Int>, refused newlyRefused: Set<Int>, at now: WallTime, jitter: Double) {
        let isRetry = refused.contains(where: newlyRefused.contains)
        if isRetry || refused.isEmpty && !newlyRefused.isEmpty {
            retryAt = now + Self.retries[min(refusals, Self.retries.count - 1)] * (0.9 + 0.2 * jitter)
            refusals += 1
        }
        refused = refused.filter { !done.contains($0) } + untried.filter(newlyRefused.contains)
        untried.removeAll { done.contains($0) || newlyRefused.contains($0) }
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        for number in [created.milliseconds, retryAt.milliseconds] { writer.writeVariable(UInt64(clamping: number)) }
        for number in [refusals, refused.count] + refused + untried { writer.writeVariable(UInt64(number)) }
        return writer.bytes
    }

    package init(_ bytes: [UInt8]) throws(MalformedBytes) {
        var (reader, numbers) = (ByteReader(bytes), [Int]())
        while !reader.isAtEnd { numbers.append(Int(min(try reader.readVariable(), 1 << 47))) }
        guard numbers.count >= 4, numbers[3] <= numbers.count - 4 else {
            throw MalformedBytes("invalid list of events")
        }
        (created, retryAt) = (WallTime(milliseconds: Int64(numbers[0])), WallTime(milliseconds: Int64(numbers[1])))
        refusals = numbers[2]
        (refused, untried) = (Array(numbers[4..<4 + numbers[3]]), Array(numbers[(4 + numbers[3])...]))
    }
}
