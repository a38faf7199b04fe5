internal import Primitives

/// One node's demand, use and share for one limit.
struct NodeLimitReport: Hashable, Sendable {
    var kind: Limiter.Kind
    /// The cluster-wide total to divide, in the units of `kind`.
    var clusterTotal: Int
    /// For a daily limit, the day that these numbers refer to.
    var day = 0
    /// The number of waiting recipients or messages.
    var waitingCount = 0
    /// The current use: thousandths per second for a rate, today's count for a daily limit, otherwise the number open.
    var currentUsage = 0
    /// The size of the largest transaction that this limit made wait.
    var largestRefusedAmount = 0
    /// The share that the node currently applies.
    var share = 0

    var hasDemand: Bool { waitingCount > 0 || (kind != .day && currentUsage > 0) }
    var wantedConnections: Int { currentUsage + waitingCount }
    var wantedPerSecond: Double { max(Double(waitingCount) / Double(Limiter.rateDemandFactor), usagePerSecond) }
    var rateWeight: Double { Double(waitingCount) + usagePerSecond }

    private var usagePerSecond: Double { Double(currentUsage) / 1000 }
}

/// The gossip record `limits/demand`: a node's demand for each limit, and which version of whose grants the node uses.
struct LimitsDemand: Hashable, Sendable {
    static let key = "limits/demand"
    static let maximumReportedLimits = 256

    var processStartOrder: UInt64 = 0
    var publishSequence: UInt64 = 0
    /// Whether the node uses an equal share of limits without a grant. False while it waits for a coordinator.
    var usesEqualShare = false
    var term: UInt64 = 0
    var coordinator = ""
    var appliedGrantsVersion: UInt64 = 0
    var demandByLimit: [UInt64: NodeLimitReport] = [:]

    func encoded() -> [UInt8] {
        var writer = ByteWriter(reserving: 64 + demandByLimit.count * 28)
        writer.write(LimitsFormat.version)
        writer.writeVarint(processStartOrder)
        writer.writeVarint(publishSequence)
        writer.write(UInt8(usesEqualShare ? 1 : 0))
        writer.writeVarint(term)
        writer.writeString(coordinator)
        writer.writeVarint(appliedGrantsVersion)
        for (id, want) in demandByLimit.sorted(by: { $0.key < $1.key }).prefix(LimitsDemand.maximumReportedLimits) {
            writer.write(id)
            writer.write(want.kind.rawValue)
            for number in [
                want.clusterTotal, want.day, want.waitingCount, want.currentUsage, want.largestRefusedAmount,
                want.share,
            ] {
                writer.writeVarint(UInt64(max(0, number)))
            }
        }
        return writer.bytes
    }

    init() {}

    init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        try LimitsFormat.checkVersion(&reader)
        processStartOrder = try reader.readVarint()
        publishSequence = try reader.readVarint()
        usesEqualShare = try reader.read(UInt8.self) != 0
        term = try LimitsFormat.readTerm(&reader)
        coordinator = try reader.readText()
        appliedGrantsVersion = try reader.readVarint()
        while !reader.isAtEnd, demandByLimit.count < LimitsDemand.maximumReportedLimits {
            let id = try reader.read(UInt64.self)
            let kind = Limiter.Kind(rawValue: try reader.read())
            var numbers: [Int] = []
            for _ in 0..<6 { numbers.append(try LimitsFormat.readNumber(&reader)) }
            // Skip a kind that a newer version added. Its entry has the same length.
            guard let kind else { continue }
            demandByLimit[id] = NodeLimitReport(
                kind: kind, clusterTotal: numbers[0], day: numbers[1], waitingCount: numbers[2],
                currentUsage: numbers[3],
                largestRefusedAmount: numbers[4],
                share: numbers[5])
        }
    }
}

/// The gossip record `limits/grants`: each node's share of each limit. A limit that is not listed is divided equally.
struct LimitsGrants: Hashable, Sendable {
    static let key = "limits/grants"
    static let maximumLimits = 256
    static let maximumNodes = 64
    /// The size limit of the encoded record, which must fit into one gossip response.
    static let maximumBytes = 24 << 10

    struct Entry: Hashable, Sendable {
        var day = 0
        /// Each node's share, in the order of `nodes`.
        var shares: [Int]
    }

    var isCoordinating = true
    var term: UInt64 = 0
    var publishSequence: UInt64 = 0
    var version: UInt64 = 0
    var nodes: [String] = []
    var entries: [UInt64: Entry] = [:]

    func encoded() -> [UInt8] {
        var writer = ByteWriter(reserving: 64 + entries.count * (12 + nodes.count * 4))
        writer.write(LimitsFormat.version)
        writer.write(UInt8(isCoordinating ? 1 : 0))
        writer.writeVarint(term)
        writer.writeVarint(publishSequence)
        writer.writeVarint(version)
        writer.writeVarint(UInt64(nodes.count))
        for node in nodes { writer.writeString(node) }
        for (id, entry) in entries.sorted(by: { $0.key < $1.key }) {
            writer.write(id)
            writer.writeVarint(UInt64(max(0, entry.day)))
            for share in entry.shares { writer.writeVarint(UInt64(max(0, share))) }
        }
        return writer.bytes
    }

    init() {}

    init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        try LimitsFormat.checkVersion(&reader)
        isCoordinating = try reader.read(UInt8.self) != 0
        term = try LimitsFormat.readTerm(&reader)
        publishSequence = try reader.readVarint()
        version = try reader.readVarint()
        let count = try reader.readVarint()
        guard count <= UInt64(LimitsGrants.maximumNodes) else { throw MalformedBytes("too many nodes") }
        for _ in 0..<count { nodes.append(try reader.readText()) }
        while !reader.isAtEnd, entries.count < LimitsGrants.maximumLimits {
            let id = try reader.read(UInt64.self)
            var entry = Entry(day: try LimitsFormat.readNumber(&reader), shares: [])
            for _ in 0..<count { entry.shares.append(try LimitsFormat.readNumber(&reader)) }
            entries[id] = entry
        }
    }
}

enum LimitsFormat {
    static let version: UInt8 = 1
    /// The highest valid term. No real cluster changes its coordinator this often, and rejecting higher terms keeps a corrupt
    /// record from using up all term numbers.
    static let highestTerm: UInt64 = 1 << 40
    /// The cap on decoded numbers, which keeps their sums far from overflow.
    static let maximumDecodedNumber = 1_000_000_000_000

    static func checkVersion(_ reader: inout ByteReader) throws(MalformedBytes) {
        guard try reader.read(UInt8.self) == version else { throw MalformedBytes("unsupported version") }
    }

    static func readTerm(_ reader: inout ByteReader) throws(MalformedBytes) -> UInt64 {
        let term = try reader.readVarint()
        guard term <= highestTerm else { throw MalformedBytes("term out of range") }
        return term
    }

    static func readNumber(_ reader: inout ByteReader) throws(MalformedBytes) -> Int {
        Int(min(try reader.readVarint(), UInt64(maximumDecodedNumber)))
    }
}
