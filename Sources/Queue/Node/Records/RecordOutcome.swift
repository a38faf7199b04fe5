/// The result of a cluster-wide write, to the cluster records or to a store.
package enum RecordOutcome: Hashable, Sendable {
    /// A majority of the members has the write on disk. An operator's or application's change is also in force on every node.
    case done
    case refused(String)
    /// No majority has confirmed the write yet. The write remains in effect, and is replicated once other nodes respond.
    case unanswered

    /// How long a write waits for a majority.
    package static let timeout = Duration.seconds(20)
}
