internal import CCrash
internal import Crashes
internal import DataDirectory
internal import Glibc
internal import Platform

/// The file to which the signal handler appends crash records. It is opened and preallocated at start-up, because a
/// crashing process may have run out of file descriptors or disk space.
final class CrashFile: Sendable {
    /// The size limit in bytes. If a node keeps crashing while it has no majority, the oldest records are dropped.
    private static let maximumSize = 64 << 10

    /// The crashes of earlier processes, oldest first.
    let crashes: [Crash]
    private let file: OpenFile

    var descriptor: CInt { file.descriptor }

    init(in directory: DataDirectory) throws(FileError) {
        let path = directory.path + "/crashes"
        file = try OpenFile(path, .create)
        let bytes = try readFile(path) ?? []
        let kept = bytes.suffix(CrashFile.maximumSize)
        if kept.count < bytes.count {
            try file.write(kept, at: 0)
            try file.truncate(to: UInt64(kept.count))
        }
        guard fcntl(file.descriptor, F_SETFL, O_APPEND) == 0 else { throw FileError("fcntl", path) }
        crashes = kept.split(separator: 0x0a).compactMap { Crash(line: $0, node: directory.replica.node) }
        reserveSpace()
    }

    func clear() throws(FileError) {
        try file.truncate(to: 0)
        reserveSpace()
    }

    /// Errors are ignored: without reserved space, a record is lost only if the disk is full at the crash.
    private func reserveSpace() { _ = baton_reserve_space(file.descriptor, Int64(CrashFile.maximumSize + 4096)) }
}
