package import ClusterStatus
internal import Primitives

/// `GET /api/v1/salvage`: the journals that have lost their majority, and the effect of giving up the lost copies.
package struct SalvageAnswer: Codable, Hashable, Sendable {
    package struct LostDisk: Codable, Hashable, Sendable {
        enum CodingKeys: CodingKey { case node, disk, heard }

        package var node: String
        package var disk: String
        /// The time of the last contact with the lost node; nil if there was none since the responding node started.
        package var heard: String?
    }

    package var from: String
    package var journals: Int
    package var messages: Int
    package var lost: [LostDisk]
    /// Messages that may have been delivered, because this node's copies record no outcome for their last attempt.
    package var uncertain: [String]
    /// Nodes that did not answer and are not known to be lost.
    package var silent: [String]
    /// The missing nodes, if they are enough to have had every copy of a journal. No other node knows such a journal.
    package var mayHaveAllCopies: [String]?

    /// The names of the nodes in `lost`, without duplicates.
    package var lostNodes: [String] { Set(lost.map(\.node)).sorted() }
}

extension SalvageAnswer {
    /// - Parameter stuck: The journals that have lost their majority.
    package init(_ status: StatusAnswer, stuck: [StatusAnswer.JournalAnswer], uncertain: [String]) {
        let copies = Set(stuck.flatMap { $0.copies.filter { !$0.alive || $0.lost }.map { [$0.node, $0.disk] } })
        let lost = copies.map { LostDisk(node: $0[0], disk: $0[1], heard: status.lastContactTime(of: $0[0])) }
            .sorted { ($0.node, $0.disk) < ($1.node, $1.disk) }
        self.init(
            from: status.from, journals: stuck.count, messages: stuck.reduce(0) { $0 + $1.unfinished }, lost: lost,
            uncertain: uncertain, silent: status.silent.filter { name in !lost.contains { $0.node == name } })
        let missing = Set(lostNodes + status.nodes.filter { !$0.alive }.map(\.name))
        if missing.count >= status.copies.wanted { mayHaveAllCopies = missing.sorted() }
    }
}

/// `POST /api/v1/salvage`: the disks to give up, which must match those that `GET /api/v1/salvage` lists.
package struct SalvageRequest: Codable, Hashable, Sendable {
    package var lost: [SalvageAnswer.LostDisk]
    package init(lost: [SalvageAnswer.LostDisk]) { self.lost = lost }
}

extension StatusAnswer {
    /// The time of the last contact with a node that is down.
    fileprivate func lastContactTime(of node: String) -> String? {
        guard let found = nodes.first(where: { $0.name == node }), !found.alive, let silent = found.silentSeconds,
            let now = WallTime(rfc3339: time)
        else { return nil }
        return (now + .milliseconds(-Int64(silent * 1000))).rfc3339
    }
}
