/// A growable Bloom filter. It rules out most keys that are not in the store, without reading the disk.
///
/// It takes 2 to 4 bytes per key. Each layer has a false positive rate of about one in a thousand. Keys cannot be removed.
package struct KeyFilter: Sendable {
    package struct Hash: Sendable {
        fileprivate let first: UInt64
        fileprivate let second: UInt64

        /// FNV-1a, spread by multiplications. A collision costs only a lookup.
        package init(_ key: String) {
            var hash: UInt64 = 0xcbf2_9ce4_8422_2325
            for byte in key.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
            func spread(_ value: UInt64) -> UInt64 {
                let product = value.multipliedFullWidth(by: 0x9e37_79b9_7f4a_7c15)
                return product.high ^ product.low
            }
            first = spread(hash)
            second = spread(first)
        }
    }

    private static let keysPerWord = 4
    private static let smallestLayer = 1 << 16

    private var layers: [[UInt64]] = []
    private var capacity = 0
    private var count = 0

    var isEmpty: Bool { count == 0 }

    func mayContain(_ hash: Hash) -> Bool {
        let (first, second) = (KeyFilter.bitMask(hash.first), KeyFilter.bitMask(hash.second))
        return layers.contains { words in
            words[KeyFilter.wordIndex(hash.first, of: words.count)] & first == first
                && words[KeyFilter.wordIndex(hash.second, of: words.count)] & second == second
        }
    }

    mutating func insert(_ hash: Hash) {
        guard !mayContain(hash) else { return }
        if count == capacity {
            let added = max(capacity, KeyFilter.smallestLayer)
            layers.append([UInt64](repeating: 0, count: added / KeyFilter.keysPerWord))
            capacity += added
        }
        count += 1
        let (last, words) = (layers.count - 1, layers[layers.count - 1].count)
        layers[last][KeyFilter.wordIndex(hash.first, of: words)] |= KeyFilter.bitMask(hash.first)
        layers[last][KeyFilter.wordIndex(hash.second, of: words)] |= KeyFilter.bitMask(hash.second)
    }

    /// The word that a hash selects. `count` is a power of two.
    private static func wordIndex(_ hash: UInt64, of count: Int) -> Int { Int(hash >> 24) & (count - 1) }

    private static func bitMask(_ hash: UInt64) -> UInt64 {
        var bits: UInt64 = 1 &<< hash
        bits |= 1 &<< (hash >> 6)
        bits |= 1 &<< (hash >> 12)
        bits |= 1 &<< (hash >> 18)
        return bits
    }
}
