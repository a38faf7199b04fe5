internal import CLinux
internal import Glibc
package import Platform
package import Primitives

/// A preallocated file that is released piece by piece on a full disk, so that attempts and outcomes can still be
/// written (architecture.md, 'Storage rules').
package struct DiskReserve {
    package static let maximumSize: UInt64 = 256 << 20
    static let chunkSize: UInt64 = 1 << 20

    private let path: String
    private let targetSize: UInt64
    package private(set) var reservedBytes: UInt64 = 0

    /// The reserve takes at most a sixteenth of the disk's `total` bytes.
    package init(path: String, total: UInt64) {
        self.path = path
        targetSize = min(DiskReserve.maximumSize, total / 16 / DiskReserve.chunkSize * DiskReserve.chunkSize)
        reservedBytes = (try? OpenFile(path, .read).size) ?? 0
    }

    /// Grows the reserve towards its full size, but only if the space that stays free exceeds the amount added.
    package mutating func refill(free: UInt64, limit: UInt64 = .max) {
        guard reservedBytes < targetSize else { return }
        let more = min(targetSize - reservedBytes, limit)
        guard free > 2 * more + DiskReserve.chunkSize, let file = try? OpenFile(path, .create) else { return }
        if posix_fallocate(file.descriptor, off_t(reservedBytes), off_t(more)) == 0 {
            reservedBytes += more
            try? file.synchronize()
        } else {
            // Undo a partial allocation.
            try? file.truncate(to: reservedBytes)
        }
    }

    /// Runs `write`, and retries it after releasing a piece each time that the disk is full.
    package mutating func spend<Result>(on write: () throws(FileError) -> Result) throws(FileError) -> Result {
        while true {
            do throws(FileError) {
                return try write()
            } catch {
                guard error.isDiskFull, release() else { throw error }
            }
        }
    }

    /// Releases at least `bytes` in whole pieces, or all that is left. Returns false if nothing was released.
    package mutating func release(bytes: UInt64 = 0) -> Bool {
        guard reservedBytes > 0, let file = try? OpenFile(path, .readWrite) else { return false }
        let left = reservedBytes - min(reservedBytes, (bytes / DiskReserve.chunkSize + 1) * DiskReserve.chunkSize)
        guard (try? file.truncate(to: left)) != nil else { return false }
        reservedBytes = left
        return true
    }
}

package struct DiskSpace: Hashable, Sendable {
    package var free: ByteCount
    package var total: ByteCount

    package init?(at path: String) {
        var status = statvfs()
        guard statvfs(path, &status) == 0 else { return nil }
        // Cap the sizes to avoid overflow, because some FUSE file systems report the maximum integer.
        let unit = max(1, UInt64(status.f_frsize))
        free = ByteCount(bytes: min(UInt64(status.f_bavail), (1 << 56) / unit) * unit)
        total = ByteCount(bytes: min(UInt64(status.f_blocks), (1 << 56) / unit) * unit)
    }
}
