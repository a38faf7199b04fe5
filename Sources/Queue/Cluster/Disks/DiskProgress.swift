package import Primitives

/// A position in a disk's write history. `step` increases about once a second while the process writes to its journals.
package struct ProgressMark: Hashable, Comparable, Sendable {
    package var incarnation: UInt64
    package var step: UInt64

    static let zero = ProgressMark(incarnation: 0, step: 0)

    package static func < (a: ProgressMark, b: ProgressMark) -> Bool {
        (a.incarnation, a.step) < (b.incarnation, b.step)
    }
}

/// A vote that this disk cast with a copy from before the restart, while some peers had not yet checked the disk for a revert.
struct UncheckedVote: Hashable, Comparable, Sendable {
    var journal: JournalID
    var incarnation: UInt64
    /// `DiskProgress.highestLostMark` at the time of the vote.
    var highestLostMark: ProgressMark

    static func < (a: UncheckedVote, b: UncheckedVote) -> Bool {
        (a.journal, a.incarnation, a.highestLostMark) < (b.journal, b.incarnation, b.highestLostMark)
    }
}

/// What a disk stores about its own progress and about that of its peers' disks (`protocol.md`, 'Reverted disk').
package struct DiskProgress: Hashable, Sendable {
    private static let maximumRuns = 32
    static let maximumUncheckedVotes = 4096

    /// The last mark of each recent process on this disk, oldest first.
    package internal(set) var lastMarksOfRuns: [ProgressMark] = []
    /// The highest mark that this disk is known to have lost.
    package internal(set) var highestLostMark = ProgressMark.zero
    /// This disk may have lost its copies of the journals that were opened before this time.
    var revertedAt: WallTime?
    var uncheckedVotes: Set<UncheckedVote> = []
    /// The last mark that each peer announced.
    package internal(set) var lastMarksByPeer: [ReplicaID: ProgressMark] = [:]
    /// How far each copy was synced and committed. A file that ends earlier has lost frames (`protocol.md`, 'Damaged copy').
    package internal(set) var durableEnds: [JournalID: UInt64] = [:]

    package init() {}

    /// - Parameter previous: The previous incarnation. If it stored no mark, as in older releases, one with step `.max` is added.
    mutating func beginRun(_ incarnation: UInt64, after previous: UInt64) {
        if previous > lastMarksOfRuns.last?.incarnation ?? 0 {
            lastMarksOfRuns.append(ProgressMark(incarnation: previous, step: .max))
        }
        lastMarksOfRuns =
            lastMarksOfRuns.suffix(DiskProgress.maximumRuns - 1) + [ProgressMark(incarnation: incarnation, step: 0)]
    }

    package func write(to writer: inout ByteWriter) {
        writer.writeList(lastMarksOfRuns) { $0.write($1) }
        writer.write(highestLostMark)
        writer.write(revertedAt?.milliseconds ?? 0)
        writer.writeList(uncheckedVotes.sorted()) { $0.write($1) }
        writer.writeList(lastMarksByPeer.sorted { $0.key < $1.key }) { writer, peer in
            writer.write(peer.key)
            writer.write(peer.value)
        }
        // These come last, because the files of 0.4.0 end before them.
        writer.writeList(durableEnds.sorted { $0.key < $1.key }) { writer, copy in
            writer.write(copy.key.ulid)
            writer.writeVarint(copy.value)
        }
    }

    package init(from reader: inout ByteReader) throws(MalformedBytes) {
        lastMarksOfRuns = try reader.readList { reader throws(MalformedBytes) in try reader.readMark() }
        highestLostMark = try reader.readMark()
        let time: Int64 = try reader.read()
        revertedAt = time == 0 ? nil : WallTime(milliseconds: time)
        uncheckedVotes = Set(try reader.readList { reader throws(MalformedBytes) in try reader.readVote() })
        let marks = try reader.readList { reader throws(MalformedBytes) in
            (try reader.readReplica(), try reader.readMark())
        }
        lastMarksByPeer = Dictionary(marks, uniquingKeysWith: max)
        guard !reader.isAtEnd else { return }
        let ends = try reader.readList { reader throws(MalformedBytes) in
            (JournalID(try reader.readULID()), try reader.readVarint())
        }
        durableEnds = Dictionary(ends, uniquingKeysWith: max)
    }
}

/// The part of `DiskProgress` that a node sends with each `HeartbeatReply`.
package struct ProgressReport: Hashable, Sendable {
    /// The sender's `DiskProgress.lastMarksOfRuns`, as far as they are synced to its disk.
    var lastMarksOfRuns: [ProgressMark]
    var highestLostMark: ProgressMark
    var uncheckedVotes: [UncheckedVote]
    /// The last mark that the sender has seen of the receiver's disk.
    var lastSeenReceiverMark: ProgressMark
    /// The journals that the receiver asked about and that the sender has no frames of.
    var unknownJournals: [JournalID] = []

    /// The journals in which the sender voted after a revert had removed `mark` from its disk, but before it knew of the revert.
    func journalsVotedIn(after mark: ProgressMark) -> [JournalID] {
        // Skip votes cast after this revert, or a later one, was repaired. Marks with no run between them belong to one revert.
        let snapshot = lastMarksOfRuns.last { $0 < mark }
        return uncheckedVotes.filter { vote in
            vote.incarnation > mark.incarnation && vote.highestLostMark < mark
                && lastMarksOfRuns.last { $0 < vote.highestLostMark } != snapshot
        }.map(\.journal)
    }

    func write(to writer: inout ByteWriter) {
        writer.writeList(lastMarksOfRuns) { $0.write($1) }
        writer.write(highestLostMark)
        writer.writeList(uncheckedVotes) { $0.write($1) }
        writer.write(lastSeenReceiverMark)
        writer.writeList(unknownJournals) { $0.write($1.ulid) }
    }
}

extension [ProgressMark] {
    /// Whether this write history includes `mark`. Also true for a mark older than the first run, which cannot be checked.
    func includes(_ mark: ProgressMark) -> Bool {
        mark.incarnation < first?.incarnation ?? .max || contains { $0.incarnation == mark.incarnation && $0 >= mark }
    }
}

extension ByteWriter {
    fileprivate mutating func write(_ mark: ProgressMark) {
        writeVarint(mark.incarnation)
        writeVarint(mark.step)
    }

    fileprivate mutating func write(_ vote: UncheckedVote) {
        write(vote.journal.ulid)
        writeVarint(vote.incarnation)
        write(vote.highestLostMark)
    }
}

extension ByteReader {
    fileprivate mutating func readMark() throws(MalformedBytes) -> ProgressMark {
        ProgressMark(incarnation: try readVarint(), step: try readVarint())
    }

    fileprivate mutating func readVote() throws(MalformedBytes) -> UncheckedVote {
        UncheckedVote(
            journal: JournalID(try readULID()), incarnation: try readVarint(), highestLostMark: try readMark())
    }

    mutating func readProgressReport() throws(MalformedBytes) -> ProgressReport {
        ProgressReport(
            lastMarksOfRuns: try readList { reader throws(MalformedBytes) in try reader.readMark() },
            highestLostMark: try readMark(),
            uncheckedVotes: try readList { reader throws(MalformedBytes) in try reader.readVote() },
            lastSeenReceiverMark: try readMark(),
            unknownJournals: try readList { reader throws(MalformedBytes) in JournalID(try reader.readULID()) })
    }
}
