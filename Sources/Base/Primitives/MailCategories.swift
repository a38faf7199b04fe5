/// A message's list and first tags as hashes, and whether it is bulk mail. It is small enough to keep for every message.
package struct MailCategories: RawRepresentable, Hashable, Sendable {
    package enum Name: Hashable, Sendable {
        case list(String)
        case tag(String)

        /// FNV-1a, reduced to a number that is not 0. Nodes exchange it, so it must not change.
        package var stableHash: UInt32 {
            let (seed, text): (UInt64, String) =
                switch self {
                case .list(let name): (1, name)
                case .tag(let name): (2, name)
                }
            let hash = text.utf8.reduce(14_695_981_039_346_656_037 ^ seed << 8) {
                ($0 ^ UInt64($1)) &* 1_099_511_628_211
            }
            return UInt32(hash % MailCategories.hashMask) + 1
        }
    }

    package static let maximumCategories = 3
    private static let bitsPerHash = 21
    private static let hashMask: UInt64 = 1 << bitsPerHash - 1
    private static let bulkBit: UInt64 = 1 << 63

    package private(set) var rawValue: UInt64

    package init(rawValue: UInt64 = 0) { self.rawValue = rawValue }

    package init(_ names: [Name], isBulk: Bool) {
        rawValue = isBulk ? Self.bulkBit : 0
        for (index, name) in names.prefix(Self.maximumCategories).enumerated() {
            rawValue |= UInt64(name.stableHash) << (index * Self.bitsPerHash)
        }
    }

    /// The names that a `MailCategories` has room for.
    package static func names(list: String?, tags: [String]) -> [Name] {
        Array(allNames(list: list, tags: Array(tags.prefix(maximumCategories))).prefix(maximumCategories))
    }

    /// A comma separates tags, also within one value.
    package static func allNames(list: String?, tags: [String]) -> [Name] {
        let tags = tags.flatMap { $0.split(bytes: ",") }.map { Name.tag($0.truncated(toBytes: 100)) }
        return (list.map { [.list($0.truncated(toBytes: 100))] } ?? []) + tags
    }

    package var isEmpty: Bool { rawValue == 0 }
    package var isFull: Bool { rawValue >> ((Self.maximumCategories - 1) * Self.bitsPerHash) & Self.hashMask != 0 }
    package var isBulk: Bool { rawValue & Self.bulkBit != 0 }

    package var nameHashes: [UInt32] {
        (0..<Self.maximumCategories).map { UInt32(rawValue >> ($0 * Self.bitsPerHash) & Self.hashMask) }.filter {
            $0 != 0
        }
    }

    /// - Parameter laterHashes: Those of the other's names for which it had no room.
    package func isSubset(of other: MailCategories, and laterHashes: [UInt32]) -> Bool {
        isEmpty || (!isBulk || other.isBulk) && nameHashes.allSatisfy((other.nameHashes + laterHashes).contains)
    }

    package func isSubset(of other: MailCategories) -> Bool {
        isSubset(of: other, and: [])
    }
}
