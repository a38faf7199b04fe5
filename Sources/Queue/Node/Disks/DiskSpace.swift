internal import Cluster
package import Primitives

/// Whether this node's disk has room for new mail (`architecture.md`, 'Storage rules').
struct DiskSpace: Sendable {
    /// How long a node whose disk has become low still accepts mail, so that balancers and busy clients can leave it first.
    private static let gracePeriod = Duration.seconds(20)

    private(set) var free = ByteCount(bytes: .max)
    private(set) var total = ByteCount(bytes: 0)
    /// Whether the disk has been measured since the process started.
    private(set) var isKnown = false
    /// Whether free space is below the minimum, or a write has failed for lack of space.
    private(set) var isLow = false
    /// Nil unless the disk is low, and had enough space earlier in this process.
    private var lowSince: Instant?
    /// A write has failed for lack of space since the disk became low.
    private var hasFilled = false

    mutating func recordMeasurement(
        free: ByteCount, total: ByteCount, _ configuration: NodeConfiguration, _ turn: inout Turn
    ) {
        (self.free, self.total) = (free, total)
        setLow(configuration.isBelowMinimumFree(free: free, total: total), &turn)
        isKnown = true
    }

    mutating func recordFailedWrite(_ turn: inout Turn) {
        setLow(true, &turn)
        hasFilled = true
    }

    /// The grace period may use half of the minimum. The rest is kept for delivering the queued mail.
    func hasRoomForMail(_ configuration: NodeConfiguration, at now: Instant) -> Bool {
        guard isLow else { return true }
        return !hasFilled && hasBecomeLow(within: DiskSpace.gracePeriod, at: now)
            && free.bytes >= configuration.minimumFreeBytes(of: total) / 2
    }

    func hasBecomeLow(within time: Duration, at now: Instant) -> Bool { lowSince.map { now - $0 < time } ?? false }

    private mutating func setLow(_ isLow: Bool, _ turn: inout Turn) {
        guard isLow != self.isLow else { return }
        turn.log(isLow ? .diskLow(free: free) : .diskOK)
        self.isLow = isLow
        lowSince = isLow && isKnown ? turn.now.instant : nil
        hasFilled = false
    }

    var problem: Problem? {
        guard isLow else { return nil }
        return Problem(
            .diskLow, severity: .degraded,
            summary: "\(free) of \(total) free in the data directory",
            effect: "the node is not ready, and within 20s accepts no mail (452); queued mail is still delivered",
            automaticAction: "accepts mail again as soon as there is enough space",
            remedy: [.step("free some space", run: "df -h")])
    }

    /// Whether to discard kept mail for space: this disk is nearly too full for new mail, or another replica's disk already is.
    func shouldDiscardKeptMail(
        for journal: JournalID, _ cluster: ClusterNode, _ peers: SeenPeers, _ configuration: NodeConfiguration
    )
        -> Bool
    {
        return isLow
            || configuration.isBelowMinimumFree(free: ByteCount(bytes: free.bytes / 10 * 9), total: total)
            || cluster.journals[journal]?.replicas.contains {
                peers.alive.contains($0) && cluster.gossip.text("disk", of: $0) == "low"
            }
                == true
    }
}

extension NodeConfiguration {
    /// Whether a disk with this much free space is too full to accept new mail.
    package func isBelowMinimumFree(free: ByteCount, total: ByteCount) -> Bool {
        free.bytes < minimumFreeBytes(of: total)
    }

    package func minimumFreeBytes(of total: ByteCount) -> UInt64 {
        let share = UInt64(Double(total.bytes) * minimumFreeShare)
        // A small disk might never have 2 GiB free, so only the percentage applies there. If the operator configured a minimum, the
        // percentage is 0 and that minimum always applies.
        let isSmall = minimumFreeShare > 0 && total.bytes < 10 * minimumFree.bytes
        return isSmall ? share : max(minimumFree.bytes, share)
    }
}
