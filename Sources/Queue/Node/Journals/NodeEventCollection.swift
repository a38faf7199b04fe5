internal import Cluster
internal import Journal
package import Primitives

extension Node {
    package static let webhookKind = "webhook"

    /// The journals to collect events from, each with its uncollected byte range that is committed and on this node's disk.
    package mutating func journalsToCollect() -> [(id: JournalID, epoch: UInt64, range: Range<UInt64>)] {
        journals.journalsToCollect(cluster, records, turn)
    }

    mutating func eventsCollected(in id: JournalID, upTo end: UInt64) {
        if journals[id]?.events.advance(to: end) == true { retireIfFinished(id) }
    }

}
