package import Primitives

/// Decides whether a peer's process is certainly dead (`protocol.md`, 'Process death').
///
/// There are two proofs. Either the node sends `Hello` with a higher incarnation, or its connection ended with EOF or a
/// reset *and then* a test connection to its listener (a *knock*) is refused. Timeouts and local closes prove nothing.
/// A test connection that is accepted but closed before `Hello`, as by a dying listener's backlog, is retried every 10
/// ms for 300 ms.
package struct PeerDeathDetector: Sendable {
    package static let portProbeInterval = Duration.milliseconds(10)
    package static let portProbeRetryPeriod = Duration.milliseconds(300)
    /// The timeout of one test connection.
    package static let connectTimeout = Duration.milliseconds(300)

    package enum DisconnectReason: Hashable, Sendable {
        case endOfFile, reset
        case closedByUs, timedOut
    }

    package enum PortProbeResult: Hashable, Sendable {
        case refused
        /// The connection was accepted, but closed before `Hello`.
        case closedBeforeHello
        /// The connection attempt timed out, or failed with any error other than a refusal.
        case inconclusive
        case helloReceived
    }

    package enum State: Hashable, Sendable {
        case unknown
        case connected(incarnation: UInt64)
        /// The connection ended with EOF or a reset, but the test was inconclusive and may be repeated.
        case ended(incarnation: UInt64)
        /// If `asking`, a test connection is in progress. Otherwise the next one begins at `next`.
        case probingPort(incarnation: UInt64, since: Instant, next: Instant, asking: Bool)
        case dead(incarnation: UInt64)
        /// The connection was closed locally or timed out. That proves nothing, so no test connection is made.
        case closed(incarnation: UInt64)
    }

    package enum Verdict: Hashable, Sendable {
        case nothing
        /// The caller must make a test connection to the peer now, and report the result to `handlePortProbeResult`.
        case probePort
        /// The process with this incarnation, and every earlier one, is dead.
        case dead(incarnation: UInt64, byGreeting: Bool)
    }

    package private(set) var state = State.unknown

    package mutating func handleHello(incarnation: UInt64) -> Verdict {
        let earlier = lastIncarnation
        state = .connected(incarnation: incarnation)
        guard let earlier, incarnation > earlier else { return .nothing }
        return .dead(incarnation: incarnation - 1, byGreeting: true)
    }

    /// Handles the end of the last connection to the peer.
    package mutating func handleDisconnect(_ end: DisconnectReason, at now: Instant) -> Verdict {
        guard case .connected(let incarnation) = state else { return .nothing }
        switch end {
        case .closedByUs, .timedOut:
            state = .closed(incarnation: incarnation)
            return .nothing
        case .endOfFile, .reset:
            state = .probingPort(incarnation: incarnation, since: now, next: now, asking: true)
            return .probePort
        }
    }

    /// Repeats an inconclusive test connection, because another node wants to claim the peer's journals.
    package mutating func retryPortProbe(at now: Instant) -> Verdict {
        guard case .ended(let incarnation) = state else { return .nothing }
        state = .probingPort(incarnation: incarnation, since: now, next: now, asking: true)
        return .probePort
    }

    package mutating func handlePortProbeResult(_ result: PortProbeResult, at now: Instant) -> Verdict {
        guard case .probingPort(let incarnation, let since, _, true) = state else { return .nothing }
        switch result {
        case .refused:
            state = .dead(incarnation: incarnation)
            return .dead(incarnation: incarnation, byGreeting: false)
        case .closedBeforeHello where now - since < PeerDeathDetector.portProbeRetryPeriod:
            let next = now + PeerDeathDetector.portProbeInterval
            state = .probingPort(incarnation: incarnation, since: since, next: next, asking: false)
        case .closedBeforeHello, .inconclusive, .helloReceived:
            // After `.greeted`, the peer's `Hello` arrives as a separate event.
            state = .ended(incarnation: incarnation)
        }
        return .nothing
    }

    package mutating func tick(at now: Instant) -> Verdict {
        guard case .probingPort(let incarnation, let since, let next, false) = state, now >= next else {
            return .nothing
        }
        state = .probingPort(incarnation: incarnation, since: since, next: next, asking: true)
        return .probePort
    }

    package var deadline: Instant? {
        guard case .probingPort(_, _, let next, false) = state else { return nil }
        return next
    }

    private var lastIncarnation: UInt64? {
        switch state {
        case .unknown: nil
        case .connected(let incarnation), .ended(let incarnation), .probingPort(let incarnation, _, _, _),
            .dead(let incarnation), .closed(let incarnation):
            incarnation
        }
    }
}
