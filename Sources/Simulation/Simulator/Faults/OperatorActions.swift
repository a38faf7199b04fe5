import Node
import Primitives

/// Simulates operators: commands on messages, cluster records, and drains.
extension Simulation {
    /// Sends a command to the owner of the message's journal.
    ///
    /// - Parameter mayStray: Whether the command sometimes reaches a node that does not own the message.
    func issue(_ command: Command, mayStray: Bool = true) {
        let journals = oracle.messages[command.message]?.journals ?? []
        let owner = journals.reversed().compactMap { self.owner(of: $0) }.first
        let candidates = machines.filter(\.isRunningUnpaused)
        guard !candidates.isEmpty else { return }
        let isAside = machines.count > 1 && !areFaultsHealed && random.chance(0.1) && mayStray
        issue(command, to: isAside ? random.pick(candidates) : owner ?? random.pick(candidates))
    }

    @discardableResult
    func issue(_ command: Command, to machine: Machine) -> Ticket {
        countFault(.command)
        let ticket = makeTicket()
        var command = command
        command.reason = "command \(ticket.number)"
        machine.pendingCommands[ticket] = command
        switch command.verb {
        case .cancel:
            for index in recipientIndices(of: command) {
                oracle.messages[command.message]?.recipients[index].cancelAsked = true
            }
        case .bounce:
            for index in recipientIndices(of: command) {
                oracle.messages[command.message]?.recipients[index].bounceAsked = true
            }
        case .release, .restore: oracle.messages[command.message]?.wasReleased = true
        case .retry: oracle.messages[command.message]?.retryAsked = true
        case .hold, .redirect, .resend: break
        }
        enqueueEvent(machine, .command(ticket, command))
        return ticket
    }

    private func recipientIndices(of command: Command) -> [Int] {
        command.recipients?.sorted() ?? Array(oracle.messages[command.message]?.recipients.indices ?? 0..<0)
    }

    func commandAnswered(_ ticket: Ticket, _ answer: CommandAnswer, _ machine: Machine) {
        if ticket.isIssuedByNode { return }
        if machine.reportTickets.remove(ticket) != nil { return reportAnswered(ticket, KeptVerdict(answer)) }
        guard let command = machine.pendingCommands.removeValue(forKey: ticket) else {
            return fail("a command is answered twice")
        }
        totals.operatorCommands += 1
        onCommandAnswer?(ticket, answer)
        // Only these answers guarantee that the command had no effect.
        if [.tryAgain, .nothingToDo, .stopped, .scheduled, .quarantined, .notFound].contains(answer) {
            oracle.refusedCommands.insert(command.reason)
        }
        guard let message = oracle.messages[command.message] else { return }
        let isFinished = recipientIndices(of: command).allSatisfy {
            message.recipients[$0].finalState != nil || !message.recipients[$0].resentFromUpstreams.isEmpty
        }
        switch (command.verb, answer) {
        case (.cancel, .done) where command.restorableFor == nil:
            if !isFinished { fail("'cancel' of \(message.id) is done, and it is not finished on the disks") }
        case (.hold, .done):
            if !message.isHeld, !isFinished, !message.wasReleased {
                fail("'hold' of \(message.id) is done, and no frame says so")
            }
        case (.bounce, .done):
            if !isFinished { fail("'bounce' of \(message.id) is done, and it is not finished on the disks") }
        case (_, .notFound):
            // Check "not found" only on a single node, and only if the message has no uncommitted frame, which might have finished
            // it.
            if message.answer == .queued, !message.isFinished, !message.isDamaged, message.isNewestFrameCommitted,
                machines.count == 1
            {
                fail("\(message.id) is 'not found'")
            }
        default: break
        }
    }

    // MARK: Records

    func write(record key: String, _ value: [UInt8]?, at machine: Machine) {
        operatorRecordKeys.insert(key)
        let ticket = makeTicket()
        machine.recordTickets[ticket] = key
        enqueueEvent(machine, .record(ticket, key: key, value: value, expiry: nil))
    }

    func handleRecordResult(_ ticket: Ticket, _ refused: String?, _ machine: Machine) {
        // Ignore the result of a producer's write: the producer rereads its cursor either way.
        if machine.producerTickets.remove(ticket) != nil { return }
        if let note = machine.noteTickets.removeValue(forKey: ticket) { return noteAnswered(note, refused) }
        guard let key = machine.recordTickets.removeValue(forKey: ticket) else {
            return fail("\(machine.name): a record is answered that nobody wrote")
        }
        if key == Simulation.crashRecordTicketLabel { machine.unrecordedCrashes = [] }
        if key == Simulation.finalizeTicketLabel {
            finalizeRefusal = refused
        } else if let refused, !key.hasPrefix("forgotten") {
            fail("\(machine.name) does not write the record \(key): \(refused)")
        }
        totals.recordsWritten += 1
    }

    /// Removes all records that operators have set, and repeats that until every node agrees, because an unacknowledged
    /// write may be lost in a crash.
    func clearOperatorRecords() {
        guard violation == nil, !operatorRecordKeys.isEmpty else { return }
        if let machine = machines.first(where: \.isRunningUnpaused) {
            for key in operatorRecordKeys.sorted() where isRecordSet(key) { write(record: key, nil, at: machine) }
        }
        scheduler.after(.seconds(2)) { [unowned self] in
            if operatorRecordKeys.contains(where: { isRecordSet($0) })
                || machines.contains(where: { !$0.recordTickets.isEmpty })
            {
                clearOperatorRecords()
            }
        }
    }

    private func isRecordSet(_ key: String) -> Bool {
        machines.contains { machine in
            guard let status = machine.node?.status(at: machine.now(scheduler.now)) else { return true }
            if key.hasPrefix("drain/") { return status.drainedNodes.contains(String(key.dropFirst(6))) }
            return status.disabledUpstreams.contains(String(key.dropFirst(9).dropLast(4)))
        }
    }

    // MARK: Draining

    func drain(_ machine: Machine) {
        guard machine.isRunningUnpaused, !machine.isDraining else { return }
        countFault(.drain)
        machine.isDraining = true
        enqueueEvent(machine, .drain)
        // The timeout allows for the longest wait for an upstream and for a slow disk. After it, the process is killed.
        scheduleAfter(plan.maximumDrainTime, machine) { [unowned self] in
            guard machine.isDraining else { return }
            if machines.count == 1 { return fail("a drain does not end") }
            logTrace("\(machine.name) does not end: SIGKILL")
            killProcess(machine, losing: .nothing)
        }
    }

    func drainRequested(_ machine: Machine) {
        machine.isWaitingForClients = true
        scheduleAfter(min(plan.drainTimeout / 2, .seconds(1)), machine) { [unowned self] in
            if machine.isWaitingForClients { enqueueEvent(machine, .drain) }
        }
    }

    func cancelWaitForClients(_ machine: Machine) { machine.isWaitingForClients = false }

    func drainSessions(_ machine: Machine) {
        scheduleAfter(plan.drainTimeout, machine) { [unowned self] in enqueueEvent(machine, .drainTimedOut) }
        reportSessionsEndedIfIdle(machine)
    }

    /// Reports the end of the client sessions once all their messages are answered.
    private func reportSessionsEndedIfIdle(_ machine: Machine) {
        guard !machine.pendingSubmissions.isEmpty || !machine.durableBytesByStream.isEmpty else {
            return enqueueEvent(machine, .sessionsEnded)
        }
        scheduleAfter(.milliseconds(20), machine) { [unowned self] in reportSessionsEndedIfIdle(machine) }
    }

    func handleDrained(_ machine: Machine) {
        // A node that was drained by a cluster record keeps running, and keeps its copies.
        guard machine.isDraining else { return }
        logTrace("\(machine.name) is drained: the process ends")
        killProcess(machine, losing: .nothing)
    }
}
