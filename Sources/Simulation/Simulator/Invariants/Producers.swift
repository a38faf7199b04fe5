import Journal
import Node
import Primitives
import SMTP

/// Invariant 14: a producer's journal has each of its messages exactly once.
///
/// A simulated producer sends messages with the numbers 1 to `messagesPerProducer`. Its cursor is the last number sent.
extension Simulation {
    private static let messagesPerProducer: UInt8 = 12
    private static let producerCount = 2

    func scheduleProducers() {
        guard plan.hasProducers else { return }
        let interval = plan.isMultiNode ? Duration.seconds(2) : min(plan.duration / 20, .minutes(2))
        scheduler.after(random.duration(interval / 10...interval)) { [unowned self] in
            for machine in liveMachines {
                openProducer(at: machine)
                for status in machine.node?.producers(at: machine.now(scheduler.now)) ?? [] {
                    // During this delay the journal may change owner, or another batch may be appended, which makes `status` stale.
                    scheduleAfter(random.duration(.zero...interval), machine) { [unowned self] in
                        produce(status, machine)
                    }
                }
            }
            scheduleProducers()
        }
    }

    private func openProducer(at machine: Machine) {
        guard !areFaultsHealed,
            journalOracles.values.count(where: { $0.producedMessageCount != nil }) < Simulation.producerCount,
            let id = machine.node?.allotJournalID(at: machine.now(scheduler.now))
        else { return }
        request(.open(id, ProducerCursorRecord([0])), machine)
    }

    private func produce(_ status: ProducerStatus, _ machine: Machine) {
        let last = status.cursor.value[0]
        var (messages, cursor) = ([ProducedMessage](), ProducerCursorRecord([last]))
        if !areFaultsHealed, random.chance(0.15) {
            cursor.isPaused = true
        } else if last == Simulation.messagesPerProducer {
            cursor = ProducerCursorRecord()
        } else if !status.cursor.isPaused {
            let count = min(random.number(1...4), Int(Simulation.messagesPerProducer - last), status.remainingCapacity)
            // Empty appends would keep the journal busy, so that the run never settles and held mail is never released.
            if count == 0, areFaultsHealed { return }
            for number in (0..<UInt8(count)).map({ last + $0 + 1 }) {
                guard let submission = makeProducedSubmission(number, machine) else { return }
                messages.append(ProducedMessage(submission, cursor: [number]))
                cursor.value = [number]
            }
        }
        request(.append(status.journal, old: status.cursor, messages, new: cursor), machine)
    }

    private func makeProducedSubmission(_ number: UInt8, _ machine: Machine) -> Submission? {
        guard let id = machine.node?.allotMessageID(at: machine.now(scheduler.now)) else { return nil }
        nextMessageSerialNumber += 1
        let size = random.chance(0.01) ? Node.maximumInlineContentBytes + 1000 : 200
        let content = Simulation.content(token: nextMessageSerialNumber, size: size, isEightBit: false)
        let (sender, recipient) = (
            Array("news@example.com".utf8), Array("r\(number).\(nextMessageSerialNumber)@d0.example.net".utf8)
        )
        oracle.add(
            TrackedMessage(
                id: id, reversePath: sender, recipients: [recipient], content: content, submittedAt: scheduler.now))
        return Submission(
            id: id, envelope: Envelope(reversePath: Address(parsed: sender), recipients: [Address(parsed: recipient)]),
            addedHeaders: [], content: .inline(content), size: UInt64(content.count), hasEightBit: false,
            headerFields: plan.collectsEvents ? [StoredField.events.encodedField("")] : [])
    }

    private func request(_ request: ProducerRequest, _ machine: Machine) {
        let ticket = makeTicket()
        machine.producerTickets.insert(ticket)
        enqueueEvent(machine, .producer(ticket, request))
    }

    /// Checks a newly committed frame against invariant 14.
    func checkProducer(_ record: Record, of chronicle: JournalOracle) {
        guard plan.hasProducers, !chronicle.isDamaged else { return }
        let (name, last) = (chronicle.id.abbreviation, chronicle.producedMessageCount ?? 0)
        switch record {
        case .accept(let accept) where !accept.producerCursor.isEmpty:
            if accept.producerCursor != [last + 1] {
                fail("I14: \(name) has message \(accept.producerCursor) after \(last)")
            }
            chronicle.producedMessageCount = last + 1
            if oracle.messages[accept.id]?.answer == .unknown { oracle.messages[accept.id]?.answer = .queued }
        case .cursor(let cursor):
            let isRight = cursor.value.isEmpty ? last == Simulation.messagesPerProducer : cursor.value == [last]
            if !isRight { fail("I14: \(name) has the cursor \(cursor.value) after message \(last)") }
            (chronicle.producedMessageCount, chronicle.isProducing) = (last, !cursor.value.isEmpty)
            chronicle.isProducerPaused = cursor.isPaused
        case .retire where chronicle.isProducing: fail("I14: \(name) is retired after message \(last)")
        default: break
        }
    }

    /// Whether the producer's pause is committed, and no owner has written its end.
    func isProducerPaused(_ id: JournalID) -> Bool {
        guard let journal = journalOracles[id], journal.isProducerPaused else { return false }
        return !journal.writtenFrames.contains { position, frame in
            guard position.offset >= journal.committedEndOffset, case .cursor(let cursor) = frame.record else {
                return false
            }
            return !cursor.isPaused
        }
    }

    var areProducersFinished: Bool {
        !plan.hasProducers
            || journalOracles.values.allSatisfy { !$0.isProducing || $0.isDamaged || $0.isSalvaged }
    }

    /// Whether a producer has no room left. That happens when held mail fills its share of a small queue.
    var isProducerWithoutRoom: Bool {
        machines.contains { machine in
            machine.node?.producers(at: machine.now(scheduler.now)).contains { $0.remainingCapacity == 0 } == true
        }
    }

    package var producedMessageCount: Int { journalOracles.values.reduce(0) { $0 + Int($1.producedMessageCount ?? 0) } }

    /// Runs a simulation in which both producers and clients send mail. The seed determines the faults.
    package static func producerScenario(seed: UInt64, nodes: Int, mutant: String? = nil) -> Simulation {
        var plan = Plan(seed: seed, nodes: nodes, mutant: mutant)
        (plan.hasProducers, plan.collectsEvents) = (true, seed.isMultiple(of: 2))
        let simulation = Simulation(plan)
        simulation.run()
        return simulation
    }
}
