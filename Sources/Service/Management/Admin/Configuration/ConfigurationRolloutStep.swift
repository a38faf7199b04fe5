internal import Configuration

/// A node's answer to the question which changes it has seen.
struct ConfigurationState: Codable, Sendable {
    /// The change that a rollback would undo.
    let number: UInt32
    let digest: String
    /// See `AppliedRevision`.
    let applied: UInt32

    var lastChange: ConfigurationChangeID { .init(number: number, digest: digest) }
}

/// The request that the coordinating node sends to every node, first as a dry run and then to make the change.
struct ConfigurationRolloutStep: Codable, Sendable {
    enum Action: String, Codable { case apply, rollback, reload }

    private enum CodingKeys: String, CodingKey {
        case action, origin, isCheck, newestRevision
        case change = "revision"
    }

    let action: Action
    let origin: String
    var change = ConfigurationChangeID()
    var isCheck = true
    /// The highest `AppliedRevision` of the nodes before this step; nil if only one node takes it.
    var newestRevision: UInt32?
    /// Replaces the origin's whole file, and no other node's.
    var isLocal = false
    /// Only the origin tries new logins, because each failure may count towards locking the account.
    var triesLogins = false
}
