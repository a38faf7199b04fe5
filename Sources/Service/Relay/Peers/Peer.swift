package import Cluster
internal import EventLoop
internal import Glibc
package import Primitives

/// The state of one peer, identified by node name and disk, and the connections to it. Confined to the loop.
final class Peer {
    let id: ReplicaID
    /// The address that the peer advertised in its last `Hello`.
    var address: String
    /// The IP address and port of the peer's current process. A refused connection to this endpoint proves that the process is
    /// dead. A host name would not do, because it may resolve to another machine by then.
    var verifiedEndpoint: SocketAddress?
    /// The incarnation in the peer's last `Hello`; 0 before the first.
    var incarnation: UInt64 = 0
    /// The newest connection in each direction.
    var outgoingConnection: PeerConnection?
    var incomingConnection: PeerConnection?
    /// When data last arrived from the peer, on either connection.
    var lastReceivedAt = Instant(nanoseconds: 0)
    /// The `Now.monotonicOrigin` of the wall clock in the peer's last `Hello`.
    var clockOrigin: WallTime?
    /// Links that wait for the dialed connection to end.
    private var disconnectWaiters: [Waiter] = []

    init(_ id: ReplicaID, address: String) {
        self.id = id
        self.address = address
        verifiedEndpoint = SocketAddress(address)
    }

    var isConnected: Bool { outgoingConnection != nil || incomingConnection != nil }

    /// The connection to send on: the outgoing one if it exists, otherwise the incoming one.
    var sendingConnection: PeerConnection? { outgoingConnection ?? incomingConnection }

    /// Waits until the dialed connection has ended, or at most until `instant`.
    func waitForDialedConnectionToEnd(or instant: Instant, on loop: Loop) async {
        guard outgoingConnection != nil else { return }
        let waiter = Waiter()
        let timer = loop.scheduleTimer(at: instant) { waiter.resume() }
        await withUnsafeContinuation { continuation in
            waiter.continuation = continuation
            disconnectWaiters.append(waiter)
        }
        loop.cancel(timer)
        disconnectWaiters.removeAll { $0 === waiter }
    }

    func resumeWaiters() {
        for waiter in disconnectWaiters { waiter.resume() }
    }

    private final class Waiter {
        var continuation: UnsafeContinuation<Void, Never>?

        func resume() {
            continuation?.resume()
            continuation = nil
        }
    }
}

/// A peer as this node sees it, for `status`, `doctor` and problems.
package struct PeerStatus: Hashable, Sendable {
    /// Nil until a node has answered at this address.
    package var id: ReplicaID?
    package var address: String
    /// The outgoing connection is established.
    package var hasOutgoingConnection: Bool
    /// The incoming connection is established.
    package var hasIncomingConnection: Bool
    package var incarnation: UInt64?
    /// How far the peer's wall clock is ahead of ours, according to its last `Hello`.
    package var clockOffset: Duration?
    /// Why this node cannot connect to the peer.
    package var dialFailure: String?
    /// Bytes queued for sending to the peer.
    package var queuedBytes: Int
    /// The share of packets to the peer that were retransmitted in the last 30 s.
    package var packetLossRatio = 0.0

    package var isConnected: Bool { hasOutgoingConnection || hasIncomingConnection }
}

/// A peer connection that either side refused, which `status` reports as a problem.
package struct PeerRefusal: Hashable, Sendable {
    /// The peer's node name or address.
    package var peerName: String
    package var reason: String
    /// Empty if `reason` already includes the remedy.
    package var remedy: String
    package var cause: Hello.RefusalCause
    package var lastOccurredAt: WallTime
}

enum SystemErrors {
    static func isReset(_ number: Int32) -> Bool { number == ECONNRESET || number == EPIPE }
}
