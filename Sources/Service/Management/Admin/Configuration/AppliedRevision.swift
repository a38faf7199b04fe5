internal import Configuration
internal import Node
internal import Platform
internal import Relay

/// Counts the cluster's runs of `config apply` and `config rollback`, as far as this node's settings include them.
/// A node with a lower number than a peer has missed a change.
struct AppliedRevision {
    private static let fileName = "configuration-revision"
    private static let gossipKey = "revision"

    private let handle: RelayHandle
    private(set) var number: UInt32

    /// A missing or damaged file counts as 0, from which the node catches up with any peer that has the same settings.
    init(_ handle: RelayHandle) {
        self.handle = handle
        number = Self.parse(try? readFile("\(handle.directory.path)/\(Self.fileName)")) ?? 0
    }

    /// Nil if the step does not bring this node up to date.
    func number(after step: ConfigurationRolloutStep) -> UInt32? {
        let newest = step.newestRevision ?? number
        switch step.action {
        case .apply: return step.isLocal ? nil : newest &+ 1
        // A rollback undoes one change, and does not supply those that this node has missed.
        case .rollback: return number == newest ? newest &+ 1 : nil
        case .reload: return nil
        }
    }

    /// A higher number whose settings this node has got in another way: by joining, or from a tool such as Ansible.
    func ofPeerWithSameSettings(among peers: [Membership.Member]) -> UInt32? {
        let ahead = peers.map(\.status.gossipValues).filter { Self.parse($0[Self.gossipKey]) ?? 0 > number }
        guard !ahead.isEmpty else { return nil }
        let own = handle.currentConfiguration.gossipedChecksums
        let same = ahead.filter { peer in
            ["sections", "settings"].allSatisfy { peer[$0] == own[$0].map { Array($0.utf8) } }
        }
        return same.compactMap { Self.parse($0[Self.gossipKey]) }.max()
    }

    mutating func advance(to new: UInt32) {
        number = new
        do {
            try writeFileAtomically(Self.fileName, in: handle.directory.path, Array("\(new)".utf8))
        } catch {
            handle.logUnsavedRevision("\(error)")
        }
    }

    /// Call it after the settings' checksums are published, so that no peer takes the number for the old settings.
    func publish() async {
        if number > 0 { await handle.publishGossip(Self.gossipKey, Array("\(number)".utf8)) }
    }

    private static func parse(_ bytes: [UInt8]?) -> UInt32? {
        bytes.flatMap { UInt32(String(decoding: $0, as: UTF8.self)) }
    }
}
