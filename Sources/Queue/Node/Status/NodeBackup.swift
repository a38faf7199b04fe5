package import Cluster
package import Primitives

/// What `baton backup` reads beyond the status of messages and records.
extension Node {
    /// All records of a kind, including removal markers and expired ones, in no particular order.
    package func allRecords(ofKind kind: String) -> [ClusterRecord] { records.all(ofKind: kind) }

    /// A message's options, with a relative send time made absolute so that it keeps its meaning when the backup is restored.
    package func envelopeOptions(of id: MessageID) -> EnvelopeOptions? {
        queue.envelopeOptions(of: id)
    }
}
