import Journal
import Node
import Primitives

/// Invariant 19: an acknowledged note is committed. Until it is collected no copy drops it, and each node whose copy has a
/// `response` note knows that response.
extension Simulation {
    package var committedNoteCount: Int { committedNotes.count }

    func scheduleNotes() {
        guard plan.collectsEvents, !areFaultsHealed else { return }
        scheduler.after(random.duration(plan.duration / 1000...plan.duration / 50)) { [unowned self] in
            if !liveMachines.isEmpty { writeNote(at: random.pick(liveMachines)) }
            scheduleNotes()
        }
    }

    private func writeNote(at machine: Machine) {
        guard let id = machine.node?.allotMessageID(at: machine.now(scheduler.now)) else { return }
        let note = NoteRecord(id: id, topic: random.pick([.events, .response]), payload: [1, 2, 3])
        let ticket = makeTicket()
        machine.noteTickets[ticket] = id
        enqueueEvent(machine, .note(ticket, note, minimumReplicas: 1))
    }

    func noteAnswered(_ id: MessageID, _ refusal: String?) {
        guard refusal == nil else { return }
        // The oracle learns of a commit by the end of the turn.
        scheduler.after(.zero) { [unowned self] in
            if !committedNotes.contains(id) { fail("I19: the note \(id.abbreviation) is acknowledged too early") }
        }
    }

    /// Called for each newly committed frame.
    func recordNote(_ frame: JournalOracle.Frame, at place: SimulatedDisk.FrameExtent, of journal: JournalOracle) {
        guard case .note(let note) = frame.record else { return }
        committedNotes.insert(note.id)
        journal.uncollectedNotes.append((place, note))
    }

    func checkUncollectedNotes(on machine: Machine) {
        for id in machine.disk.journals {
            guard let journal = journalOracles[id], !journal.isDamaged, !journal.uncollectedNotes.isEmpty,
                let file = machine.disk.files[id]
            else { continue }
            for (index, header) in SimulatedDisk.headers(in: file.bytes, of: id, at: 0) {
                let range = UInt64(index)..<UInt64(index + header.frameLength)
                for (place, note) in journal.uncollectedNotes
                where place.epoch == header.epoch && range.contains(place.offset) {
                    if header.isGap {
                        fail("I19: \(machine.name) has dropped the uncollected note \(note.id.abbreviation)")
                    } else if note.topic == .response, !machine.notedResponses.contains(note.id) {
                        fail("I19: \(machine.name) does not know the response \(note.id.abbreviation) in its copy")
                    }
                }
            }
        }
    }
}
