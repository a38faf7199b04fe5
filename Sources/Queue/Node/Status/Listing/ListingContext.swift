package import Primitives

/// The part of a node's status that explains listed messages. Unlike the whole status, it needs no count of the queue.
package struct ListingContext: Sendable {
    package let time: WallTime
    package let journals: [NodeStatus.JournalStatus]
    package let peers: [NodeStatus.PeerStatus]
}

extension ListingContext {
    package init(_ status: NodeStatus) {
        self.init(time: status.time, journals: status.journals, peers: status.peers)
    }
}

extension Node {
    package func listingContext(at now: Now) -> ListingContext {
        ListingContext(
            time: now.wall, journals: journals.statuses(at: now, cluster, pastCommits), peers: peerStatuses(at: now))
    }
}
