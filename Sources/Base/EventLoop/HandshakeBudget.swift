internal import Primitives

/// Limits the time that a loop spends on clients' TLS handshakes in each turn, and queues the rest in order.
///
/// Each handshake costs a signature: 0.25 ms with a 2,048-bit RSA key, 4 ms with 4,096 bits. A flood of them would
/// otherwise delay the loop's established connections. Outgoing handshakes and those between nodes are exempt.
struct HandshakeBudget {
    /// The budget for one turn of the loop. The last handshake that starts within it may overrun it.
    static let timePerTurn = Duration.milliseconds(2)

    private var waitingHandshakes = Deque<UnsafeContinuation<Void, Never>>()
    private var remainingTime = timePerTurn

    var hasWaiting: Bool { !waitingHandshakes.isEmpty }

    /// Renews the budget at the start of a turn, and resumes the first waiting handshake. `spend` resumes further ones.
    mutating func beginTurn() {
        remainingTime = HandshakeBudget.timePerTurn
        waitingHandshakes.popFirst()?.resume()
    }

    /// Whether a handshake may run now. If not, call `enqueueWaiter` first. In both cases call `spend` afterwards.
    var canStartHandshake: Bool { waitingHandshakes.isEmpty && remainingTime > .zero }

    mutating func enqueueWaiter(_ task: UnsafeContinuation<Void, Never>) { waitingHandshakes.append(task) }

    mutating func spend(_ time: Duration) {
        remainingTime -= time
        if remainingTime > .zero { waitingHandshakes.popFirst()?.resume() }
    }
}

extension Connection {
    /// Runs one step of a client's handshake, once the loop's handshake budget allows it.
    func handshakeStepWithinBudget(in stream: TLSStream) async throws(ConnectionError) -> TLSStream.HandshakeStep {
        if !core.handshakeBudget.canStartHandshake {
            await withUnsafeContinuation { core.handshakeBudget.enqueueWaiter($0) }
        }
        let began = Clock.instant()
        defer { core.handshakeBudget.spend(Clock.instant() - began) }
        if let closeReason { throw closeReason }
        return stream.handshake()
    }
}
