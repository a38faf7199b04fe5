internal import Primitives

/// The possible duplicates that have no `uncertain` frame yet.
struct PossibleDuplicates: Sendable {
    /// The gossip key under which a replica names twins to their journals' owners.
    static let gossipKey = "twins"
    private static let limit = 1000

    private var journalsByDuplicate: [MessageID: JournalID] = [:]
    private var lastGossipValue: [UInt8] = []
    /// The twins that were marked and may still be named, so that each gets one frame.
    private var markedDuplicates: Set<MessageID> = []
    /// Submissions whose clients left before they were accepted.
    private var abandonedSubmissions: Set<MessageID> = []
    private var nextReview = Instant(nanoseconds: .min)

    mutating func add(twin id: MessageID, in journal: JournalID) {
        if journalsByDuplicate.count < PossibleDuplicates.limit { journalsByDuplicate[id] = journal }
    }

    mutating func remove(twin id: MessageID) { journalsByDuplicate[id] = nil }
    mutating func removeTwins(in journal: JournalID) {
        journalsByDuplicate = journalsByDuplicate.filter { $0.value != journal }
    }

    mutating func add(abandoned id: MessageID) {
        if abandonedSubmissions.count >= PossibleDuplicates.limit { abandonedSubmissions = [] }
        abandonedSubmissions.insert(id)
    }

    mutating func take(abandoned id: MessageID) -> Bool {
        !abandonedSubmissions.isEmpty && abandonedSubmissions.remove(id) != nil
    }

    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        nextReview = now + .seconds(1)
        return true
    }

    /// The new value for `gossipKey`; nil if it has not changed.
    mutating func takeGossipUpdate() -> [UInt8]? {
        var writer = ByteWriter()
        for (id, journal) in journalsByDuplicate.sorted(by: { $0.key < $1.key }) {
            writer.write(id.ulid)
            writer.write(journal.ulid)
        }
        guard writer.bytes != lastGossipValue else { return nil }
        lastGossipValue = writer.bytes
        return lastGossipValue
    }

    /// The twins in these gossip values that this node has to mark now.
    mutating func take(from values: [[UInt8]], owned: Set<JournalID>) -> [(MessageID, JournalID)] {
        let earlier = exchange(&markedDuplicates, with: [])
        var due: [(MessageID, JournalID)] = []
        for value in values {
            var reader = ByteReader(value)
            while let id = try? MessageID(reader.readULID()), let journal = try? JournalID(reader.readULID()) {
                guard owned.contains(journal), markedDuplicates.insert(id).inserted, !earlier.contains(id) else {
                    continue
                }
                due.append((id, journal))
            }
        }
        return due
    }
}
