internal import Primitives

/// The gossip record `senders`: a node's latest counts, in numbered batches. Gossip delivers only a record's newest value, so each
/// value also repeats the most recent earlier batches.
package struct SenderGossip: Sendable {
    package struct PeerUpdate {
        var entries: [SenderWatch.Entry] = []
        var copyCountsByHash: [(key: UInt64, count: Int)] = []
        var categoryNames: [MailCategories.Name] = []
        /// Some of the peer's counts were missed.
        var hasGap = false

        package var isEmpty: Bool { entries.isEmpty && copyCountsByHash.isEmpty }
    }

    static let gossipKey = "senders"
    private static let maximumBatches = 16
    /// The size limit for all nodes' records together. Larger records could crowd heartbeats out of a gossip message.
    private static let maximumBytes = 24 << 10

    private var entries: [SenderWatch.Entry] = []
    private var copyCountsByHash: [UInt64: Int] = [:]
    private var batches: [[UInt8]] = []
    private var nextBatchNumber: UInt64 = 0
    private var peerReadPositions: [String: (incarnation: UInt64, next: UInt64)] = [:]

    package init() {}

    mutating func add(_ entry: SenderWatch.Entry) {
        if let index = entries.suffix(64).lastIndex(where: entry.canMerge) {
            entries[index].counts.add(entry.counts)
        } else if entries.count < 4096 {
            if entry.scope != nil { entries.append(entry) }
        } else if entry.counts.tried > 0 {
            // A skipped number tells the peers that their totals are incomplete.
            (entries, batches, nextBatchNumber) = ([], [], nextBatchNumber + 1)
        }
    }

    mutating func add(copy key: UInt64) {
        if copyCountsByHash.count < 256 || copyCountsByHash[key] != nil { copyCountsByHash[key, default: 0] += 1 }
    }

    /// The record's next value; nil if there is nothing new.
    mutating func takeGossipUpdate(incarnation: UInt64, nodes: Int, names: CategoryNames) -> [UInt8]? {
        guard !entries.isEmpty || !copyCountsByHash.isEmpty else { return nil }
        var batch = ByteWriter()
        let budget = max(1024, SenderGossip.maximumBytes / nodes)
        let frequent = copyCountsByHash.sorted { ($0.value, $0.key) > ($1.value, $1.key) }.prefix(budget / 100)
        batch.writeVarint(UInt64(frequent.count))
        for (key, count) in frequent {
            batch.write(key)
            batch.writeVarint(UInt64(count))
        }
        var written = 0
        for entry in entries where batch.bytes.count < budget / 4 {
            let (scope, counts) = (entry.scope, entry.counts)
            let details: [String] = [scope?.broadcast ?? ""] + entry.encodedDetails(names)
            for text in [scope?.user, scope?.client] { batch.writeString(text ?? "") }
            batch.writeString(details.joined(separator: "\0"))
            for number in [entry.time, counts.tried, counts.firstTries, counts.bounced, counts.complained] {
                batch.writeVarint(UInt64(clamping: number))
            }
            written += 1
        }
        (entries, copyCountsByHash, nextBatchNumber) = (Array(entries[written...]), [:], nextBatchNumber + 1)
        batches = batches.suffix(SenderGossip.maximumBatches - 1) + [batch.bytes]
        while batches.reduce(0, { $0 + $1.count }) > budget { batches.removeFirst() }
        var value = ByteWriter()
        value.write(incarnation)
        for (number, batch) in zip((nextBatchNumber - UInt64(batches.count))..., batches) {
            value.writeField(number, batch)
        }
        return value.bytes
    }

    /// The batches of a peer's record that were not read before.
    package mutating func read(_ value: [UInt8], from node: String) -> PeerUpdate {
        var (news, reader) = (PeerUpdate(), ByteReader(value))
        do throws(MalformedBytes) {
            let incarnation = try reader.read(UInt64.self)
            while !reader.isAtEnd {
                let (number, range) = (try reader.readOffsetOrEpoch(), try reader.readStringRange())
                let expected = peerReadPositions[node].flatMap { $0.incarnation == incarnation ? $0.next : nil } ?? 0
                guard number >= expected else { continue }
                if number > expected { news.hasGap = true }
                peerReadPositions[node] = (incarnation, number &+ 1)
                var batch = ByteReader(value, in: range)
                func count() throws(MalformedBytes) -> Int { Int(UInt32(clamping: try batch.readVarint())) }
                for _ in 0..<(try count()) { news.copyCountsByHash.append((try batch.read(UInt64.self), try count())) }
                while !batch.isAtEnd {
                    let (user, client) = try (batch.readText(), batch.readText())
                    let details = try batch.readText().split(bytes: "\0", omittingEmptySubsequences: false)
                    var entry = try SenderWatch.Entry(
                        scope: SenderScope(user: user, client: client, broadcast: details.first ?? ""), time: count(),
                        counts: .init(tried: count(), firstTries: count(), bounced: count(), complained: count()))
                    news.categoryNames += entry.read(details: details.dropFirst())
                    news.entries.append(entry)
                }
            }
        } catch {
            return PeerUpdate(hasGap: true)
        }
        return news
    }
}

extension SenderWatch.Entry {
    fileprivate func canMerge(with other: Self) -> Bool {
        time == other.time && scope == other.scope && categories == other.categories && nonexistentDomainHash == nil
            && other.nonexistentDomainHash == nil
    }

    /// A report's details follow the broadcast's id in the same text, each after a NUL and a letter that says what it is.
    fileprivate func encodedDetails(_ names: CategoryNames) -> [String] {
        var details = nonexistentDomainHash.map { ["d\($0)"] } ?? []
        guard let categories else { return details }
        details.append("c\(categories.rawValue)")
        for key in categories.nameHashes {
            switch names[key] {
            case .list(let name): details.append("l" + name)
            case .tag(let name): details.append("t" + name)
            case nil: break
            }
        }
        return details.filter { !$0.utf8.contains(0) }
    }

    fileprivate mutating func read(details: ArraySlice<String>) -> [MailCategories.Name] {
        func values(_ letter: String) -> [String] { details.compactMap { $0.removing(prefix: letter) } }
        nonexistentDomainHash = values("d").first.flatMap { UInt64($0) }
        categories = values("c").first.flatMap { UInt64($0) }.map { MailCategories(rawValue: $0) }
        return values("l").map { .list($0) } + values("t").map { .tag($0) }
    }
}
