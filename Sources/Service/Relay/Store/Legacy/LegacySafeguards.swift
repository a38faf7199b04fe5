internal import Node
internal import Primitives

/// What stands in for read leases while nodes of 0.4.0 or before are running. `PeerSuppressionLookup` is another part of it.
struct LegacySafeguards {
    /// How long a starting node waits for its peers' records, in which a key may have been revoked.
    private static let catchUpTimeout = Duration.seconds(10)
    /// Those releases look for changed keys and users every 250 ms.
    private static let credentialDelay = Duration.milliseconds(500)

    private let deadline: Instant
    private var hasCaughtUp = false

    init(at now: Instant) { deadline = now + Self.catchUpTimeout }

    mutating func acceptsUntil(_ host: NodeHost, at now: Instant) -> Instant {
        if !hasCaughtUp {
            hasCaughtUp =
                now >= deadline || host.withNode { $0.hasCaughtUpWithRecords } && host.credentials?.isUpToDate != false
        }
        return hasCaughtUp ? .distantFuture : Instant(nanoseconds: .min)
    }

    static func awaitCredentialPoll(_ host: NodeHost) async { _ = await host.sleepWhileRunning(credentialDelay) }
}
