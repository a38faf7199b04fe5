package import Primitives

/// Cluster-wide usage counters for rate limits: each client's open connections, and its messages, recipients, errors
/// and so on within the period of a limit.
///
/// Each node counts its own traffic. With each heartbeat it publishes the clients that have used a noticeable part of a
/// limit (gossip record `clients`), and it adds the peers' counts to its own. A client can therefore exceed a limit
/// only by the unpublished counts (at most a quarter of the limit), plus what it does on several nodes within one
/// heartbeat.
///
/// Periods are aligned to the wall clock, so all nodes share them. Usage is a sliding window: the current period's
/// count, plus the previous period's weighted by its overlap with the window.
package struct ClientUsage: Sendable {
    package enum Client: Hashable, Sendable {
        /// An IPv4 address, or the /64 network of an IPv6 address, which usually belongs to one customer.
        case address(String)
        /// An address to which delivery reports are sent, with its domain in lower case.
        case reportRecipient(String)
        /// A sender whose content was rejected at one provider (see SecondOpinions.swift).
        case rejectedSender(String)
    }

    package enum Measure: UInt8, Hashable, Sendable {
        /// Connections that are currently open. This measure has no period.
        case openConnections
        /// Connections that ended without a login within the period.
        case connections
        case messages, recipients, errors
        /// Delivery reports sent to one address (`Client.reportRecipient`).
        case reports
        /// Counts of rejected messages. `opinions`: retried at a second upstream. `confirmations`: rejected there too. `spam`:
        /// rejected there as spam.
        case secondOpinions, confirmations, spam
    }

    /// The limit on local counters, about 15 MB. Beyond it, new clients are neither counted nor limited until others have been idle
    /// for a period. Only an attack from 100,000 different networks reaches it.
    package static let maximumCounters = 100_000
    /// The most counters that are published to peers. Those closest to their limits are chosen.
    package static let maximumPublishedCounters = 256
    private static let maximumPublishedBytes = 16 << 10

    private struct Key: Hashable {
        var client: Client
        var measure: Measure
        /// The limit's period in seconds; 0 for open connections.
        var period: UInt32

        init(_ client: Client, _ measure: Measure, per period: Duration = .zero) {
            self.client = client
            self.measure = measure
            self.period = UInt32(clamping: Int(period.inSeconds))
        }
    }

    private struct WindowCounter: Hashable {
        /// The sequence number of the wall-clock period whose usage is in `currentUsage`. `previousUsage` holds the
        /// previous period's usage.
        var periodNumber: Int64 = 0
        var currentUsage: UInt32 = 0
        var previousUsage: UInt32 = 0

        /// Advances to the period that contains `now`. If the clock went back, the counter stays in its period.
        mutating func advancePeriod(at now: WallTime, _ period: UInt32) {
            let current = periodPosition(at: now, period).number
            guard current > periodNumber else { return }
            previousUsage = current == periodNumber + 1 ? currentUsage : 0
            currentUsage = 0
            periodNumber = current
        }

        func used(at now: WallTime, _ period: UInt32) -> Double {
            guard period > 0 else { return Double(currentUsage) }
            let (current, part) = periodPosition(at: now, period)
            if current <= periodNumber {
                return Double(currentUsage) + Double(previousUsage) * (current == periodNumber ? 1 - part : 1)
            }
            return current == periodNumber + 1 ? Double(currentUsage) * (1 - part) : 0
        }

        private func periodPosition(at now: WallTime, _ period: UInt32) -> (number: Int64, part: Double) {
            let length = Int64(period) * 1000
            let number = now.milliseconds / length
            return (number, Double(now.milliseconds - number * length) / Double(length))
        }
    }

    private var counts: [Key: WindowCounter] = [:]
    /// When there are this many counters, the expired ones are dropped, at most once a second.
    private var sweepThreshold = 1024
    private var sweptAt = WallTime(milliseconds: 0)
    /// The counters to publish, each with the fraction of its limit that it had last reached.
    private var limitFractionsToPublish: [Key: Double] = [:]
    /// The counters that live peers have published, by node name.
    private var peerCounts: [String: [Key: WindowCounter]] = [:]
    /// The number of live nodes, including this one.
    private var liveNodeCount = 1

    // MARK: Counting

    /// Adds `amount`, unless that would exceed one of the limits. In that case it counts nothing and returns the limit.
    package mutating func reserve(
        _ measure: Measure, _ amount: Int = 1, of client: Client, within limits: [Rate], at now: WallTime
    ) -> Rate? {
        for limit in limits
        where used(measure, of: client, per: limit.period, at: now) + Double(amount) > limit.count { return limit }
        add(measure, amount, of: client, within: limits, at: now)
        return nil
    }

    /// Adds `amount`, even if that exceeds a limit.
    package mutating func add(
        _ measure: Measure, _ amount: Int = 1, of client: Client, within limits: [Rate], at now: WallTime
    ) {
        for limit in limits {
            let key = Key(client, measure, per: limit.period)
            guard makeRoom(for: key, at: now) else { continue }
            var count = counts[key] ?? WindowCounter()
            count.advancePeriod(at: now, key.period)
            count.currentUsage = UInt32(clamping: Int(count.currentUsage) + amount)
            counts[key] = count
            publishIfSignificant(key, part: count.used(at: now, key.period) / limit.count)
        }
    }

    /// The client's cluster-wide usage within the last `period`.
    package func used(_ measure: Measure, of client: Client, per period: Duration, at now: WallTime) -> Double {
        let key = Key(client, measure, per: period)
        return peerCounts.values.reduce(counts[key]?.used(at: now, key.period) ?? 0) {
            $0 + ($1[key]?.used(at: now, key.period) ?? 0)
        }
    }

    // MARK: Open connections

    /// Counts a new connection. Returns false, without counting it, if the client has reached the limit.
    package mutating func admitConnection(by client: Client, limit: Int) -> Bool {
        guard connectionCount(by: client) < limit else { return false }
        let key = Key(client, .openConnections)
        let open = (counts[key]?.currentUsage ?? 0) + 1
        counts[key] = WindowCounter(currentUsage: open)
        publishIfSignificant(key, part: Double(open) / Double(limit))
        return true
    }

    /// Call this once for each `admitConnection(by:limit:)` that returned true.
    package mutating func releaseConnection(by client: Client) {
        let key = Key(client, .openConnections)
        guard let open = counts[key]?.currentUsage else { return }
        counts[key] = open > 1 ? WindowCounter(currentUsage: open - 1) : nil
    }

    /// The client's open connections in the whole cluster.
    package func connectionCount(by client: Client) -> Int {
        let key = Key(client, .openConnections)
        return peerCounts.values.reduce(Int(counts[key]?.currentUsage ?? 0)) { $0 + Int($1[key]?.currentUsage ?? 0) }
    }

    // MARK: Memory limits

    private mutating func makeRoom(for key: Key, at now: WallTime) -> Bool {
        guard counts.count >= sweepThreshold, counts[key] == nil else { return true }
        guard now - sweptAt >= .seconds(1) else { return counts.count < ClientUsage.maximumCounters }
        sweptAt = now
        counts = counts.filter { $1.used(at: now, $0.period) > 0 }
        sweepThreshold = min(max(1024, 2 * counts.count), ClientUsage.maximumCounters)
        return counts.count < ClientUsage.maximumCounters
    }

    /// Marks a counter for publishing once it reaches a quarter of the limit, divided by the number of nodes.
    private mutating func publishIfSignificant(_ key: Key, part: Double) {
        // Assume at least three nodes: none are known before the first heartbeat, and early connections may stay open.
        guard part * Double(4 * max(liveNodeCount, 3)) >= 1 else { return }
        guard
            limitFractionsToPublish[key] != nil
                || limitFractionsToPublish.count < 16 * ClientUsage.maximumPublishedCounters
        else { return }
        limitFractionsToPublish[key] = part
    }
}

// MARK: - Sharing

extension ClientUsage {
    static let gossipKey = "clients"
    private static let format: UInt8 = 1

    /// Sets the live nodes, including this one, and discards the counters of all others.
    mutating func updateNodes(alive names: [String]) {
        liveNodeCount = max(1, names.count)
        for name in peerCounts.keys where !names.contains(name) { peerCounts[name] = nil }
    }

    /// Encodes the counters for gossip; nil if there are no live peers.
    mutating func makeGossipValue(at now: WallTime) -> [UInt8]? {
        guard liveNodeCount > 1 else { return nil }
        limitFractionsToPublish = limitFractionsToPublish.filter { key, _ in
            counts[key].map { $0.used(at: now, key.period) > 0 } ?? false
        }
        var writer = ByteWriter()
        writer.write(ClientUsage.format)
        // A stable order keeps the record identical while the counts are, so gossip need not resend it.
        let order = limitFractionsToPublish.sorted { ($1.value, $0.key.client.name) < ($0.value, $1.key.client.name) }
        for (key, _) in order.prefix(ClientUsage.maximumPublishedCounters) {
            guard let count = counts[key], writer.bytes.count < ClientUsage.maximumPublishedBytes else { continue }
            writer.write(key.client.kind)
            writer.writeString(key.client.name)
            writer.write(key.measure.rawValue)
            writer.writeVarint(UInt64(key.period))
            writer.writeVarint(UInt64(clamping: count.periodNumber))
            writer.writeVarint(UInt64(count.currentUsage))
            writer.writeVarint(UInt64(count.previousUsage))
        }
        return writer.bytes
    }

    /// Replaces a peer's counters. If its record is malformed, the counters before the error are used.
    mutating func replacePeerCounts(from node: String, _ value: [UInt8]) {
        var found: [Key: WindowCounter] = [:]
        var reader = ByteReader(value)
        if (try? reader.read(UInt8.self)) == ClientUsage.format {
            while !reader.isAtEnd, found.count < ClientUsage.maximumPublishedCounters,
                let (key, count) = ClientUsage.readCounter(&reader)
            {
                // Skip counters of kinds that only a newer version knows.
                if let key { found[key] = count }
            }
        }
        peerCounts[node] = found.isEmpty ? nil : found
    }

    private static func readCounter(_ reader: inout ByteReader) -> (Key?, WindowCounter)? {
        do throws(MalformedBytes) {
            let kind = try reader.read(UInt8.self)
            let client = Client(kind: kind, name: try reader.readText())
            let measure = Measure(rawValue: try reader.read())
            let period = Duration.seconds(Int64(clamping: min(try reader.readVarint(), 1 << 32)))
            var count = WindowCounter()
            count.periodNumber = Int64(clamping: try reader.readVarint())
            count.currentUsage = UInt32(clamping: try reader.readVarint())
            count.previousUsage = UInt32(clamping: try reader.readVarint())
            guard let client, let measure else { return (nil, count) }
            return (Key(client, measure, per: period), count)
        } catch {
            return nil
        }
    }
}

extension ClientUsage.Client {
    fileprivate var kind: UInt8 {
        switch self {
        case .address: 0
        case .reportRecipient: 2
        case .rejectedSender: 3
        }
    }

    fileprivate var name: String {
        switch self {
        case .address(let name), .reportRecipient(let name), .rejectedSender(let name): name
        }
    }

    fileprivate init?(kind: UInt8, name: String) {
        switch kind {
        case 0: self = .address(name)
        case 2: self = .reportRecipient(name)
        case 3: self = .rejectedSender(name)
        default: return nil
        }
    }
}
