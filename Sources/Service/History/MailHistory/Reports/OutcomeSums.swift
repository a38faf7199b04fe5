package import Primitives

/// The key under which totals are kept. All events of a message are counted in the hour in which it was accepted.
package struct SumKey: Codable, Hashable, Sendable {
    /// Hours since 1970.
    package var hour: Int
    /// The recipient's mailbox provider, such as `google` or `other`.
    package var provider: String
    /// The upstream that decided the outcome; empty if none was involved.
    package var upstream = ""
    package var user: String
    /// The cause of a rejection or deferral (`ReplyClass`); empty for other outcomes.
    package var cause = ""
}

/// Recipient counts by outcome.
package struct OutcomeSums: Hashable, Sendable {
    package var accepted = 0
    package var delivered = 0
    /// Recipients that were deferred at least once.
    package var deferred = 0
    /// Recipients that failed permanently or expired.
    package var bounced = 0
    package var suppressed = 0
    package var cancelled = 0
    package var complained = 0
    package var noteCounts = NoteCounts()
    /// The times from acceptance to delivery.
    package var delays = Histogram()
    /// The latest reply with this cause.
    package var exampleReply = ""

    package init() {}

    /// Recipients with a final result.
    package var finishedCount: Int { delivered + bounced + suppressed + cancelled }

    package mutating func add(_ other: OutcomeSums) {
        accepted += other.accepted
        delivered += other.delivered
        deferred += other.deferred
        bounced += other.bounced
        suppressed += other.suppressed
        cancelled += other.cancelled
        complained += other.complained
        noteCounts.add(other.noteCounts)
        if other.delays.count > 0 { delays.merge(other.delays) }
        if !other.exampleReply.isEmpty { exampleReply = other.exampleReply }
    }
}

extension Histogram {
    /// The non-empty buckets, encoded as pairs of index and count.
    package var encoded: [UInt8] {
        var writer = ByteWriter()
        for (bucket, count) in nonEmptyBuckets {
            writer.writeVarint(UInt64(bucket))
            writer.writeVarint(count)
        }
        return writer.bytes
    }

    package mutating func add(encoded bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        while let bucket = try? reader.readVarint(), let count = try? reader.readVarint() {
            // Another node may have sent these bytes, and the sum must not overflow.
            add(min(count, UInt64(UInt32.max)), inBucket: Int(truncatingIfNeeded: bucket))
        }
    }
}
