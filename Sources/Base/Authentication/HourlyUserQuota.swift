package import Primitives

/// Counts each user's mail in the last hour, to enforce cluster-wide limits per user.
///
/// All nodes pick the same live node to count for a user (`countingNode`), which makes the limit exact. Every node gossips
/// all the counts that it knows, and merges by taking the maximum, so another node can continue when the counting node
/// dies or restarts. Two nodes may count at once in the moments when the nodes disagree about who is alive.
///
/// The sliding window is estimated from two clock hours: the previous hour is weighted by its overlap with the last 60
/// minutes.
package struct HourlyUserQuota: Sendable {
    package struct Limits: Hashable, Sendable {
        package var messages: Int?
        package var recipients: Int?

        package init(messages: Int? = nil, recipients: Int? = nil) {
            self.messages = messages
            self.recipients = recipients
        }

        package var isEmpty: Bool { messages == nil && recipients == nil }
    }

    package enum ReservationResult: Hashable, Sendable {
        case granted
        /// The limit is reached, and the requested amount will be free after this time.
        case wait(Duration)
        /// The request exceeds the limit for a whole hour, so it can never be granted.
        case exceedsHourlyLimit
    }

    private struct MailCounts: Hashable, Sendable {
        var messages = 0
        var recipients = 0

        mutating func raise(to other: MailCounts) {
            messages = max(messages, other.messages)
            recipients = max(recipients, other.recipients)
        }
    }

    private struct Entry: Sendable {
        /// The clock hour that `present` counts, in hours since 1970.
        var hour: Int64
        var currentHourCount = MailCounts()
        var previousHourCount = MailCounts()

        mutating func advanceHour(to now: Int64) {
            guard now != hour else { return }
            previousHourCount = now == hour + 1 ? currentHourCount : MailCounts()
            currentHourCount = MailCounts()
            hour = now
        }
    }

    package static let gossipKey = "users/use"
    /// The size limit of the encoded counts, which gossip carries as one value.
    private static let maximumGossipBytes = 24 << 10
    /// The limit on users in the gossip record. The users with the least mail are omitted, but the node that counts for such a user
    /// keeps the count.
    private static let maximumPublishedUsers = 1000
    private static let millisecondsPerHour: Int64 = 3_600_000

    private var usageByUser: [String: Entry] = [:]

    package init() {}

    package static func countingNode<Node: Comparable>(of user: String, among living: [Node]) -> Node? {
        var checksum = CRC32C()
        checksum.update(Array(user.utf8))
        return living.isEmpty ? nil : living.sorted()[Int(checksum.value) % living.count]
    }

    /// Adds the messages and their total of recipients to the user's count, if the limits allow all of them.
    package mutating func reserve(
        _ user: String, messages: Int = 1, recipients: Int, _ limits: Limits, at now: WallTime
    ) -> ReservationResult {
        let taken = checkLimits(user, messages: messages, recipients: recipients, limits, at: now)
        if taken == .granted {
            usageByUser[user, default: Entry(hour: now.hoursSinceEpoch)].advanceHour(to: now.hoursSinceEpoch)
            usageByUser[user]?.currentHourCount.messages += messages
            usageByUser[user]?.currentHourCount.recipients += recipients
        }
        return taken
    }

    /// Like `reserve`, but only checks the limits against this node's counts, and adds nothing to them.
    package func checkLimits(
        _ user: String, messages: Int = 1, recipients: Int, _ limits: Limits, at now: WallTime
    ) -> ReservationResult {
        var entry = usageByUser[user] ?? Entry(hour: now.hoursSinceEpoch)
        entry.advanceHour(to: now.hoursSinceEpoch)
        let waits = [
            HourlyUserQuota.timeUntilAvailable(
                messages, limits.messages, entry.currentHourCount.messages, entry.previousHourCount.messages, at: now),
            HourlyUserQuota.timeUntilAvailable(
                recipients, limits.recipients, entry.currentHourCount.recipients, entry.previousHourCount.recipients,
                at: now),
        ]
        guard let longest = waits.max(), longest > .zero else { return .granted }
        return longest > .hours(2) ? .exceedsHourlyLimit : .wait(longest)
    }

    /// The time until `present + past × overlap + amount` is within the limit, where overlap is the fraction of the
    /// previous hour that lies within the last 60 minutes.
    private static func timeUntilAvailable(_ amount: Int, _ limit: Int?, _ current: Int, _ past: Int, at now: WallTime)
        -> Duration
    {
        guard let limit else { return .zero }
        guard amount <= limit else { return .days(1) }
        let gone = Double(now.milliseconds - now.hoursSinceEpoch * millisecondsPerHour) / Double(millisecondsPerHour)
        let free = Double(limit - amount)
        if Double(current) + Double(past) * (1 - gone) <= free { return .zero }
        let at = Double(current) <= free ? 1 - (free - Double(current)) / Double(past) : 2 - free / Double(current)
        return max(.seconds(1), .milliseconds(Int64(((at - gone) * Double(millisecondsPerHour)).rounded())))
    }

    // MARK: Between nodes

    /// Encodes the known counts as the value of the gossip record.
    package mutating func encodeForGossip(at now: WallTime) -> [UInt8] {
        usageByUser = usageByUser.filter { now.hoursSinceEpoch - $0.value.hour <= 1 }
        // Select the busiest users by a rising threshold, because sorting very many would stall the event loop.
        var busiest = usageByUser
        var floor = 1
        while busiest.count > HourlyUserQuota.maximumPublishedUsers {
            busiest = busiest.filter {
                $0.value.currentHourCount.messages + $0.value.previousHourCount.messages > floor
            }
            floor *= 2
        }
        var writer = ByteWriter()
        for (user, entry) in busiest.sorted(by: { $0.key < $1.key }) {
            guard writer.bytes.count + user.utf8.count + 48 < HourlyUserQuota.maximumGossipBytes else { break }
            writer.writeString(user)
            writer.writeVarint(UInt64(max(0, entry.hour)))
            for count in [entry.currentHourCount, entry.previousHourCount] {
                writer.writeVarint(UInt64(count.messages))
                writer.writeVarint(UInt64(count.recipients))
            }
        }
        return writer.bytes
    }

    /// Merges another node's counts, up to the first malformed entry. The rest is skipped because its entries cannot be
    /// located; gossip repeats all counts, so a later record supplies them.
    package mutating func mergeGossip(_ bytes: [UInt8], at now: WallTime) {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd {
            guard case (let user, var theirs)? = try? HourlyUserQuota.readEntry(&reader) else { return }
            // Ignore counts that are expired, or that lie in the future because the peer's clock is wrong.
            guard (0...1).contains(now.hoursSinceEpoch - theirs.hour) else { continue }
            theirs.advanceHour(to: now.hoursSinceEpoch)
            var mine = usageByUser[user] ?? Entry(hour: now.hoursSinceEpoch)
            mine.advanceHour(to: now.hoursSinceEpoch)
            mine.currentHourCount.raise(to: theirs.currentHourCount)
            mine.previousHourCount.raise(to: theirs.previousHourCount)
            usageByUser[user] = mine
        }
    }

    private static func readEntry(_ reader: inout ByteReader) throws(MalformedBytes) -> (user: String, Entry) {
        let user = try reader.readText()
        let hour = Int64(clamping: try reader.readVarint())
        return (
            user, Entry(hour: hour, currentHourCount: try readCount(&reader), previousHourCount: try readCount(&reader))
        )
    }

    private static func readCount(_ reader: inout ByteReader) throws(MalformedBytes) -> MailCounts {
        // Cap the numbers, so that their sums cannot overflow.
        func number(_ reader: inout ByteReader) throws(MalformedBytes) -> Int {
            Int(min(try reader.readVarint(), 1_000_000_000_000))
        }
        return MailCounts(messages: try number(&reader), recipients: try number(&reader))
    }
}

extension WallTime {
    fileprivate var hoursSinceEpoch: Int64 { milliseconds / 3_600_000 }
}
