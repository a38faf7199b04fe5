package import Primitives

/// The replicas of one disk, by journal: few and large. Each is read and changed where it lies, and never copied for it.
package struct ReplicaTable: Sendable {
    /// In ascending order.
    package private(set) var keys: [JournalID] = []
    /// In the order of their keys.
    private var places: [Place] = []
    private let absent = Place(nil)

    package init() {}

    /// Copies of all.
    package var values: [Replica] { places.compactMap { $0.address.pointee } }

    package subscript(journal: JournalID) -> Replica? {
        unsafeAddress { UnsafePointer((index(of: journal).map { places[$0] } ?? absent).address) }
        // One `yield`: an accessor with two is never inlined, and allocates its frame for each call.
        @inline(__always) _modify {
            let index = ownPlace(for: journal)
            defer { removeIfEmpty(index) }
            yield &places[index].address.pointee
        }
    }

    private mutating func ownPlace(for journal: JournalID) -> Int {
        let index = firstIndex(from: journal)
        if index == keys.count || keys[index] != journal {
            keys.insert(journal, at: index)
            places.insert(Place(nil), at: index)
        } else if !isKnownUniquelyReferenced(&places[index]) {
            // Another value that was copied from this one keeps what it has.
            places[index] = Place(places[index].address.pointee)
        }
        return index
    }

    private mutating func removeIfEmpty(_ index: Int) {
        guard case nil = places[index].address.pointee else { return }
        keys.remove(at: index)
        places.remove(at: index)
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

/// Memory for one replica, which does not move.
///
/// Sendable: it is reached through its table alone, which changes only what no other table has.
private final class Place: @unchecked Sendable {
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
