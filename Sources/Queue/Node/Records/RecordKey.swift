internal import Cluster
internal import Primitives

/// The keys of cluster records. They must not change, because other versions read them.
enum RecordKey {
    static func drain(_ node: String) -> String { "drain/\(node)" }
    static let forgotten = "forgotten/"
    static func forgotten(_ disk: ReplicaID) -> String { "forgotten/\(disk.node)/\(disk.disk.bits)" }
    static let upstream = "upstream/"
    static let version = "cluster/version/"
    static func version(_ version: UInt32) -> String { "cluster/version/\(version)" }
    static func disabledUpstream(_ upstream: String) -> String { "upstream/\(upstream)/off" }
}
