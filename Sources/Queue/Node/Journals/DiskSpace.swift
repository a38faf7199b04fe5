internal import Cluster
internal import Journal
package import Primitives
internal import Routing
internal import SMTP

/// Whether this node's disk has room for new mail (`architecture.md`, 'Storage rules').
struct DiskSpace: Sendable {
    private(set) var free = ByteCount(bytes: .max)
    private(set) var total = ByteCount(bytes: 0)
    /// Whether the disk has been measured since the process started.
    private(set) var isKnown = false
    /// Whether free space is below the minimum, or a write has failed for lack of space.
    private(set) var isLow = false

    mutating func recordMeasurement(free: ByteCount, total: ByteCount) {
        (self.free, self.total, isKnown) = (free, total, true)
    }

    func isBelowMinimumFree(_ configuration: NodeConfiguration) -> Bool {
        configuration.isBelowMinimumFree(free: free, total: total)
    }

    mutating func setLow(_ isLow: Bool, _ turn: inout Turn) {
        if isLow != self.isLow { turn.log(isLow ? .diskLow(free: free) : .diskOK) }
        self.isLow = isLow
    }

    var problem: Problem? {
        guard isLow else { return nil }
        return Problem(
            .diskLow, severity: .degraded,
            summary: "\(free) of \(total) free in the data directory",
            effect: "no mail is accepted (452) until space is freed; queued mail is still delivered",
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
