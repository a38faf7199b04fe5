internal import Cluster
package import Configuration
package import DataDirectory
package import EventLoop
internal import Platform
internal import Primitives

/// The migration that an operator starts while the node is stopped. The directory stays locked as long as this value exists.
package struct OfflineMigration {
    package let configuration: Configuration
    private let directory: LockedDirectory
    private let peers: [KnownPeer]

    /// Whether the directory has a format that this build does not run on. False if that cannot be read.
    package static func isNeeded(in path: String) -> Bool {
        (try? DiskIdentity.load(in: path)).map { $0.version < Migration.version } ?? false
    }

    package init(_ configuration: Configuration) throws(DataDirectoryError) {
        let path = configuration.node.dataDirectory
        self.configuration = configuration
        do {
            directory = try LockedDirectory(path, newestVersion: VersionGate.readableVersions.upperBound)
            try directory.requireOwner(cluster: configuration.cluster.name, node: configuration.node.name)
            // If the file is damaged, `cluster.peers` still has the addresses.
            peers = try DataDirectory.loadKnownPeers(in: path) ?? []
        } catch {
            throw DataDirectoryError(error, in: path)
        }
    }

    package var isVersionTooLow: Bool { Migration(directory, configuration).isVersionTooLow }

    /// This node and those that it has met.
    package var members: [String] { Set(peers.map(\.replica.node) + [configuration.node.name]).sorted() }

    package var identity: DiskIdentity? { directory.identity }

    package var peerAddresses: Set<HostPort> {
        Set(peers.compactMap { HostPort(text: $0.address) } + configuration.cluster.peers)
    }

    package func run() throws -> Migration.Report { try Migration(directory, configuration).run() }
}
