internal import Cluster
internal import Primitives

/// How far the owned journals were committed some seconds ago. A copy that still lacks that is *behind*, however few the bytes.
struct ReplicaLagDetector: Sendable {
    private static let interval = Duration.seconds(4)

    private var previousCommitOffsets: [JournalEpoch: UInt64] = [:]
    private var latestCommitOffsets: [JournalEpoch: UInt64] = [:]
    private var nextSample = Instant(nanoseconds: .min)

    mutating func sample(_ cluster: borrowing ClusterNode, at now: Instant) {
        guard now >= nextSample else { return }
        (previousCommitOffsets, latestCommitOffsets, nextSample) = (
            latestCommitOffsets, [:], now + ReplicaLagDetector.interval
        )
        for id in cluster.journals.keys {
            if let owner = cluster.journals[id]?.owner {
                latestCommitOffsets[JournalEpoch(id, owner.epoch)] = owner.committedOffset
            }
        }
    }

    func isBehind(_ replica: ReplicaID, _ owner: JournalOwner) -> Bool {
        owner.offsetAcknowledged(by: replica) < previousCommitOffsets[JournalEpoch(owner.journal, owner.epoch)] ?? 0
    }
}
