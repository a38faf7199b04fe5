import Cluster
import Node
import Primitives

/// Each node's suppression store. It answers requests in order, after a delay, and exchanges entries with the connected nodes.
extension Simulation {
    func openSuppressionStore(_ machine: Machine) {
        enqueueEvent(machine, .suppressions(.storeOpened))
        inStore(of: machine) { [unowned self] in
            enqueueEvent(machine, .suppressions(.keysStored(machine.disk.suppressions.keys.map(KeyFilter.Hash.init))))
            enqueueEvent(machine, .suppressions(.keysLoaded))
        }
    }

    func carryOut(_ request: SuppressionRequest, _ machine: Machine) {
        switch request {
        case .find(let ticket, let keys):
            lookUpSuppressions(keys, machine) { [unowned self] in
                enqueueEvent(machine, .suppressions(.lookupCompleted(ticket, $0)))
            }
        case .change(let change): inStore(of: machine) { [unowned self] in write(change, machine) }
        }
    }

    func lookUpSuppressions(_ keys: [String], _ machine: Machine, then: @escaping (SuppressionLookupResult) -> Void) {
        inStore(of: machine) { then(SuppressionLookupResult(keys.compactMap { machine.disk.suppressions[$0] })) }
    }

    func replicate(_ records: [ClusterRecord], to machine: Machine) {
        guard !records.isEmpty else { return }
        inStore(of: machine) { [unowned self] in merge(records, machine) }
    }

    private func write(_ change: SuppressionChange, _ machine: Machine) {
        let (now, stored) = (machine.now(scheduler.now).wall, machine.disk.suppressions)
        let effect = change.effect { key in stored[key].flatMap { $0.isVisible(at: now) ? Suppression($0) : nil } }
        let records = (effect?.writes ?? []).map { write in
            // A change supersedes the entry that it replaces, even if the clock is behind.
            let time = max(now, stored[write.key].map { $0.version.wall + .milliseconds(1) } ?? now)
            let version = RecordVersion(wall: time, node: machine.replica)
            return ClusterRecord(key: write.key, value: write.value, version: version, expiry: write.expiry)
        }
        merge(records, machine)
        for other in machines where machine.peers[other.index] != nil && isReachable(machine, other) {
            replicate(records, to: other)
        }
    }

    private func merge(_ records: [ClusterRecord], _ machine: Machine) {
        let newer = records.filter { new in machine.disk.suppressions[new.key].map { $0.version < new.version } ?? true
        }
        guard !newer.isEmpty else { return }
        for record in newer { machine.disk.suppressions[record.key] = record }
        enqueueEvent(machine, .suppressions(.keysStored(newer.map { KeyFilter.Hash($0.key) })))
        let optOuts = newer.filter { $0.key.hasPrefix(Unsubscription.prefix) || Suppression($0)?.isOptOut == true }
            .map { KeyFilter.Hash($0.key) }
        if !optOuts.isEmpty { enqueueEvent(machine, .suppressions(.optedOut(optOuts))) }
    }

    /// Runs `body` after the store's earlier requests, unless the process has ended by then.
    private func inStore(of machine: Machine, _ body: @escaping () -> Void) {
        let delay = random.duration(acrossOrdersOf: .microseconds(50)...(.milliseconds(20)))
        machine.storeBusyUntil = max(machine.storeBusyUntil + .microseconds(1), scheduler.now + delay)
        scheduleAfter(machine.storeBusyUntil - scheduler.now, machine, body)
    }
}
