package import Primitives

/// Whether this node's disk has room for new mail (`architecture.md`, 'Storage rules').
struct DiskSpace: Sendable {
    private(set) var free = ByteCount(bytes: .max)
    private(set) var total = ByteCount(bytes: 0)
    /// Whether the disk has been measured since the process started.
    private(set) var isKnown = false
    /// Whether free space is below the minimum, or a write has failed for lack of space.
    var isLow = false

    mutating func measured(free: ByteCount, total: ByteCount) {
        (self.free, self.total, isKnown) = (free, total, true)
    }

    func isBelowMark(_ configuration: NodeConfiguration) -> Bool {
        configuration.isBelowMark(free: free, total: total)
    }

    var problem: Problem? {
        guard isLow else { return nil }
        return Problem(
            .diskLow, severity: .degraded,
            summary: "\(free) of \(total) free in the data directory",
            effect: "no mail is accepted (452) until space is freed; queued mail is still delivered",
            baton: "accepts mail again as soon as there is enough space", you: "free some space: df -h")
    }
}

extension NodeConfiguration {
    /// Whether a disk with this much free space is too full to accept new mail.
    package func isBelowMark(free: ByteCount, total: ByteCount) -> Bool {
        let share = UInt64(Double(total.bytes) * minimumFreeShare)
        // A small disk might never have 2 GiB free, so only the percentage applies there. If the operator configured a minimum, the
        // percentage is 0 and that minimum always applies.
        let isSmall = minimumFreeShare > 0 && total.bytes < 10 * minimumFree.bytes
        return free.bytes < (isSmall ? share : max(minimumFree.bytes, share))
    }
}
