import Journal
import Node
import Primitives

/// Invariant 13: no frame with an event is dropped before the event is stored.
extension Simulation {
    /// Simulates each node's event collector, which stores the offered frames after a delay. The process may die
    /// meanwhile.
    func scheduleEventCollection() {
        guard plan.collectsEvents else { return }
        let interval = plan.isMultiNode ? Duration.seconds(1) : .minutes(2)
        scheduler.after(random.duration(interval / 10...interval)) { [unowned self] in
            for machine in liveMachines {
                checkUncollectedNotes(on: machine)
                let process = machine.processNumber
                for journal in machine.node?.journalsToCollect() ?? [] where !journal.range.isEmpty {
                    let end = journal.range.upperBound
                    scheduler.after(random.duration(interval / 100...interval * 2)) { [unowned self] in
                        guard machine.processNumber == process, machine.node != nil else { return }
                        journalOracles[journal.id]?.recordCollected(upTo: end)
                        enqueueEvent(machine, .eventsCollected(journal.id, upTo: end))
                    }
                }
            }
            scheduleEventCollection()
        }
    }

    /// Whether all events are collected. A finished journal is retired only after its events are collected.
    var areEventsCollected: Bool {
        !plan.collectsEvents
            || machines.allSatisfy { $0.node?.journalsToCollect().allSatisfy(\.range.isEmpty) != false }
    }

    /// Checks a newly committed frame against invariant 13.
    func checkEvents(_ record: Record, end: UInt64, of chronicle: JournalOracle) {
        guard plan.collectsEvents, !chronicle.isDamaged else { return }
        var retained: [MessageID] = []
        switch record {
        case .accept(let accept) where !StoredField.events.values(in: accept.headerFields).isEmpty:
            chronicle.messagesWithEvents.insert(accept.id)
            return chronicle.uncollectedEventFrames.append((end, accept.id))
        case .outcome(let outcome) where chronicle.messagesWithEvents.contains(outcome.message):
            return chronicle.uncollectedEventFrames.append((end, outcome.message))
        case .note(let note): return chronicle.uncollectedEventFrames.append((end, note.id))
        case .checkpoint(let ids): retained = ids
        case .retire: break
        default: return
        }
        guard
            let lost = chronicle.uncollectedEventFrames.first(where: {
                $0.end > chronicle.eventsCollectedOffset && !retained.contains($0.id)
            })
        else { return }
        fail("I13: \(chronicle.id.abbreviation) drops an event of \(lost.id.abbreviation) that was not collected")
    }

    /// A run in which journals could be compacted and retired faster than their events are collected.
    package static func eventCollectionScenario(seed: UInt64, nodes: Int, mutant: String? = nil) -> Simulation {
        var plan = Plan(seed: seed, nodes: nodes, mutant: mutant)
        plan.collectsEvents = true
        let simulation = Simulation(plan)
        simulation.run()
        return simulation
    }
}

extension JournalOracle {
    fileprivate func recordCollected(upTo end: UInt64) {
        eventsCollectedOffset = max(eventsCollectedOffset, end)
        uncollectedEventFrames.removeAll { $0.end <= end }
        uncollectedNotes.removeAll { $0.place.end <= end }
    }
}
