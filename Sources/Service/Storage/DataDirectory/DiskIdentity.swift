internal import FoundationEssentials
internal import Platform
package import Primitives

/// The contents of `node.json`.
package struct DiskIdentity: Codable {
    private static let fileName = "node.json"
    private static let oldestReleasedFormat = 2

    /// The cluster version plus one (`VersionGate`), so that an older build refuses to start on data that it may be unable to read.
    let format: Int
    package let cluster: String
    package let node: String
    private let disk: String
    /// See `VersionGate.isNewCluster`.
    private(set) var newCluster: Bool?
    /// See `NodeConfiguration.migratedAt`. In milliseconds since 1970.
    package var migratedAt: Int64?

    package init(_ replica: ReplicaID, in cluster: String, version: UInt32) {
        (format, self.cluster, node, disk) = (Int(version) + 1, cluster, replica.node, replica.disk.description)
    }

    init(newFor node: String, in cluster: String, version: UInt32) {
        let disk = DiskID(ULID(high: randomBits(), low: randomBits()))
        self.init(ReplicaID(node: node, disk: disk), in: cluster, version: version)
        newCluster = true
    }

    package var version: UInt32 { UInt32(clamping: format - 1) }

    /// `load` has checked the text.
    package var diskID: DiskID { DiskID(ULID(text: disk) ?? .zero) }

    /// Nil if there is no file.
    package static func load(in directory: String) throws -> DiskIdentity? {
        let path = "\(directory)/\(fileName)"
        guard let bytes = try readFile(path) else { return nil }
        guard let identity = try? JSONDecoder().decode(DiskIdentity.self, from: Data(bytes)) else {
            throw DataDirectoryError("\(path) is damaged and cannot be read; restore it from a backup")
        }
        guard ULID(text: identity.disk) != nil else {
            throw DataDirectoryError("\(path) is damaged: its disk id cannot be read; restore it from a backup")
        }
        guard identity.format >= oldestReleasedFormat else {
            throw DataDirectoryError(
                "\(directory) has format \(identity.format), which was never released; move it away",
                isConfigurationError: true)
        }
        return identity
    }

    func store(in directory: String) throws(FileError) {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys]
        guard let data = try? encoder.encode(self) else { preconditionFailure("texts and numbers can be written") }
        try writeFileAtomically(Self.fileName, in: directory, Array(data) + [0x0a])
    }
}
