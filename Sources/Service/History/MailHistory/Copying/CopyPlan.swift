internal import Primitives

/// Decides which segments of one day a node copies, and from whom. Every node computes the same assignment from the same
/// inventories, so no coordination is needed.
package struct CopyPlan: Hashable, Sendable {
    package struct Inventory: Hashable, Sendable {
        package var node: String
        /// The node's segments, keyed by journal id.
        package var segments: [String: MailHistory.SegmentPosition]
        /// The journals on the node's disk that it is still reading, with the frames read so far.
        package var framesReadByJournal: [String: Int]

        package init(
            node: String, segments: [String: MailHistory.SegmentPosition], framesReadByJournal: [String: Int] = [:]
        ) {
            self.node = node
            self.segments = segments
            self.framesReadByJournal = framesReadByJournal
        }
    }

    /// The journals to copy, by the node that has them.
    package private(set) var journalsToCopyBySource: [String: [String]] = [:]
    /// Whether every segment has enough complete copies.
    package private(set) var isFullyReplicated = true
    /// The highest note count of each segment whose copies have different note counts, by journal id.
    package private(set) var highestNoteCounts: [String: Int] = [:]

    /// - Parameter earlierNotes: `highestNoteCounts` of the previous plan. The event log delivers notes to each node
    ///   with some delay, so missing notes make a copy incomplete only if it has fewer than the previous plan saw.
    package init(day: Int, me: String, inventories: [Inventory], copies: Int, earlierNotes: [String: Int] = [:]) {
        // Rank the nodes by a hash of the day, which spreads the days over the nodes.
        let order = inventories.map { (rank: SHA256.hash(Array("\(day) \($0.node)".utf8)), inventory: $0) }
            .sorted { $0.rank.lexicographicallyPrecedes($1.rank) }.map(\.inventory)
        for journal in Set(inventories.flatMap(\.segments.keys)).sorted() {
            let held = order.compactMap { one in one.segments[journal].map { (node: one.node, position: $0) } }
            guard var best = held.map(\.position).max(by: { $0.isBehind($1) }) else { continue }
            let counts = held.filter { !$0.position.isBehind(best) }.compactMap(\.position.notes)
            if counts.min() != counts.max() { (highestNoteCounts[journal], isFullyReplicated) = (counts.max(), false) }
            best.notes = min(counts.max() ?? 0, earlierNotes[journal] ?? 0)
            func isIncomplete(_ copy: MailHistory.SegmentPosition) -> Bool {
                copy.isBehind(best) || copy.lacksNotes(of: best)
            }
            let complete = held.filter { !isIncomplete($0.position) }
                .sorted { $0.position.notes ?? 0 > $1.position.notes ?? 0 }
            guard complete.count < copies else { continue }
            isFullyReplicated = false
            let lacking = order.filter { $0.segments[journal].map(isIncomplete) ?? true }
            // A node that is still reading the journal will complete the segment without a copy.
            let idle = lacking.filter { $0.framesReadByJournal[journal] ?? .max >= best.frames }.map(\.node)
            let missing = copies - complete.count - (lacking.count - idle.count)
            let replicas = best.nodeNames
            let candidates = idle.filter(replicas.contains) + idle.filter { !replicas.contains($0) }
            guard candidates.prefix(max(0, missing)).contains(me) else { continue }
            let source = complete.first { $0.position.hasRows } ?? complete[0]
            journalsToCopyBySource[source.node, default: []].append(journal)
        }
    }

    /// How many of the responding nodes should hold each segment. Each `unknown` node  is
    /// assumed to hold one copy, so that restarting a node does not make the others copy all of its segments.
    package static func requiredCopyCount(replicas: Int, responding: Int, unknown: Int) -> Int {
        min(replicas, responding, max(2, replicas - unknown))
    }
}
