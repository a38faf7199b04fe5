import Node
import Primitives

/// Invariant 21: no transaction begins for a recipient whom a confirmed stop covers, and mail with no stop left is delivered.
final class StopChecks {
    private let cluster: StopCluster
    private let staff: StopOperator
    private var delivered: Set<PlainRecipient> = []
    private var onceStopped: Set<PlainRecipient> = []
    /// The recipients whose latest transaction began at a node that had not seen their stop.
    private var triedUnseen: Set<PlainRecipient> = []

    private var simulation: Simulation { cluster.simulation }

    init(_ cluster: StopCluster, _ staff: StopOperator) {
        (self.cluster, self.staff) = (cluster, staff)
        simulation.onTransactionBegun = { [weak self] in self?.check($0, at: $1) }
        simulation.onDelivery = { [weak self] id, address, _ in self?.recordDelivery(of: id, to: address) }
    }

    /// Call it after each action of the operator.
    func recordStops() {
        let oracle = staff.oracle
        onceStopped.formUnion(
            oracle.recipients.filter { !delivered.contains($0) && !oracle.confirmedStops(of: $0).isEmpty })
    }

    /// Call it while there are no faults.
    func requireDeliveryOfFreeMail() {
        func waiting() -> PlainRecipient? {
            staff.oracle.recipients.first {
                !delivered.contains($0) && staff.oracle.possibleStops(of: $0).isEmpty
                    && simulation.oracle.messages[staff.messageIDs[$0.message]]?.answer == .queued
            }
        }
        cluster.wait(upTo: simulation.plan.maximumSettlingTime) { waiting() == nil }
        guard let recipient = waiting() else { return }
        let state = simulation.status(of: staff.messageIDs[recipient.message])?.recipients[recipient.position].state
        simulation.fail("I21: nothing stops \(name(of: recipient)), which is \(state ?? "gone") and not delivered")
    }

    private func check(_ transaction: Transaction, at machine: Machine) {
        let journal = transaction.content.journal
        let isFormerOwner = simulation.isStaleOwner(machine, journal)
        if simulation.isProducerPaused(journal), !isFormerOwner {
            simulation.fail("I21: a transaction of \(transaction.message.abbreviation), whose broadcast is paused")
        }
        for address in transaction.request.recipients {
            guard let recipient = recipient(address.bytes, of: transaction.message) else { continue }
            simulation.totals.stops.checkedRecipients += 1
            triedUnseen.remove(recipient)
            let stops = staff.oracle.confirmedStops(of: recipient)
            guard !stops.isEmpty else { continue }
            let unseen = stops.filter { cluster.isUnseen($0, at: machine) }
            let ignored = stops.subtracting(unseen).filter { $0.isClusterWide || !isFormerOwner }
            if let stop = ignored.map({ "\($0)" }).min() {
                return simulation.fail(
                    "I21: \(machine.name) begins a transaction of \(name(of: recipient)) despite \(stop)")
            }
            if isFormerOwner {
                simulation.totals.stops.formerOwnerTransactions += 1
            } else {
                simulation.logTrace("\(machine.name) has not seen what stops \(name(of: recipient))")
                simulation.totals.stops.unseenTransactions += 1
                triedUnseen.insert(recipient)
            }
        }
    }

    private func recordDelivery(of id: MessageID, to address: [UInt8]) {
        guard let recipient = recipient(address, of: id) else { return }
        if triedUnseen.remove(recipient) != nil { simulation.totals.stops.unseenDeliveries += 1 }
        if delivered.insert(recipient).inserted, onceStopped.contains(recipient) {
            simulation.totals.stops.deliveredAfterStop += 1
        }
        // The transaction was in flight when the hold came, and holds do not cover kept copies.
        staff.oracle.doubt(on: recipient) { $0 == .hold || $0 == .uncertainty }
    }

    /// Nil for a bounce and for a producer's message.
    private func recipient(_ address: [UInt8], of id: MessageID) -> PlainRecipient? {
        guard let number = staff.messageIDs.firstIndex(of: id) else { return nil }
        return staff.oracle.recipients.first { $0.message == number && $0.address.utf8.elementsEqual(address) }
    }

    private func name(of recipient: PlainRecipient) -> String {
        "\(staff.messageIDs[recipient.message].abbreviation) to \(recipient.address)"
    }
}
