internal import Primitives

/// The names of the lists and tags that recent mail used most, by their keys in `MailCategories`.
struct CategoryNames: Sendable {
    private static let capacity = 4096

    private var names: [UInt32: (name: MailCategories.Name, uses: Int)] = [:]

    subscript(key: UInt32) -> MailCategories.Name? { names[key]?.name }

    mutating func add(_ name: MailCategories.Name) {
        // Halve the counts too, so that past campaigns make room for new ones.
        if names.count >= Self.capacity {
            names = names.largerHalf(by: \.uses).mapValues { ($0.name, $0.uses / 2 + 1) }
        }
        names[name.stableHash, default: (name, 0)].uses += 1
    }
}

extension Dictionary {
    func largerHalf(by size: (Value) -> Int) -> Self {
        let median = values.map(size).sorted()[count / 2]
        return filter { size($0.value) > median }
    }
}
