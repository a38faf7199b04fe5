internal import CLinux
internal import Glibc
internal import Platform
internal import Primitives

/// A data directory that this process has locked, and that belongs to the configured node. Locking it changes no data.
package final class LockedDirectory {
    let path: String
    let lock: OpenFile
    /// Nil if the directory is new.
    private(set) var identity: DiskIdentity?

    init(_ path: String, cluster: String, node: String, newestVersion: UInt32) throws {
        self.path = path
        lock = try LockedDirectory.openLock(path + "/lock")
        guard flock(lock.descriptor, LOCK_EX | LOCK_NB) == 0 else {
            throw DataDirectoryError(
                "data directory \(path) is in use by another process; stop that one, or give this node its own "
                    + "directory (node.dataDirectory)")
        }
        identity = try DiskIdentity.load(in: path)
        guard let identity else { return }
        guard identity.version <= newestVersion else {
            throw DataDirectoryError(
                "data directory \(path) has format \(identity.format), but this version "
                    + "supports only up to \(newestVersion + 1); start the newer version again")
        }
        for (what, has, wants) in [("cluster", identity.cluster, cluster), ("node", identity.node, node)]
        where has != wants {
            throw DataDirectoryError(
                "data directory \(path) belongs to \(what) \"\(has)\", not \"\(wants)\"; correct \(what).name or "
                    + "node.dataDirectory in the configuration", isConfigurationError: true)
        }
    }

    /// Falls back to read-only, so that a node on a read-only file system can still start and report the problem.
    private static func openLock(_ path: String) throws(FileError) -> OpenFile {
        do throws(FileError) {
            return try OpenFile(path, .create)
        } catch {
            guard error.code == EROFS else { throw error }
            return try OpenFile(path, .read)
        }
    }

    func store(_ new: DiskIdentity) throws(FileError) {
        try new.store(in: path)
        identity = new
    }
}
