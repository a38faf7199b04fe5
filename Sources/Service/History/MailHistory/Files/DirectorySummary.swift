internal import Glibc
package import Platform
internal import Synchronization

/// A value that is derived from the names in a directory, and again only after they have changed.
///
/// The history's directory has thousands of trace files after a week, and every lookup needs its listing.
package final class DirectorySummary<Value: Sendable>: Sendable {
    private struct Listing {
        let value: Value
        /// The directory's inode and change time, and when they were first seen.
        let stamp: [Int]
        let stampSeenAt: ContinuousClock.Instant
        /// File times are coarse, so a change soon after another may leave the stamp as it is. This listing is too late for that.
        let isSettled: Bool
    }

    private let path: String
    private let settlingTime: Duration
    private let summarize: @Sendable ([String]) -> Value
    private let last = Mutex<Listing?>(nil)

    package init(
        of path: String, settlingTime: Duration = .seconds(2), _ summarize: @escaping @Sendable ([String]) -> Value
    ) {
        (self.path, self.settlingTime, self.summarize) = (path, settlingTime, summarize)
    }

    package func current() throws(FileError) -> Value {
        var status = stat()
        guard stat(path, &status) == 0 else { throw FileError("read directory", path) }
        let stamp = [Int(truncatingIfNeeded: status.st_ino), status.st_ctim.tv_sec, status.st_ctim.tv_nsec]
        let (known, now) = (last.withLock { $0?.stamp == stamp ? $0 : nil }, ContinuousClock.now)
        if let known, known.isSettled { return known.value }
        let seenAt = known?.stampSeenAt ?? now
        let listing = Listing(
            value: summarize(try directoryEntries(path)), stamp: stamp, stampSeenAt: seenAt,
            isSettled: now - seenAt >= settlingTime)
        last.withLock { $0 = listing }
        return listing.value
    }
}
