internal import CLinux
internal import Cluster
internal import Glibc
package import Platform
internal import Primitives

/// A data directory that this process has locked. Locking it changes no data.
package final class LockedDirectory {
    package let path: String
    let lock: OpenFile
    /// Nil if the directory is new.
    package private(set) var identity: DiskIdentity?

    package init(_ path: String, newestVersion: UInt32) throws {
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
    }

    /// Whether a node with any name would adopt the directory. False while a node runs in it, or if it cannot be read.
    package static func isUnused(_ path: String) -> Bool {
        guard let locked = try? LockedDirectory(path, newestVersion: VersionGate.readableVersions.upperBound) else {
            return false
        }
        return locked.identity?.obstacleToAdoption(in: path) == nil
    }

    /// Throws if a node with these names would refuse the directory. It takes no lock, so a node may be running there.
    package static func checkOwner(of path: String, cluster: String, node: String) throws(DataDirectoryError) {
        // An identity that the caller cannot read says nothing about the names.
        try (try? DiskIdentity.load(in: path))?.requireOwnerIfUsed(of: path, cluster: cluster, node: node)
    }

    /// Throws if the directory belongs to another node.
    package func requireOwner(cluster: String, node: String) throws(DataDirectoryError) {
        try identity?.requireOwner(of: path, cluster: cluster, node: node)
    }

    /// Empties a directory of another node that has never held anything, and throws if it has. Returns the folder that keeps
    /// that node's files; nil if the directory needs no adoption.
    func adoptIfNeeded(cluster: String, node: String) throws -> String? {
        guard let identity, (identity.cluster, identity.node) != (cluster, node) || identity.isBeingAdopted(in: path)
        else { return nil }
        try identity.requireOwnerIfUsed(of: path, cluster: cluster, node: node)
        let folder = identity.setAsideFolder(in: path)
        func move(_ names: [String]) throws(FileError) {
            for name in names where rename("\(path)/\(name)", "\(folder)/\(name)") != 0 && errno != ENOENT {
                throw FileError("rename", "\(path)/\(name)")
            }
            try synchronizeDirectory(folder)
            try synchronizeDirectory(path)
        }
        for name in ["reserve", "journals/spare"] { try removeFile(at: "\(path)/\(name)") }
        try makeDirectory(folder)
        // The first step marks the move as begun and the last as finished, so that the next start can complete it.
        try move([DataDirectory.ledgerFileName])
        try move(directoryEntries(path).filter { !DirectoryUse.isForeign($0) && !["lock", "node.json"].contains($0) })
        try move(["node.json"])
        self.identity = nil
        return folder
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

    package func store(_ new: DiskIdentity) throws(FileError) {
        try new.store(in: path)
        identity = new
    }
}

extension DiskIdentity {
    /// - Parameter detail: Added to the error.
    fileprivate func requireOwner(of path: String, cluster: String, node: String, detail: String = "")
        throws(DataDirectoryError)
    {
        for (what, has, wants) in [("cluster", self.cluster, cluster), ("node", self.node, node)] where has != wants {
            throw DataDirectoryError(
                "data directory \(path) belongs to \(what) \"\(has)\", not \"\(wants)\"\(detail); correct \(what).name or "
                    + "node.dataDirectory in the configuration", isConfigurationError: true)
        }
    }

    fileprivate func requireOwnerIfUsed(of path: String, cluster: String, node: String) throws(DataDirectoryError) {
        guard (self.cluster, self.node) != (cluster, node), let obstacle = obstacleToAdoption(in: path) else { return }
        try requireOwner(of: path, cluster: cluster, node: node, detail: ", and \(obstacle)")
    }

    fileprivate func setAsideFolder(in path: String) -> String { "\(path)/\(DirectoryUse.setAsidePrefix)\(diskID)" }

    fileprivate func isBeingAdopted(in path: String) -> Bool {
        func hasLedger(_ folder: String) -> Bool { access("\(folder)/\(DataDirectory.ledgerFileName)", F_OK) == 0 }
        return hasLedger(setAsideFolder(in: path)) && !hasLedger(path)
    }

    fileprivate func obstacleToAdoption(in path: String) -> String? {
        guard !isBeingAdopted(in: path) else { return nil }
        let use = DirectoryUse(path: path, replica: ReplicaID(node: node, disk: diskID))
        do { return try use.firstUsedEntry().map { "has been used (see \($0))" } } catch {
            return "may have been used (\(error))"
        }
    }
}
