internal import Primitives

/// The time that a loop gives to handshakes of clients, in the order in which they ask.
///
/// Each costs a signature: 0.25 ms with a 2,048-bit RSA key, 4 ms with 4,096 bits. A flood of them would hold up the loop's
/// established connections, so they get a bounded part of each turn. Outgoing handshakes and those between nodes do not wait.
struct HandshakeTurns {
    /// Of one turn of the loop; the last handshake that began within it may take longer.
    static let timePerTurn = Duration.milliseconds(2)

    private var waiting = Deque<UnsafeContinuation<Void, Never>>()
    private var left = timePerTurn

    var hasWaiting: Bool { !waiting.isEmpty }

    /// A new turn of the loop: one may go on, and then as many as there is time for.
    mutating func turn() {
        left = HandshakeTurns.timePerTurn
        waiting.popFirst()?.resume()
    }

    /// Whether there is time now. Otherwise `wait`; either way `spend` afterwards.
    var isFree: Bool { waiting.isEmpty && left > .zero }

    mutating func wait(_ task: UnsafeContinuation<Void, Never>) { waiting.append(task) }

    mutating func spend(_ time: Duration) {
        left -= time
        if left > .zero { waiting.popFirst()?.resume() }
    }
}

extension Connection {
    /// One step of a handshake with a client, when the loop has time for it.
    func takeTurn(in stream: TLSStream) async throws(ConnectionError) -> TLSStream.Step {
        if !core.handshakes.isFree { await withUnsafeContinuation { core.handshakes.wait($0) } }
        let began = Clock.instant()
        defer { core.handshakes.spend(Clock.instant() - began) }
        if let closedBecause { throw closedBecause }
        return stream.handshake()
    }
}
