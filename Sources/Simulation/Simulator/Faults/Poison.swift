import Crashes
import Node
package import Primitives

/// Simulates poison messages: a node crashes when it starts to deliver one.
extension Simulation {
    package func poison(_ id: MessageID) { poisonMessageIDs.insert(id) }

    /// How often poisonous messages have crashed this node.
    package func crashCount(of node: Int) -> Int { machines[node].crashCount }

    /// Simulates fixing the bug that caused the crashes, after which the operator releases everything from quarantine.
    package func clearPoisonAndQuarantine(at node: Int) {
        poisonMessageIDs = []
        let ticket = makeTicket()
        machines[node].recordTickets[ticket] = "quarantine"
        let writes = machines[node].withNode { $0.quarantine.sorted.flatMap(\.releaseWrites) } ?? []
        enqueueEvent(machines[node], .writeRecords(ticket, writes))
        processInbox(machines[node])
    }

    func crash(_ machine: Machine, on message: MessageID) {
        logTrace("\(machine.name) crashes on \(message.abbreviation)")
        let item = Crash.SuspectItem(.message, message.ulid, stage: "delivery")
        machine.unrecordedCrashes.append(Crash(node: machine.name, time: machine.now(scheduler.now).wall, item: item))
        machine.crashCount += 1
        killProcess(machine, losing: .nothing, restarts: false)
        bootSoon(machine, within: .milliseconds(500))
    }

    /// Passes the recorded crashes to the new process, as the product does at start-up.
    func recoverCrashes(of machine: Machine, at now: Now) {
        guard !machine.unrecordedCrashes.isEmpty else { return }
        _ = machine.node?.recover(crashes: machine.unrecordedCrashes, at: now)
        let ticket = makeTicket()
        machine.recordTickets[ticket] = Simulation.crashRecordTicketLabel
        enqueueEvent(machine, .writeRecords(ticket, []))
    }

    static let crashRecordTicketLabel = "crashes"
}
