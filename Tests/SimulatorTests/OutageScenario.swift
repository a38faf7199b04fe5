import Node
import Primitives

@testable import Simulator

/// A network outage as clients see it that never retry.
extension Simulation {
    struct OutageResult: Sendable {
        var sent = 0
        var refused = 0
        /// The messages that a takeover dropped, and that their sessions submitted again.
        var resubmitted = 0
        /// The messages that did not arrive exactly once, although their clients got a 250.
        var misdelivered = 0
    }

    /// Sends 50 messages a second to random nodes, from a second before the outage until a second after it.
    ///
    /// - Parameter isolated: The nodes that lose all their links.
    func runOutage(of isolated: Set<Int>, lasting length: Duration) -> OutageResult {
        let (before, start) = (totals, scheduler.now + .seconds(1))
        scheduler.after(.seconds(1)) { [unowned self] in isolate(isolated) }
        scheduler.after(.seconds(1) + length) { [unowned self] in cutOff([]) }
        var letters: [ClientMessage] = []
        while scheduler.now < start + length + .seconds(1) {
            nextMessageSerialNumber += 1
            let letter = ClientMessage(
                serialNumber: nextMessageSerialNumber, sender: Array("s@example.com".utf8),
                recipients: [Array("r\(nextMessageSerialNumber)@example.net".utf8)], size: 200, isEightBit: false,
                tries: 0)
            letter.hasMessageIDAndDate = random.chance(0.5)
            letters.append(letter)
            connect(letter, to: random.pick(machines))
            run(for: .milliseconds(20))
        }
        run(for: Admission.longestWait)
        healAndRunToCompletion()
        let misdelivered = letters.count { letter in
            let copies = letter.assignedIDs.compactMap { oracle.messages[$0] }
            let isListed = copies.contains { $0.recipients[0].isMarkedUncertain }
            let deliveries = letter.assignedIDs.reduce(0) { $0 + deliveryCount(of: $1) }
            return copies.contains { $0.answer == .queued } && (deliveries == 0 || deliveries > 1 && !isListed)
        }
        return OutageResult(
            sent: letters.count, refused: totals.refused - before.refused, resubmitted: unstoredMessageIDs.count,
            misdelivered: misdelivered)
    }

    private func isolate(_ nodes: Set<Int>) {
        for a in machines.indices {
            for b in machines.indices where a != b && (nodes.contains(a) || nodes.contains(b)) {
                network.isCut[a][b] = true
                timeOut(machines[b], machines[a])
            }
        }
    }
}
