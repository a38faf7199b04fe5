internal import CLinux
internal import Glibc

/// A failed file operation, with its path and `errno`.
package struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
    package var operation: String
    package var path: String
    package var code: CInt

    package init(_ operation: String, _ path: String, code: CInt = errno) {
        self.operation = operation
        self.path = path
        self.code = code
    }

    package var isDiskFull: Bool { code == ENOSPC || code == EDQUOT }
    var isOutOfDescriptors: Bool { code == EMFILE || code == ENFILE }
    package var description: String { "\(operation) \(path): \(String(cString: strerror(code)))" }
}

/// An open file or directory. It is closed when the last reference is released.
package final class OpenFile: Sendable {
    package let descriptor: CInt
    package let path: String

    package enum Mode { case read, readWrite, create, createNew, directory }

    package init(_ path: String, _ mode: Mode) throws(FileError) {
        let flags: CInt =
            switch mode {
            case .read: O_RDONLY
            case .readWrite: O_RDWR
            case .create: O_RDWR | O_CREAT
            case .createNew: O_RDWR | O_CREAT | O_EXCL
            case .directory: O_RDONLY | O_DIRECTORY
            }
        descriptor = baton_open(path, flags | O_CLOEXEC, 0o600)
        self.path = path
        guard descriptor >= 0 else { throw FileError("open", path) }
    }

    deinit { close(descriptor) }

    /// Opens a file, waiting up to a minute while file descriptors are exhausted. Use this on a thread that may block, if a failure
    /// to open the file would end the process. After a minute, ending the process is the best way to free its descriptors.
    package static func openWaitingForDescriptor(_ path: String, _ mode: Mode) throws(FileError) -> OpenFile {
        for _ in 0..<6000 {
            do throws(FileError) {
                return try OpenFile(path, mode)
            } catch {
                guard error.isOutOfDescriptors else { throw error }
                usleep(10_000)
            }
        }
        return try OpenFile(path, mode)
    }

    package var size: UInt64 {
        get throws(FileError) {
            var status = stat()
            guard fstat(descriptor, &status) == 0 else { throw FileError("stat", path) }
            return UInt64(status.st_size)
        }
    }

    /// Writes all the bytes, continuing after short writes.
    package func write(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        var done = 0
        while done < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[done...])
            let count = pwrite(descriptor, rest.baseAddress, rest.count, off_t(offset) + off_t(done))
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw FileError("write", path) }
            done += count
        }
    }

    /// Writes all the bytes and makes them durable. This takes one system call, unless the write is short.
    package func writeSynced(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        var vector = iovec(iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
        var count: Int
        repeat {
            count = pwritev2(descriptor, &vector, 1, off_t(offset), RWF_DSYNC)
        } while count < 0 && errno == EINTR
        if count == bytes.count { return }
        guard count >= 0 || errno == EOPNOTSUPP else { throw FileError("write and sync", path) }
        let done = max(0, count)
        try write(UnsafeRawBufferPointer(rebasing: bytes[done...]), at: offset + UInt64(done))
        try synchronizeData()
    }

    /// Starts writing the changed pages to the disk, without waiting. Only a sync makes them durable and reports their errors.
    package func startWriteback() throws(FileError) {
        guard sync_file_range(descriptor, 0, 0, UInt32(SYNC_FILE_RANGE_WRITE)) == 0 || errno == ENOSYS else {
            throw FileError("write", path)
        }
    }

    package func synchronizeData() throws(FileError) {
        guard fdatasync(descriptor) == 0 else { throw FileError("sync", path) }
    }

    package func synchronize() throws(FileError) {
        guard fsync(descriptor) == 0 else { throw FileError("sync", path) }
    }

    /// Reads `count` bytes, or fewer at the end of the file.
    package func read(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        var failure: FileError?
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, initialized in
            while initialized < count {
                let rest = UnsafeMutableRawBufferPointer(
                    rebasing: UnsafeMutableRawBufferPointer(buffer)[initialized...])
                let got = pread(descriptor, rest.baseAddress, rest.count, off_t(clamping: offset) + off_t(initialized))
                if got < 0, errno == EINTR { continue }
                if got < 0 { failure = FileError("read", path) }
                if got <= 0 { break }
                initialized += got
            }
        }
        if let failure { throw failure }
        return bytes
    }

    /// Like `read`, but fills unreadable blocks (disk errors, or checksum failures on btrfs and ZFS) with 0xff, so that they look
    /// like a damaged journal frame. Zeros would look like the end of the journal.
    package func readToleratingBadBlocks(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        do throws(FileError) {
            return try read(at: offset, count: count)
        } catch {
            guard error.code == EIO else { throw error }
        }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(count)
        while bytes.count < count {
            let position = offset + UInt64(bytes.count)
            let rest = min(OpenFile.blockSize - Int(position % UInt64(OpenFile.blockSize)), count - bytes.count)
            do throws(FileError) {
                let block = try read(at: position, count: rest)
                bytes.append(contentsOf: block)
                if block.count < rest { break }
            } catch {
                guard error.code == EIO else { throw error }
                let end = try size
                guard position < end else { break }
                bytes.append(contentsOf: repeatElement(0xff, count: min(rest, Int(clamping: end - position))))
            }
        }
        return bytes
    }

    private static let blockSize = 4096

    package func write(_ bytes: ArraySlice<UInt8>, at offset: UInt64) throws(FileError) {
        try withRawBytes(bytes) { (buffer) throws(FileError) in try write(buffer, at: offset) }
    }

    package func writeSynced(_ bytes: [UInt8], at offset: UInt64) throws(FileError) {
        try withRawBytes(bytes[...]) { (buffer) throws(FileError) in try writeSynced(buffer, at: offset) }
    }

    /// Calls `work` with the raw bytes. The standard `withUnsafeBytes` does not preserve typed errors.
    private func withRawBytes(
        _ bytes: ArraySlice<UInt8>, _ work: (UnsafeRawBufferPointer) throws(FileError) -> Void
    ) throws(FileError) {
        let failure = bytes.withUnsafeBytes { buffer -> FileError? in
            do throws(FileError) {
                try work(buffer)
                return nil
            } catch {
                return error
            }
        }
        if let failure { throw failure }
    }

    /// Reserves blocks that read as zeros, without writing them (fallocate(2)). False if the file system cannot, or is full.
    package func allocate(_ count: UInt64, at offset: UInt64) -> Bool {
        fallocate(descriptor, 0, off_t(offset), off_t(count)) == 0
    }

    package func truncate(to length: UInt64) throws(FileError) {
        guard ftruncate(descriptor, off_t(length)) == 0 else { throw FileError("truncate", path) }
    }

    /// Drops cached pages, so that the next read sees the disk, not unsynced data left by a killed process or a failed sync.
    package func dropFromCache() { posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED) }
}
