package import Primitives

/// A set of IP addresses, as networks that do not overlap. Baton's lists have no negation, so exclusions split networks.
///
/// It is an immutable binary trie, so adding or removing one network takes at most one step per address bit, whatever the
/// size of the set. Networks are listed in the order in which they were added, which is that of Postfix's files.
package struct NetworkSet {
    private struct CIDRBlock {
        var isIPv6: Bool
        /// The address, aligned to the most significant bit.
        var addressBits: UInt128
        var prefixLength: Int
        /// The network's position in insertion order. The parts of a split network keep its rank, and are listed by address.
        var insertionOrder = 0

        var sortKey: (Int, UInt128) { (insertionOrder, addressBits) }
    }

    /// The root branches by address family, and each further level by one address bit.
    private enum Trie {
        case empty
        case leaf(CIDRBlock)
        indirect case branch(Trie, Trie)

        var isEmpty: Bool { if case .empty = self { true } else { false } }

        /// Inserts the block, replacing any networks inside it. Changes nothing if a network already contains it.
        func inserting(_ block: CIDRBlock, depth: Int = -1) -> Trie {
            if case .leaf = self { return self }
            if depth == block.prefixLength { return .leaf(block) }
            let (low, high) = halves
            let isHigh = depth < 0 ? block.isIPv6 : block.addressBits >> (127 - depth) & 1 == 1
            return isHigh
                ? .branch(low, high.inserting(block, depth: depth + 1))
                : .branch(low.inserting(block, depth: depth + 1), high)
        }

        func subtracting(_ other: Trie) -> Trie {
            switch (self, other) {
            case (.empty, _), (_, .leaf): return .empty
            case (_, .empty): return self
            case (_, .branch(let otherLow, let otherHigh)):
                let (low, high) = (halves.low.subtracting(otherLow), halves.high.subtracting(otherHigh))
                return low.isEmpty && high.isEmpty ? .empty : .branch(low, high)
            }
        }

        /// Visits the networks of the intersection, each with the network of this trie that contains it.
        func forEachOverlap(with other: Trie, _ visit: (_ own: CIDRBlock, _ common: CIDRBlock) -> Void) {
            switch (self, other) {
            case (.empty, _), (_, .empty): break
            case (_, .leaf): forEach { visit($0, $0) }
            case (.leaf(let own), .branch): other.forEach { visit(own, $0) }
            case (.branch(let low, let high), .branch(let otherLow, let otherHigh)):
                low.forEachOverlap(with: otherLow, visit)
                high.forEachOverlap(with: otherHigh, visit)
            }
        }

        func forEach(_ visit: (CIDRBlock) -> Void) {
            switch self {
            case .empty: break
            case .leaf(let block): visit(block)
            case .branch(let low, let high):
                low.forEach(visit)
                high.forEach(visit)
            }
        }

        private var halves: (low: Trie, high: Trie) {
            switch self {
            case .empty: return (.empty, .empty)
            case .branch(let low, let high): return (low, high)
            case .leaf(let block):
                var (low, high) = (block, block)
                (low.prefixLength, high.prefixLength) = (block.prefixLength + 1, block.prefixLength + 1)
                high.addressBits |= 1 << (127 - block.prefixLength)
                return (.leaf(low), .leaf(high))
            }
        }
    }

    static var all: NetworkSet { NetworkSet(["0.0.0.0/0", "::/0"].compactMap(AddressRange.init)) }
    static var loopback: NetworkSet { NetworkSet(["127.0.0.0/8", "::1"].compactMap(AddressRange.init)) }

    private var trie = Trie.empty
    private var nextInsertionOrder = 0

    package init(_ ranges: [AddressRange] = []) {
        for range in ranges {
            var block = Self.block(range)
            block.addressBits &= ~(UInt128.max >> block.prefixLength)
            insert(block)
        }
    }

    /// Parses `10.0.0.0/8` or `[2001:db8::]/32`. Like Postfix, it refuses a network with host bits, such as `10.0.0.1/8`.
    package init?(network text: String) {
        guard let range = AddressRange(text.withoutBrackets) else { return nil }
        let block = Self.block(range)
        guard block.addressBits << range.prefixLength == 0 else { return nil }
        insert(block)
    }

    private mutating func insert(_ block: CIDRBlock) {
        var block = block
        block.insertionOrder = nextInsertionOrder
        (trie, nextInsertionOrder) = (trie.inserting(block), nextInsertionOrder + 1)
    }

    private var blocks: [CIDRBlock] {
        var blocks: [CIDRBlock] = []
        trie.forEach { blocks.append($0) }
        return blocks.sorted { $0.sortKey < $1.sortKey }
    }

    private static func block(_ range: AddressRange) -> CIDRBlock {
        switch range.base {
        case .v4(let bits): CIDRBlock(isIPv6: false, addressBits: UInt128(bits) << 96, prefixLength: range.prefixLength)
        case .v6(let high, let low, _):
            CIDRBlock(isIPv6: true, addressBits: UInt128(high) << 64 | UInt128(low), prefixLength: range.prefixLength)
        }
    }

    package var isEmpty: Bool { trie.isEmpty }

    package var networks: [String] {
        blocks.map { block in
            let base: IPAddress =
                block.isIPv6
                ? .v6(high: UInt64(block.addressBits >> 64), low: UInt64(truncatingIfNeeded: block.addressBits))
                : .v4(UInt32(block.addressBits >> 96))
            return block.prefixLength == (block.isIPv6 ? 128 : 32) ? "\(base)" : "\(base)/\(block.prefixLength)"
        }
    }

    /// The first networks, for a message to the operator.
    var summary: String { networks.prefix(8).joined(separator: ", ") + (blocks.count > 8 ? " and more" : "") }

    package func subtracting(_ other: NetworkSet) -> NetworkSet {
        var result = self
        result.trie = trie.subtracting(other.trie)
        return result
    }

    /// The running time depends only on the size of `other`, so callers in a loop should pass the smaller set as `other`.
    package func union(_ other: NetworkSet) -> NetworkSet { other.blocks.reduce(into: self) { $0.insert($1) } }

    package func intersection(_ other: NetworkSet) -> NetworkSet {
        var overlaps: [(own: CIDRBlock, common: CIDRBlock)] = []
        trie.forEachOverlap(with: other.trie) { overlaps.append(($0, $1)) }
        overlaps.sort { a, b in
            a.own.sortKey == b.own.sortKey ? a.common.sortKey < b.common.sortKey : a.own.sortKey < b.own.sortKey
        }
        return overlaps.reduce(into: NetworkSet()) { $0.insert($1.common) }
    }
}
