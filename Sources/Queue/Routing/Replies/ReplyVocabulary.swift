/// Assigns a number, called a symbol, to every word that the rules use. Rules match on symbols instead of text.
struct ReplyVocabulary: Sendable {
    /// The number of a word, a word prefix (`block*`), a placeholder (`<ip>`) or a list (`@mailbox`).
    typealias Symbol = UInt16

    /// The symbol of stop words such as `the`, which are ignored.
    static let stopWord: Symbol = 0

    private(set) var count = 1
    private(set) var symbolsByName: [String: Symbol] = [:]
    // A byte trie. `trieEdges` is a hash table from (node, byte) to the child node. Each node holds up to two symbols: one for the
    // whole word that ends at the node, and one for the prefix pattern (`block*`) that ends there.
    private var trieEdges: [UInt64] = Array(repeating: 0, count: 1024)
    private var edgeCount = 0
    private var trieNodes: [(whole: Symbol?, beginning: Symbol?)] = [(nil, nil)]

    /// Finds or assigns the symbol of a word (`full`), a prefix (`exceed*`), either of them within a URL (`/block*`),
    /// or a placeholder (`<ip>`). Returns nil once 65,000 symbols exist.
    mutating func symbol(of name: String) -> Symbol? {
        if let known = symbolsByName[name] { return known }
        guard let symbol = newSymbol() else { return nil }
        symbolsByName[name] = symbol
        if !name.hasPrefix("<") { insert(name, symbol) }
        return symbol
    }

    /// Allocates a symbol that is not yet bound to a word; nil once 65,000 symbols exist.
    mutating func newSymbol() -> Symbol? {
        guard count < 65_000 else { return nil }
        count += 1
        return Symbol(count - 1)
    }

    /// Maps a word or prefix to a symbol, which may be that of another word, or `stopWord`.
    mutating func insert(_ name: String, _ symbol: Symbol) {
        let isBeginning = name.hasSuffix("*")
        var node = 0
        for byte in name.utf8.dropLast(isBeginning ? 1 : 0) { node = child(node, byte) ?? addChild(node, byte) }
        if isBeginning { trieNodes[node].beginning = symbol } else { trieNodes[node].whole = symbol }
    }

    func placeholder(_ name: StaticString) -> Symbol? { symbolsByName["\(name)"] }

    /// Calls `found` for each symbol that matches a word of a reply: first the prefixes, then the whole word.
    @inline(__always)
    func lookUp(_ word: ArraySlice<UInt8>, inURL: Bool, _ found: (Symbol) -> Void) {
        var node = 0
        if inURL {
            guard let start = child(0, 0x2f) else { return }
            node = start
        }
        for byte in word {
            guard let next = child(node, byte) else { return }
            node = next
            if let beginning = trieNodes[node].beginning { found(beginning) }
        }
        if let whole = trieNodes[node].whole { found(whole) }
    }

    // The upper 32 bits of an edge are its key (24 bits for the node, 8 for the byte). The lower 32 bits are the child
    // node.
    private func child(_ node: Int, _ byte: UInt8) -> Int? {
        let key = UInt64(node) << 8 | UInt64(byte)
        let mask = trieEdges.count - 1
        var slot = Int(truncatingIfNeeded: (key &* 0x9e37_79b9_7f4a_7c15) >> 40) & mask
        while trieEdges[slot] != 0 {
            if trieEdges[slot] >> 32 == key { return Int(trieEdges[slot] & 0xffff_ffff) }
            slot = (slot + 1) & mask
        }
        return nil
    }

    private mutating func addChild(_ node: Int, _ byte: UInt8) -> Int {
        if edgeCount * 2 >= trieEdges.count {
            let old = trieEdges
            trieEdges = Array(repeating: 0, count: old.count * 2)
            for edge in old where edge != 0 { insertEdge(edge) }
        }
        trieNodes.append((nil, nil))
        edgeCount += 1
        insertEdge((UInt64(node) << 8 | UInt64(byte)) << 32 | UInt64(trieNodes.count - 1))
        return trieNodes.count - 1
    }

    private mutating func insertEdge(_ edge: UInt64) {
        let mask = trieEdges.count - 1
        var slot = Int(truncatingIfNeeded: ((edge >> 32) &* 0x9e37_79b9_7f4a_7c15) >> 40) & mask
        while trieEdges[slot] != 0 { slot = (slot + 1) & mask }
        trieEdges[slot] = edge
    }
}
