package import Primitives

/// The replicas on one disk, by journal. A `Replica` is large, so the table reads and mutates it in place.
package struct ReplicaTable: Sendable {
    package private(set) var keys: [JournalID] = []
    /// The storage of each replica, in the order of `keys`.
    private var boxes: [ReplicaBox] = []
    private let emptyBox = ReplicaBox(nil)

    /// Copies of all replicas.
    package var values: [Replica] { boxes.compactMap { $0.address.pointee } }

    /// Visits the journals that this node owns, without copying their replicas.
    package func forEachOwned(_ body: (JournalID, [ReplicaID], _ epoch: UInt64) -> Void) {
        for (id, place) in zip(keys, boxes) {
            guard let epoch = place.address.pointee?.ownedEpoch else { continue }
            body(id, place.address.pointee?.replicas ?? [], epoch)
        }
    }

    /// Like `self[journal]?.owner`, which copies the whole replica. Each message needs this several times.
    @inline(__always)
    func owner(of journal: JournalID) -> JournalOwner? {
        guard let index = index(of: journal) else { return nil }
        // A listed box is never empty, and an optional stores its value at its own address.
        let replica = UnsafeRawPointer(boxes[index].address).assumingMemoryBound(to: Replica.self)
        return if case .owning(let ownership) = replica.pointee.role { ownership.owner } else { nil }
    }

    package subscript(journal: JournalID) -> Replica? {
        unsafeAddress { UnsafePointer((index(of: journal).map { boxes[$0] } ?? emptyBox).address) }
        // Keep a single `yield`: an accessor with two is never inlined, and allocates its coroutine frame on each call.
        @inline(__always) _modify {
            let index = ensureUniqueBox(for: journal)
            defer { removeIfEmpty(index) }
            yield &boxes[index].address.pointee
        }
    }

    private mutating func ensureUniqueBox(for journal: JournalID) -> Int {
        let index = firstIndex(from: journal)
        if index == keys.count || keys[index] != journal {
            keys.insert(journal, at: index)
            boxes.insert(ReplicaBox(nil), at: index)
        } else if !isKnownUniquelyReferenced(&boxes[index]) {
            // Copy on write: another table shares this storage.
            boxes[index] = ReplicaBox(boxes[index].address.pointee)
        }
        return index
    }

    private mutating func removeIfEmpty(_ index: Int) {
        guard case nil = boxes[index].address.pointee else { return }
        keys.remove(at: index)
        boxes.remove(at: index)
    }

    private func index(of journal: JournalID) -> Int? {
        let index = firstIndex(from: journal)
        return index < keys.count && keys[index] == journal ? index : nil
    }

    private func firstIndex(from journal: JournalID) -> Int {
        var range = keys.indices
        while !range.isEmpty {
            let middle = range.lowerBound + range.count / 2
            range = keys[middle] < journal ? middle + 1..<range.upperBound : range.lowerBound..<middle
        }
        return range.lowerBound
    }
}

/// Heap storage with a stable address for one replica.
///
/// It is `Sendable` because only `ReplicaTable` accesses it, and mutates it only while it is uniquely referenced.
private final class ReplicaBox: @unchecked Sendable {
    let address: UnsafeMutablePointer<Replica?>

    init(_ replica: Replica?) {
        address = .allocate(capacity: 1)
        address.initialize(to: replica)
    }

    deinit {
        address.deinitialize(count: 1)
        address.deallocate()
    }
}
