internal import Primitives

/// The keys of cluster records. They must not change, because other versions read them.
enum RecordKey {
    static func drain(_ node: String) -> String { "drain/\(node)" }
    static let forgottenDiskPrefix = "forgotten/"
    static func forgotten(_ disk: ReplicaID) -> String { "forgotten/\(disk.node)/\(disk.disk.bits)" }
    static func disk(forgottenBy key: String) -> ReplicaID? {
        guard let (node, disk) = key.removing(prefix: forgottenDiskPrefix)?.split(atLast: "/") else { return nil }
        return ULID(text: disk).map { ReplicaID(node: node, disk: DiskID($0)) }
    }
    static let upstreamPrefix = "upstream/"
    static let versionPrefix = "cluster/version/"
    static func version(_ version: UInt32) -> String { "cluster/version/\(version)" }
    static func disabledUpstream(_ upstream: String) -> String { "upstream/\(upstream)/off" }
}
