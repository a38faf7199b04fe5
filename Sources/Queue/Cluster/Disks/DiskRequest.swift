package import Primitives

/// A request to the node's disk, executed by the disk thread or by the simulator.
///
/// The requests of one journal, including reads, are executed in order. The event `.stored(journal, through: mark)`
/// reports that all requests up to that mark are durable.
package enum DiskRequest: Sendable {
    indirect case storePromise(JournalID, Promise, DiskWriteSequence)
    /// Writes complete frames at this offset of the journal's file. The first write creates the file.
    case write(JournalID, offset: UInt64, [UInt8], DiskWriteSequence)
    /// Like `write`, for frames that include gaps (placeholders for compacted frames). The bytes hold only the header of each gap
    /// (`extents(of:in:at:)`). The offset is never 0.
    case writeWithGaps(JournalID, offset: UInt64, [UInt8], DiskWriteSequence)
    /// Drops the frames that the committed checkpoint at the byte range `checkpoint` makes unnecessary; answered by `.compacted`.
    /// `end` is the copy's current end offset. Later requests do not wait for the compaction.
    indirect case compact(JournalID, checkpoint: Range<UInt64>, end: UInt64)
    /// Truncates the file to this length and syncs it.
    case truncate(JournalID, to: UInt64, DiskWriteSequence)
    /// Syncs a tombstone, then deletes the journal's copy and promise.
    case writeTombstone(Tombstone, DiskWriteSequence)
    case forgetTombstone(JournalID)
    /// Marks the copy as not whole, as start-up does after finding damage. Its grants then do not count towards a
    /// majority.
    case markDamaged(JournalID)
    /// Clears the mark of `markDamaged`, because the copy has caught up.
    case clearDamagedMark(JournalID)
    /// Reads a range of a journal. Answered by `.read` with as many of the bytes as exist (`ReadRequest.frames`).
    indirect case read(ReadRequest)
    /// Rereads a journal's frames from the start up to this offset. Answered by `.scanned` with the same `scan` number.
    case scan(JournalID, scan: UInt64, upTo: UInt64)
    /// Renames the file to `*.damaged`, after its messages were moved to another journal.
    case setAsideAsDamaged(JournalID)
    /// Renames the file to `*.rescued`, so that its unfinished messages can be queued again. A `truncate` to 0 or a burial follows.
    case setAsideForRequeue(JournalID)
    /// Answered by `.progressStored`; only one may be in flight.
    indirect case storeProgress(DiskProgress)
    /// Replaces the records file (at offset 0) or appends to it. Answered by `.recordsStored`; only one may be in
    /// flight.
    case storeRecords([UInt8], at: UInt64, version: UInt64)
    /// Keeps builds that cannot read this version from starting on the disk, and clears its `isNewCluster` flag
    /// (`VersionGate`). Answered by `.diskVersionStored`.
    case storeDiskVersion(version: UInt32)

    /// The journal that this request concerns, if any. Requests of the same journal are executed in order.
    package var journal: JournalID? {
        switch self {
        case .storePromise(let journal, _, _), .write(let journal, _, _, _), .truncate(let journal, _, _),
            .forgetTombstone(let journal), .markDamaged(let journal), .clearDamagedMark(let journal),
            .scan(let journal, _, _),
            .setAsideAsDamaged(let journal), .setAsideForRequeue(let journal), .writeWithGaps(let journal, _, _, _),
            .compact(let journal, _, _):
            journal
        case .writeTombstone(let tombstone, _): tombstone.journal
        case .read(let request): request.journal
        case .storeRecords, .storeProgress, .storeDiskVersion: nil
        }
    }

    package var mark: DiskWriteSequence? {
        switch self {
        case .storePromise(_, _, let mark), .write(_, _, _, let mark), .truncate(_, _, let mark),
            .writeTombstone(_, let mark):
            mark
        case .writeWithGaps(_, _, _, let mark): mark
        default: nil
        }
    }
}

package struct DiskWriteSequence: Hashable, Comparable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
    package static func < (a: DiskWriteSequence, b: DiskWriteSequence) -> Bool { a.number < b.number }
}

/// A range of a journal to read, and its purpose. The request is returned with the bytes and validated again then,
/// because the file may have been truncated meanwhile.
package struct ReadRequest: Hashable, Sendable {
    package enum Purpose: Hashable, Sendable {
        case append(to: ReplicaID)
        case fetch(by: ReplicaID)
    }

    package var journal: JournalID
    package var epoch: UInt64
    package var truncationGeneration: UInt64
    package var offset: UInt64
    package var count: Int
    package var purpose: Purpose
}
