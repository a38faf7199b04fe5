package import Primitives
internal import SMTP

/// An index of the deliveries of the last seven days to upstreams that send reports, by the identifiers that a report
/// may use.
///
/// It keeps hashes, each of an identifier together with the recipient, since a report is about one recipient.
/// Everything else about a message is read from its journal or the history. Beyond the limit, the oldest deliveries are
/// dropped. `ops/docs/operate/sizing.md` has its size.
package struct SentIndex: Sendable {
    /// An identifier by which a report may refer to a message.
    package enum LookupKey: Hashable, Sendable {
        case remoteID(String, upstream: String)
        case messageID(String, upstream: String)
        case message(MessageID)
        /// The message and the recipient's index, from a tagged sender.
        case index(MessageID, Int)
        /// The upstream's id for a transaction, whose reports do not name a recipient.
        case transaction(String, upstream: String)
    }

    package struct SentDelivery: Hashable, Sendable {
        package var message: MessageID
        /// Nil if the delivery was found in the message history.
        package var journal: JournalID?
        package var recipient: Int
        package var at: WallTime
        /// Whether this node sent the message. Other nodes' deliveries are known from the copies of their journals.
        package var isSentByThisNode: Bool
        /// The SMTP user or API key that submitted the message; empty if there is none.
        package var user: String
        /// The address of the submitting client, with or without its port. It is kept only if there is no user.
        package var client = ""
        /// Nil if the delivery was found in the message history.
        package var categories: MailCategories?
        /// The recipient as it was submitted, if a report may spell it otherwise or omit it.
        package var submittedAddress: [UInt8]?
        /// Whether a report by `transaction` may concern another recipient instead.
        package var sharesTransaction = false

        package init(
            message: MessageID, journal: JournalID?, recipient: Int, at: WallTime, isSentByThisNode: Bool,
            user: String = ""
        ) {
            self.message = message
            self.journal = journal
            self.recipient = recipient
            self.at = at
            self.isSentByThisNode = isSentByThisNode
            self.user = user
        }
    }

    package static let limit = 1_000_000
    package static let lifetime = Duration.days(7)
    /// The most identifiers that one delivery can have.
    package static let maximumKeysPerDelivery = 4

    private struct Entry: Sendable {
        var message: ULID
        var journal: ULID
        var milliseconds: Int64
        var recipient: UInt32
        var isSentByThisNode: Bool
        var hasCategories: Bool
        /// An index into `submitters`. At 16 bits it fits into the entry's padding.
        var user: UInt16
        var categories: MailCategories
        var keyHashes: (Int, Int, Int, Int)
    }

    private let limit: Int
    private var entries = Deque<Entry>()
    /// The number of the oldest entry. The entries are numbered consecutively.
    private var firstEntryNumber: UInt32 = 0
    private var entryNumbersByKeyHash: [Int: UInt32] = [:]
    private var submittedAddresses: [UInt32: [UInt8]] = [:]
    private var entriesSharingTransaction: Set<UInt32> = []
    private var submitters = [""]
    private var submitterIndices: [String: UInt16] = ["": 0]

    package init(limit: Int = SentIndex.limit) { self.limit = limit }

    package var count: Int { entries.count }

    package mutating func add(_ sent: SentDelivery, to address: some Collection<UInt8>, names: [LookupKey]) {
        evictOldEntries(before: sent.at)
        let user = sent.user.isEmpty ? index(ofClient: sent.client) : index(ofUser: sent.user)
        var hashes = [0, 0, 0, 0]
        let number = firstEntryNumber &+ UInt32(truncatingIfNeeded: entries.count)
        for (position, name) in names.prefix(SentIndex.maximumKeysPerDelivery).enumerated() {
            let hash = SentIndex.hash(name, address)
            hashes[position] = hash
            if case .transaction = name {
                let other = find(name, to: address, at: sent.at)
                let isShared = other.map {
                    $0.sharesTransaction || ($0.message, $0.recipient) != (sent.message, sent.recipient)
                }
                if sent.sharesTransaction || isShared == true { entriesSharingTransaction.insert(number) }
                submittedAddresses[number] = Array(address)
            }
            entryNumbersByKeyHash[hash] = number
        }
        if address.contains(where: { $0 >= 0x80 }) { submittedAddresses[number] = Array(address) }
        entries.append(
            Entry(
                message: sent.message.ulid, journal: sent.journal?.ulid ?? .zero, milliseconds: sent.at.milliseconds,
                recipient: UInt32(clamping: sent.recipient), isSentByThisNode: sent.isSentByThisNode,
                hasCategories: sent.categories != nil,
                user: user, categories: sent.categories ?? MailCategories(),
                keyHashes: (hashes[0], hashes[1], hashes[2], hashes[3])))
    }

    /// The delivery with this identifier and recipient; nil if it is unknown or has expired.
    package func find(_ name: LookupKey, to address: some Collection<UInt8>, at now: WallTime) -> SentDelivery? {
        guard let number = entryNumbersByKeyHash[SentIndex.hash(name, address)] else { return nil }
        let position = Int(number &- firstEntryNumber)
        guard position < entries.count else { return nil }
        let entry = entries[position]
        let at = WallTime(milliseconds: entry.milliseconds)
        guard now - at <= SentIndex.lifetime else { return nil }
        var sent = SentDelivery(
            message: MessageID(entry.message), journal: entry.journal == .zero ? nil : JournalID(entry.journal),
            recipient: Int(entry.recipient),
            at: at, isSentByThisNode: entry.isSentByThisNode, user: submitters[Int(entry.user)])
        if let client = sent.user.removing(prefix: "\0") { (sent.user, sent.client) = ("", client) }
        if entry.hasCategories { sent.categories = entry.categories }
        sent.submittedAddress = submittedAddresses[number]
        sent.sharesTransaction = entriesSharingTransaction.contains(number)
        return sent
    }

    /// The index of a client's IP address in `submitters`, where it has a NUL prefix. New addresses get 0 once
    /// `submitters` is half full.
    private mutating func index(ofClient client: String) -> UInt16 {
        guard !client.isEmpty else { return 0 }
        let name = "\0" + (IPAddress(client: client)?.description ?? client)
        return submitters.count < 1 << 15 ? index(ofUser: name) : submitterIndices[name] ?? 0
    }

    /// The user's index in `submitters`. Once `submitters` holds 65,535 names, new users get 0 (unknown) until the
    /// process restarts.
    private mutating func index(ofUser user: String) -> UInt16 {
        if let index = submitterIndices[user] { return index }
        guard let index = UInt16(exactly: submitters.count) else { return 0 }
        submitters.append(user)
        submitterIndices[user] = index
        return index
    }

    private mutating func evictOldEntries(before now: WallTime) {
        while let oldest = entries.first,
            entries.count >= limit || now - WallTime(milliseconds: oldest.milliseconds) > SentIndex.lifetime
        {
            _ = entries.popFirst()
            for name in [oldest.keyHashes.0, oldest.keyHashes.1, oldest.keyHashes.2, oldest.keyHashes.3]
            where entryNumbersByKeyHash[name] == firstEntryNumber {
                entryNumbersByKeyHash[name] = nil
            }
            submittedAddresses[firstEntryNumber] = nil
            entriesSharingTransaction.remove(firstEntryNumber)
            firstEntryNumber &+= 1
        }
    }

    /// Hashes an identifier with the recipient's address. The address is omitted if the identifier implies it.
    private static func hash(_ name: LookupKey, _ address: some Collection<UInt8>) -> Int {
        var hasher = Hasher()
        hasher.combine(name)
        switch name {
        case .index, .transaction: break
        case .remoteID, .messageID, .message: hasher.combine(canonicalAddress(address))
        }
        return hasher.finalize()
    }
}

/// Recently recorded events, for detecting duplicates that the history may not show yet. Beyond `limit`, the oldest are dropped.
package struct SeenEvents: Sendable {
    /// Events are remembered for as long as an envelope tag is valid, because a duplicate report can arrive until then.
    package static let lifetime = EnvelopeTags.lifetime
    package static let limit = 1_000_000

    private let limit: Int
    private var seenHashes: Set<Int> = []
    private var insertionOrder = Deque<(hash: Int, at: WallTime)>()

    package init(limit: Int = SeenEvents.limit) { self.limit = limit }

    /// Whether an event with the same id, or with the same message, recipient, upstream and kind, was already recorded.
    package func contains(_ record: FeedbackRecord) -> Bool {
        SeenEvents.hashes(record).contains { seenHashes.contains($0) }
    }

    package mutating func add(_ record: FeedbackRecord) {
        for hash in SeenEvents.hashes(record) where seenHashes.insert(hash).inserted {
            insertionOrder.append((hash, record.receivedAt))
        }
        while let oldest = insertionOrder.first,
            insertionOrder.count > limit || record.receivedAt - oldest.at > Self.lifetime
        {
            _ = insertionOrder.popFirst()
            seenHashes.remove(oldest.hash)
        }
    }

    /// Forgets an event whose record could not be written, so that a retry is not taken for a duplicate.
    package mutating func remove(_ record: FeedbackRecord) {
        for hash in SeenEvents.hashes(record) { seenHashes.remove(hash) }
    }

    private static func hashes(_ record: FeedbackRecord) -> [Int] {
        var outcome = Hasher()
        outcome.combine(record.message)
        outcome.combine(record.kind)
        outcome.combine(record.upstream)
        outcome.combine(canonicalAddress(record.recipient))
        guard !record.eventID.isEmpty else { return [outcome.finalize()] }
        var name = Hasher()
        name.combine(record.upstream)
        name.combine(record.eventID)
        return [outcome.finalize(), name.finalize()]
    }
}
