package import Cluster
package import Primitives

/// What `baton backup` reads beyond the status of messages and records.
extension Node {
    /// Including removal markers and expired records, in no order.
    package func allRecords(ofKind kind: String) -> [ClusterRecord] { shared.records.all(ofKind: kind) }

    /// A relative send time becomes an absolute one, so that it keeps its meaning when the message is accepted again.
    package func envelopeOptions(of id: MessageID) -> EnvelopeOptions? {
        queue.key(of: id).map { key in
            var options = queue[key].envelopeOptions
            options.hold = queue[key].isScheduled ? .until(queue[key].start) : nil
            return options
        }
    }
}
