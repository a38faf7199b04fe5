package import Primitives

package enum ClusterDefaults {
    package static let lease = Duration.seconds(2)
    package static let healAfter = Duration.minutes(15)
    package static let healRate = ByteCount.mebibytes(50)
}

/// This node's identity and the protocol's timing parameters (`protocol.md`, 'Names' and 'Who claims').
package struct ClusterSettings: Sendable {
    package var me: ReplicaID
    /// Identifies this process. It is higher than that of every earlier process on this disk.
    package var incarnation: UInt64
    /// The lease duration `L` that this node's claims request. Existing promises keep their own duration.
    package var lease = ClusterDefaults.lease
    /// The shortest lease that was configured earlier. Promises made with that lease still need its faster heartbeat rate.
    private var formerLease: Duration?
    /// Whether a proved process death ends a promise before it expires.
    package var isFastFailover = true
    /// How many bytes of a journal file are sent in one message. A longer frame is sent on its own.
    package var chunkSize: UInt64 = 256 << 10
    /// The rate, in bytes per second, at which an owner copies a journal to a joining replica.
    package var healRate = ClusterDefaults.healRate.bytes
    package var disks = DiskConditions()
    /// The disks that `baton node forget` has removed. No node accepts their connections.
    package var forgottenDisks: Set<ReplicaID> = []
    /// Safety checks that a test has disabled. Always empty in production.
    package var mutations: Set<Mutation> = []

    package init(me: ReplicaID, incarnation: UInt64) {
        self.me = me
        self.incarnation = incarnation
    }

    package mutating func change(lease new: Duration) {
        guard new != lease else { return }
        formerLease = shortestLease
        lease = new
    }

    private var shortestLease: Duration { min(lease, formerLease ?? lease) }
    package var heartbeatInterval: Duration { shortestLease / 8 }
    /// A claim that is not granted in this time is abandoned.
    package var claimTimeout: Duration { lease / 4 }
    /// The timeout for the stages of a claim that wait for another node's disk.
    var grantTimeout: Duration { claimTimeout + disks.extraGrantTimeout }
    /// Frames are resent to a replica that has acknowledged nothing for this long.
    package var resendInterval: Duration { lease / 4 }

    /// The delay between the claims of two candidates of adjacent rank.
    package static let claimDelayPerRank = Duration.milliseconds(150)
    /// How long a replica delays its own claim after it has supported another claimant.
    package static let delayAfterSupportingClaim = Duration.milliseconds(300)
    /// The first retry delay after a probe was refused because of a promise that expires soon.
    package static let initialClaimRetryDelay = Duration.milliseconds(25)
    package static let maximumBackOff = Duration.seconds(2)
    /// A delivery may send the final dot of DATA only if at least this much of the lease remains.
    package static let leaseSafetyMargin = Duration.milliseconds(200)

    /// How long a replica's grant or renewal counts towards the owner's lease, from when the owner sent the request. It is shorter
    /// than the replica's promise by the tolerated clock drift: `lease · (1 − ε)`, ε = 10 %.
    package static func driftAdjustedLease(_ lease: Duration) -> Duration { lease * 9 / 10 }

    /// Whether mutations take effect: only in debug builds and in those for `ops/mutants`.
    package static var allowsMutations: Bool {
        #if DEBUG || MUTANTS
            true
        #else
            false
        #endif
    }

    package func has(_ mutation: Mutation) -> Bool {
        ClusterSettings.allowsMutations && !mutations.isEmpty && mutations.contains(mutation)
    }
}
