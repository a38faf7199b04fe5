internal import Primitives

/// The possible duplicates that have no `uncertain` frame yet.
struct PossibleDuplicates: Sendable {
    /// The gossip key under which a replica names twins to their journals' owners.
    static let gossipKey = "twins"
    private static let limit = 1000

    private var twins: [MessageID: JournalID] = [:]
    private var published: [UInt8] = []
    /// The twins that were marked and may still be named, so that each gets one frame.
    private var marked: Set<MessageID> = []
    /// Submissions whose clients left before they were accepted.
    private var abandoned: Set<MessageID> = []
    private var nextReview = Instant(nanoseconds: .min)

    mutating func add(twin id: MessageID, in journal: JournalID) {
        if twins.count < PossibleDuplicates.limit { twins[id] = journal }
    }

    mutating func remove(twin id: MessageID) { twins[id] = nil }
    mutating func removeTwins(in journal: JournalID) { twins = twins.filter { $0.value != journal } }

    mutating func add(abandoned id: MessageID) {
        if abandoned.count >= PossibleDuplicates.limit { abandoned = [] }
        abandoned.insert(id)
    }

    mutating func take(abandoned id: MessageID) -> Bool { !abandoned.isEmpty && abandoned.remove(id) != nil }

    mutating func beginReview(at now: Instant) -> Bool {
        guard now >= nextReview else { return false }
        nextReview = now + .seconds(1)
        return true
    }

    /// The new value for `gossipKey`; nil if it has not changed.
    mutating func publish() -> [UInt8]? {
        var writer = ByteWriter()
        for (id, journal) in twins.sorted(by: { $0.key < $1.key }) {
            writer.write(id.ulid)
            writer.write(journal.ulid)
        }
        guard writer.bytes != published else { return nil }
        published = writer.bytes
        return published
    }

    /// The twins in these gossip values that this node has to mark now.
    mutating func take(from values: [[UInt8]], owned: Set<JournalID>) -> [(MessageID, JournalID)] {
        let earlier = exchange(&marked, with: [])
        var due: [(MessageID, JournalID)] = []
        for value in values {
            var reader = ByteReader(value)
            while let id = try? MessageID(reader.readULID()), let journal = try? JournalID(reader.readULID()) {
                guard owned.contains(journal), marked.insert(id).inserted, !earlier.contains(id) else { continue }
                due.append((id, journal))
            }
        }
        return due
    }
}
