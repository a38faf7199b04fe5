internal import Cluster
package import EventLoop
package import Primitives

extension Peers {
    /// This node's identity and addresses in the cluster, and the transport's limits.
    package struct Settings: Sendable {
        package var cluster: String
        package var localReplica: ReplicaID
        package var incarnation: UInt64
        /// The incarnation of the previous process on this disk; 0 if there was none.
        package var previousIncarnation: UInt64
        package var listen: SocketAddress
        /// The `host:port` that peers should dial; nil for the listening address.
        package var advertise: String?
        /// The addresses to dial at start-up, which may include this node's own.
        package var seeds: [HostPort]
        /// The cluster versions at start-up (`VersionGate.helloVersionRange`).
        package var protocolVersions: ClosedRange<UInt32> = VersionGate.readableVersions
        var release: Release?
        package var formatVersions: ClosedRange<UInt32> = 1...1
        package var limits: Limits

        package init(
            cluster: String, localReplica: ReplicaID, incarnation: UInt64, previousIncarnation: UInt64,
            listen: SocketAddress,
            advertise: String? = nil, seeds: [HostPort] = [], lease: Duration = ClusterDefaults.lease
        ) {
            self.cluster = cluster
            self.localReplica = localReplica
            self.incarnation = incarnation
            self.previousIncarnation = previousIncarnation
            self.listen = listen
            self.advertise = advertise
            self.seeds = seeds
            limits = Limits(lease: lease)
        }
    }

    package struct Limits: Sendable {
        /// The time allowed for the TLS handshake and the exchange of `Hello` messages.
        package var greetingTimeout = Duration.seconds(5)
        package var connectTimeout = Duration.seconds(2)
        /// How many incoming connections may be in the handshake at once.
        package var maximumConcurrentHandshakes = 128
        /// A peer is disconnected if more bytes than this are queued for it.
        package var maximumQueuedBytes = 32 << 20
        /// A peer that sends nothing for this long is disconnected. Heartbeats are sent eight times per lease.
        package var idleDisconnectTimeout: Duration
        /// A peer that sends nothing for this long is redialed.
        package var idleRedialTimeout: Duration
        /// The grace period for replacing connections whose secret was removed. After it they are closed.
        package var removedSecretGracePeriod = Duration.seconds(5)
        package var initialRedialDelay = Duration.milliseconds(50)
        package var maximumRedialDelay = Duration.seconds(1)

        package init(lease: Duration) {
            idleDisconnectTimeout = lease * 5
            idleRedialTimeout = lease * 3 / 2
        }

        mutating func adaptToLease(_ lease: Duration) {
            let new = Limits(lease: lease)
            (idleDisconnectTimeout, idleRedialTimeout) = (new.idleDisconnectTimeout, new.idleRedialTimeout)
        }

        /// While a connection buffers more bytes than this, further messages wait in `PeerConnection`'s queues.
        static let sendWindowBytes = Connection.outputLowWaterMark
        /// The limit on unsent bytes in the kernel's socket buffer.
        static let maximumKernelUnsentBytes = 128 << 10
        static let maximumDialers = 1024
        /// The interval at which the `Hello` is repeated on a connection.
        static let helloInterval = Duration.seconds(60)
        /// A larger clock offset between nodes is logged, because wall time is used for timestamps and retries.
        static let clockTolerance = Duration.seconds(5)

        /// The timeouts of one connection attempt.
        struct DialTimeouts {
            var connectTimeout: Duration
            var greetingTimeout: Duration
            /// For liveness probes. A running peer sends its `Hello` in milliseconds, and a paused one never does.
            static let livenessProbe = DialTimeouts(
                connectTimeout: PeerDeathDetector.connectTimeout, greetingTimeout: .seconds(1))
        }

        var dialTimeouts: DialTimeouts {
            DialTimeouts(connectTimeout: connectTimeout, greetingTimeout: greetingTimeout)
        }
    }
}
