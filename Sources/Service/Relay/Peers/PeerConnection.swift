internal import Cluster
internal import EventLoop
internal import Primitives

/// A connection to a peer, after the exchange of `Hello` messages. Confined to the loop.
///
/// Messages of one loop turn are sent in one write. Under backpressure they wait in two queues, and *bulk* messages (journal data,
/// long responses) have the lower priority. So a heartbeat or acknowledgement waits behind at most `sendWindowBytes` +
/// one frame + `maximumKernelUnsentBytes` bytes. Each queue is FIFO, so a journal's appends arrive in order; the protocol tolerates
/// reordering between the queues. A second connection for bulk messages would cost a system call per turn.
final class PeerConnection {
    enum Origin { case dialed, accepted }

    let peer: Peer
    let incarnation: UInt64
    let connection: Connection
    /// The fingerprint of the cluster secret that authenticated this connection.
    let secretFingerprint: String
    let connectedAt = Clock.instant()
    private(set) var packetLoss = PacketLossEstimator()
    private let peers: Peers
    private var reader: WireReader

    private var urgentQueue = Deque<[UInt8]>()
    private var bulkQueue = Deque<[UInt8]>()
    private var bytesInQueues = 0
    private var isFlushingQueues = false
    /// Why this node closed the connection. It overrides whatever the reading task observes.
    private var closeReason: PeerDeathDetector.DisconnectReason?

    init(_ greeted: GreetedConnection, with peer: Peer, _ peers: Peers) {
        connection = greeted.connection
        secretFingerprint = greeted.secretFingerprint
        incarnation = greeted.hello.incarnation
        reader = greeted.reader
        self.peer = peer
        self.peers = peers
    }

    /// The number of bytes that have not been passed to the kernel yet.
    var queuedBytes: Int { bytesInQueues + connection.queuedByteCount }
    var isOpen: Bool { connection.isOpen && closeReason == nil }

    func samplePacketLoss() { packetLoss.sample(connection) }

    // MARK: Sending

    /// Repeats the `Hello`, to update the peer on this node's clock and versions.
    func send(_ hello: Hello) { if isOpen { connection.write(Wire.encode(hello)) } }

    func send(_ message: Message) {
        guard isOpen else { return }
        let bytes: [UInt8]
        do {
            bytes = try Wire.encode(message)
        } catch {
            // Drop the message: the protocols tolerate a loss, whereas an oversized message would make the peer disconnect.
            return peers.warn(
                "peer-message-too-long", about: peer.id.node, once: "too long", "a message was not sent: \(error)")
        }
        // Messages beyond the window are queued here, where urgent ones can overtake bulk.
        if !isFlushingQueues, connection.queuedByteCount <= Peers.Limits.sendWindowBytes {
            connection.write(bytes)
            return
        }
        guard queuedBytes + bytes.count <= peers.limits.maximumQueuedBytes else {
            peers.warn(
                "peer-slow", about: peer.id.node,
                "the peer reads too slowly: disconnected with \(ByteCount(bytes: UInt64(peers.limits.maximumQueuedBytes))) unsent"
            )
            return end(.closedByUs)
        }
        bytesInQueues += bytes.count
        if message.isBulk { bulkQueue.append(bytes) } else { urgentQueue.append(bytes) }
        guard !isFlushingQueues else { return }
        isFlushingQueues = true
        connection.loop.spawnLocal { await self.flushQueues() }
    }

    /// Moves queued messages to the connection as it drains, urgent ones first, until both queues are empty.
    private func flushQueues() async {
        defer { isFlushingQueues = false }
        while isOpen, !(urgentQueue.isEmpty && bulkQueue.isEmpty) {
            let before = connection.queuedByteCount
            do throws(ConnectionError) {
                try await connection.flush(
                    until: .lowWater, deadline: Clock.instant() + peers.limits.idleDisconnectTimeout)
            } catch .timedOut where connection.queuedByteCount < before {
                continue  // slow, but making progress
            } catch .timedOut {
                return end(.timedOut)
            } catch {
                return  // the reading task reports the error
            }
            fillSendWindow()
        }
    }

    private func fillSendWindow() {
        while isOpen, connection.queuedByteCount <= Peers.Limits.sendWindowBytes,
            let next = urgentQueue.popFirst() ?? bulkQueue.popFirst()
        {
            bytesInQueues -= next.count
            connection.write(next)
        }
    }

    /// Waits until all output has been passed to the kernel, or until the deadline.
    func flushOutput(deadline: Instant) async {
        while isOpen, queuedBytes > 0, Clock.instant() < deadline {
            let pause = min(deadline, Clock.instant() + .milliseconds(5))
            do { try await connection.loop.sleep(until: pause) } catch { return }
        }
    }

    // MARK: Closing

    /// Closes the connection. The reading task then reports `end` as the reason.
    func end(_ end: PeerDeathDetector.DisconnectReason) {
        if closeReason == nil { closeReason = end }
        connection.close()
    }

    /// Closes a connection that was replaced or is no longer needed. The caller detaches it, so no disconnect is reported.
    func discard() { end(.closedByUs) }

    // MARK: Receiving

    /// Passes received messages to the node, in order, until the connection ends.
    func run() async {
        let end = await receive()
        connection.close()
        urgentQueue = Deque()
        bulkQueue = Deque()
        bytesInQueues = 0
        peers.handleDisconnect(self, closeReason ?? end)
    }

    private func receive() async -> PeerDeathDetector.DisconnectReason {
        while true {
            do throws(MalformedBytes) {
                while isOpen, let item = try reader.next() {
                    switch item {
                    case .message(let message):
                        peers.feed(.received(message, from: peer.id, incarnation: incarnation))
                    case .hello(let hello) where hello.refusal.isEmpty: peers.handleRepeatedHello(peer, hello)
                    case .hello(let hello):
                        peers.warnRefused(by: peer.id.node, hello.refusal)
                        return .closedByUs
                    }
                }
            } catch {
                peers.warn("peer-refused", about: peer.id.node, "protocol error: \(error.reason)")
                return .closedByUs
            }
            guard isOpen else { return .closedByUs }
            if let end = await readMore() { return end }
        }
    }

    /// Waits for input. Returns how the connection ended, or nil if it is still alive.
    private func readMore() async -> PeerDeathDetector.DisconnectReason? {
        do throws(ConnectionError) {
            guard try await connection.readMore(deadline: peer.lastReceivedAt + peers.limits.idleDisconnectTimeout)
            else {
                return disconnectReason(orElse: .endOfFile)
            }
        } catch .timedOut {
            // The peer may have sent data on the other connection meanwhile.
            guard peer.lastReceivedAt + peers.limits.idleDisconnectTimeout <= Clock.instant() else { return nil }
            return .timedOut
        } catch {
            return disconnectReason(by: error)
        }
        peer.lastReceivedAt = Clock.instant()
        connection.input.withUnreadBytes { reader.push($0) }
        connection.input.consumeAll()
        return nil
    }

    private func disconnectReason(by error: ConnectionError) -> PeerDeathDetector.DisconnectReason {
        switch error {
        case .reset(let number): PeerDeathDetector.DisconnectReason(errorNumber: number)
        // A TLS error or a local close does not prove that the peer's process closed the connection.
        default: disconnectReason(orElse: .closedByUs)
        }
    }

    /// Returns the earlier write error, if any, instead of `end`: after a write times out, the socket looks closed by the peer.
    private func disconnectReason(orElse end: PeerDeathDetector.DisconnectReason) -> PeerDeathDetector.DisconnectReason
    {
        if case .reset(let number)? = connection.writeFailure {
            return PeerDeathDetector.DisconnectReason(errorNumber: number)
        }
        return end
    }
}

extension PeerDeathDetector.DisconnectReason {
    /// Only a reset originates from the peer's machine. ETIMEDOUT and EHOSTUNREACH prove nothing about the peer's process.
    init(errorNumber: Int32) { self = SystemErrors.isReset(errorNumber) ? .reset : .timedOut }
}

extension Message {
    /// Whether the message may be large and is not urgent.
    var isBulk: Bool {
        switch self {
        case .append, .fetched: true
        case .answer(let answer): answer.part > 0 || answer.payload.count > PeerRequests.maximumUrgentResponseSize
        default: false
        }
    }
}
