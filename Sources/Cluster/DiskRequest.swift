package import Primitives

/// What a node asks of its disk. The disk thread and the simulator get it as it is.
///
/// Requests for one journal are done in order, reads among them. `.stored(journal, through: mark)` tells that everything up to
/// that mark is durable.
package enum DiskRequest: Sendable {
    indirect case storePromise(JournalID, Promise, DiskMark)
    /// Whole frames at this offset of the journal's file, which is created by the first.
    case write(JournalID, offset: UInt64, [UInt8], DiskMark)
    /// The same for frames that include gaps, of which only the headers are given (`extents(of:in:at:)`). Never at offset 0.
    case writeWithGaps(JournalID, offset: UInt64, [UInt8], DiskMark)
    /// Drop the frames that this committed checkpoint makes unnecessary; answered by `.compacted`. The copy ends at `end`.
    /// Later requests do not wait for it.
    indirect case compact(JournalID, checkpoint: Range<UInt64>, end: UInt64)
    /// Cut the file to this length and sync the cut.
    case cut(JournalID, to: UInt64, DiskMark)
    /// Sync a tombstone in the place of the copy and the promise, then delete both.
    case entomb(Tombstone, DiskMark)
    case forgetTombstone(JournalID)
    /// Mark the copy as one that is not whole, as start-up does: it has no vote until it is.
    case damaged(JournalID)
    /// The copy has caught up: drop that mark.
    case whole(JournalID)
    /// Answered by `.read` with these bytes, or what there is of them (`ReadRequest.frames`).
    indirect case read(ReadRequest)
    /// Read a journal's frames again, from its beginning up to this offset; answered by `.scanned` with the same number.
    case scan(JournalID, scan: UInt64, upTo: UInt64)
    /// Its messages live on in another journal: rename it to `*.damaged`.
    case setAside(JournalID)
    /// Replace the records' file (at 0), or append to it there; answered by `.recordsStored`. One at a time.
    case storeRecords([UInt8], at: UInt64, version: UInt64)
    /// Keeps builds that cannot read this version from starting on the disk, and clears its `isNewCluster` flag (`VersionGate`).
    /// Answered by `.diskMarked`.
    case markDisk(version: UInt32)

    /// The journal in whose order it stands.
    package var journal: JournalID? {
        switch self {
        case .storePromise(let journal, _, _), .write(let journal, _, _, _), .cut(let journal, _, _),
            .forgetTombstone(let journal), .damaged(let journal), .whole(let journal), .scan(let journal, _, _),
            .setAside(let journal), .writeWithGaps(let journal, _, _, _), .compact(let journal, _, _):
            journal
        case .entomb(let tombstone, _): tombstone.journal
        case .read(let request): request.journal
        case .storeRecords, .markDisk: nil
        }
    }

    package var mark: DiskMark? {
        switch self {
        case .storePromise(_, _, let mark), .write(_, _, _, let mark), .cut(_, _, let mark), .entomb(_, let mark): mark
        case .writeWithGaps(_, _, _, let mark): mark
        default: nil
        }
    }
}

/// Counts what one journal has asked of the disk.
package struct DiskMark: Hashable, Comparable, Sendable {
    package var number: UInt64
    package init(_ number: UInt64) { self.number = number }
    package static func < (a: DiskMark, b: DiskMark) -> Bool { a.number < b.number }
}

/// Bytes of a journal that are wanted, and for whom. It comes back with them, and is judged again then: what stands in
/// the file may have been cut meanwhile.
package struct ReadRequest: Hashable, Sendable {
    package enum Purpose: Hashable, Sendable {
        case append(to: ReplicaID)
        case fetch(by: ReplicaID)
    }

    package var journal: JournalID
    package var epoch: UInt64
    package var generation: UInt64
    package var offset: UInt64
    package var count: Int
    package var purpose: Purpose
}
