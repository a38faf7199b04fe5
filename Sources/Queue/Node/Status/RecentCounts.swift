internal import Primitives
internal import Routing

/// Counts over the last five minutes, in slots of five seconds.
struct RecentCounts: Sendable {
    enum Kind: Int, CaseIterable, Sendable {
        case accepted, sent, deferred, bounced, uncertain
        /// Mail that was sent, and that its upstream then reported as failed for a reason of its own.
        case failedAfterAcceptance
        case suppressed
        /// A rejected recipient of a message that has others.
        case rejectedInPart
    }

    private static let slotSeconds: Int64 = 5
    private static let slotCount = 60

    private var slots = [[UInt32]](repeating: .init(repeating: 0, count: Kind.allCases.count), count: slotCount)
    private var slotPeriodNumbers = [Int64](repeating: -1, count: slotCount)

    static let period = Duration.seconds(slotSeconds * Int64(slotCount - 1))

    /// - Parameter now: At most `period` before the latest time that was given.
    mutating func add(_ kind: Kind, _ amount: Int = 1, at now: Instant) {
        let stamp = now.nanoseconds / 1_000_000_000 / RecentCounts.slotSeconds
        let slot = Int(stamp % Int64(RecentCounts.slotCount))
        if slotPeriodNumbers[slot] != stamp {
            slotPeriodNumbers[slot] = stamp
            for index in slots[slot].indices { slots[slot][index] = 0 }
        }
        slots[slot][kind.rawValue] += UInt32(amount)
    }

    func total(_ kind: Kind, at now: Instant) -> Int {
        let stamp = now.nanoseconds / 1_000_000_000 / RecentCounts.slotSeconds
        var total = 0
        for slot in slots.indices
        where slotPeriodNumbers[slot] > stamp - Int64(RecentCounts.slotCount) && slotPeriodNumbers[slot] >= 0 {
            total += Int(slots[slot][kind.rawValue])
        }
        return total
    }

    /// The rate over the last two complete slots, which is ten seconds.
    func perSecond(_ kind: Kind, at now: Instant) -> Double {
        let stamp = now.nanoseconds / 1_000_000_000 / RecentCounts.slotSeconds
        var total = 0
        for slot in slots.indices
        where slotPeriodNumbers[slot] < stamp && slotPeriodNumbers[slot] >= stamp - 2 && slotPeriodNumbers[slot] >= 0 {
            total += Int(slots[slot][kind.rawValue])
        }
        return Double(total) / Double(2 * RecentCounts.slotSeconds)
    }
}

/// The totals of the last five minutes, of one node or summed over several. The property names are JSON keys of
/// `status`.
package struct RecentTotals: Codable, Hashable, Sendable {
    package var accepted = 0
    package var delivered = 0
    package var deferred = 0
    package var bounced = 0
    package var uncertain = 0

    package mutating func add(_ other: RecentTotals) {
        accepted += other.accepted
        delivered += other.delivered
        deferred += other.deferred
        bounced += other.bounced
        uncertain += other.uncertain
    }
}

extension RecentTotals {
    init(_ counts: RecentCounts, at now: Instant) {
        accepted = counts.total(.accepted, at: now)
        delivered = counts.total(.sent, at: now)
        deferred = counts.total(.deferred, at: now)
        bounced = counts.total(.bounced, at: now)
        uncertain = counts.total(.uncertain, at: now)
    }
}

struct ResultKind: Hashable, Sendable {
    /// Nil for results without an upstream.
    var lane: UpstreamID?
    var provider: ProviderID
    var status: LogEvent.Result.Status
    /// Nil unless the result is a rejection.
    var replyClass: ReplyClass?

    /// Hashes only the lane and provider. The status and reply class have few values, and would be hashed slowly, as strings.
    func hash(into hasher: inout Hasher) { hasher.combine((lane?.number ?? -1) << 16 | Int(provider.number)) }
}

/// An upstream's sent, deferred and bounced results since the start of the process.
struct ResultTotals: Sendable {
    private(set) var sent: UInt64 = 0
    private(set) var deferred: UInt64 = 0
    private(set) var bounced: UInt64 = 0

    mutating func add(_ status: LogEvent.Result.Status) {
        switch status {
        case .sent: sent += 1
        case .deferred: deferred += 1
        case .bounced: bounced += 1
        case .expired, .uncertain, .suppressed, .held, .cancelled: break
        }
    }
}
