package import Primitives
package import SMTP

/// The results and the reputation of each source address of an upstream that delivers directly.
///
/// The addresses are this node's own, so nothing here is shared with peers. The empty address is the system's choice.
package struct SourceAddressMonitor: Sendable {
    package enum Receiver: Hashable, Sendable {
        case provider(String), site(String)

        package var name: String {
            switch self {
            case .provider(let name), .site(let name): name
            }
        }
    }

    package enum Result: Sendable {
        case replies(sent: Int, deferred: Int, failed: Int)
        case blocked(Reply)
        /// No session came about, which may or may not be due to the address.
        case unreachable(Reply)
    }

    package struct AddressStatistics: Sendable {
        package var sent = 0
        package var deferred = 0
        package var failed = 0
        /// The share of roughly the last 20 deliveries and blocks that were deliveries.
        package var recentDeliveryRate = 1.0
    }

    package struct Block: Sendable {
        package let address: String
        package let receiver: Receiver
        package let since: Instant
        package var reply = ""
        /// Whether the receiver said that it blocks the address.
        package var isExplicit = false
        /// The transactions that were refused, or that took another address or upstream.
        package var affectedTransactionCount = 0
        fileprivate var lastBlockedAt: Instant

        package var avoidedUntil: Instant { lastBlockedAt + SourceAddressMonitor.avoidancePeriod }
    }

    /// A blocked address gets mail again after this time, which shows whether the block has ended.
    package static let avoidancePeriod = Duration.minutes(10)
    private static let blockRetention = Duration.hours(1)
    private static let maximumReceivers = 1000

    package private(set) var statisticsByAddress: [String: AddressStatistics] = [:]
    private var blocks: [Receiver: [Block]] = [:]

    package func unblockedAddresses(_ addresses: [String], at receiver: Receiver, _ now: Instant) -> [String] {
        let avoided = (blocks[receiver] ?? []).filter { $0.isExplicit && now < $0.avoidedUntil }
        return addresses.filter { address in !avoided.contains { $0.address == address } }
    }

    /// The blocks because of which mail takes another source address, if there is one.
    package func avoidedAddresses(at now: Instant) -> [Block] {
        blocks.values.joined().filter { $0.isExplicit && !$0.address.isEmpty && now < $0.avoidedUntil }
            .sorted { ($0.receiver.name, $0.address) < ($1.receiver.name, $1.address) }
    }

    /// The recent blocks of an address, those that affected the most mail first.
    package func blocks(of address: String, at now: Instant) -> [Block] {
        blocks.values.joined().filter { $0.address == address && now - $0.lastBlockedAt < Self.blockRetention }
            .sorted {
                ($1.affectedTransactionCount, $0.receiver.name) < ($0.affectedTransactionCount, $1.receiver.name)
            }
    }

    mutating func record(_ result: Result, of address: String, at receiver: Receiver, _ now: Instant) {
        var own = statisticsByAddress[address] ?? AddressStatistics()
        switch result {
        case .replies(let sent, let deferred, let failed):
            own.sent += sent
            own.deferred += deferred
            own.failed += failed
            guard sent > 0 else { break }
            own.recentDeliveryRate += (1 - own.recentDeliveryRate) / 20
            let others = blocks[receiver]?.filter { $0.address != address } ?? []
            blocks[receiver] = others.isEmpty ? nil : others
            recordDiversion(from: receiver)
        case .blocked(let reply):
            own.recentDeliveryRate -= own.recentDeliveryRate / 20
            add(reply, isExplicit: true, address, receiver, now)
        case .unreachable(let reply): add(reply, isExplicit: false, address, receiver, now)
        }
        statisticsByAddress[address] = own
    }

    /// Mail for this receiver has gone another way.
    mutating func recordDiversion(from receiver: Receiver) {
        for index in blocks[receiver]?.indices ?? 0..<0 { blocks[receiver]?[index].affectedTransactionCount += 1 }
    }

    mutating func reset() {
        blocks = [:]
        for address in statisticsByAddress.keys { statisticsByAddress[address]?.recentDeliveryRate = 1 }
    }

    private mutating func add(_ reply: Reply, isExplicit: Bool, _ address: String, _ receiver: Receiver, _ now: Instant)
    {
        if blocks.count >= Self.maximumReceivers { keepLatestHalf() }
        let recent = (blocks[receiver] ?? []).filter { now - $0.lastBlockedAt < Self.blockRetention }
        var block =
            recent.first { $0.address == address }
            ?? Block(address: address, receiver: receiver, since: now, lastBlockedAt: now)
        guard isExplicit || !block.isExplicit else { return }
        block.reply = reply.description.truncated(toBytes: 256)
        block.isExplicit = isExplicit
        block.lastBlockedAt = now
        if isExplicit { block.affectedTransactionCount += 1 }
        blocks[receiver] = recent.filter { $0.address != address } + [block]
    }

    private mutating func keepLatestHalf() {
        let times = blocks.values.compactMap { $0.last?.lastBlockedAt }.sorted()
        blocks = blocks.filter { $0.value.contains { $0.lastBlockedAt > times[times.count / 2] } }
    }
}
