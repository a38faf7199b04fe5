import Node
import Primitives

/// The second and third phases of a run: all faults are healed, the queue must empty, and the final checks must pass.
extension Simulation {
    package func healAndRunToCompletion() {
        healAllFaults()
        deliverDespiteBarriers()
        runUntilQuiescent("after everything was healed")
        // Repeat, because a connection opened before the healing may still leave a final dot unanswered, which holds more mail.
        for _ in 0..<5 where !heldMessages.isEmpty && violation == nil {
            for id in heldMessages {
                totals.held += 1
                issue(Command(.release, id, by: "simulator"))
            }
            runUntilQuiescent("after what was held was released")
        }
        if !areProducersFinished { fail("I14: a producer has not finished after all mail was released") }
        runFinalChecks()
    }

    private func runUntilQuiescent(_ when: String) {
        // A due time that was set under an earlier retry schedule still applies.
        let retry = machines.flatMap(\.configuration.retry) + plan.configuration.retry
        let timeout = (retry.max() ?? .hours(1)) * 3 + plan.maximumSettlingTime
        // A large backlog on one slow connection may need longer, so continue while the remaining work shrinks.
        var left = Int.max
        while violation == nil, !isQuiescent {
            let work = remainingWorkScore
            guard work < left else { break }
            left = work
            runTurnsUntilQuiescent(before: scheduler.now + timeout)
        }
        totals.simulatedTime = scheduler.now - Simulation.startInstant
        guard violation == nil, !isQuiescent else { return }
        fail(describeRemainingWork(when))
    }

    /// The number of unfinished recipients. Those that can still cause a bounce count twice, so that the number falls even when a
    /// failed recipient is replaced by the recipient of its bounce.
    private var remainingWorkScore: Int {
        oracle.messageIDsInOrder.reduce(0) { sum, id in
            guard isPending(id), let message = oracle.messages[id] else { return sum }
            let recipients = max(1, message.recipients.count { $0.finalState == nil })
            return sum + recipients * (message.reversePath == nil ? 1 : 2)
        }
    }

    private func runTurnsUntilQuiescent(before end: Instant) {
        var turns = 0
        while violation == nil, let action = scheduler.next(before: end) {
            runTurn(action)
            turns += 1
            if turns % 16 == 0, isQuiescent { return }
        }
    }

    private func describeRemainingWork(_ when: String) -> String {
        if let machine = machines.first(where: { !$0.isRunningUnpaused }) {
            return "I10: \(machine.name) does not run \(when)"
        }
        for machine in machines {
            if let (ticket, sent) = machine.pendingSubmissions.min(by: { $0.key.number < $1.key.number }) {
                return "the client of \(sent.id.abbreviation), ticket \(ticket.number), has no answer \(when)"
            }
        }
        let stuck = oracle.messageIDsInOrder.filter { isPending($0) }
        if !stuck.isEmpty {
            let states = stuck.prefix(5).map { id in
                guard let status = status(of: id) else { return "\(id.abbreviation) unknown to the nodes" }
                let reply = status.recipients.first { $0.due != nil }?.lastReply ?? ""
                return
                    "\(id.abbreviation) \(status.state) (\(status.due.map { "due \($0.rfc3339)" } ?? "not due") \(reply))"
            }
            return "I10: \(stuck.count) messages are still queued \(when): \(states.joined(separator: ", "))"
        }
        for id in journalOracles.keys.sorted() {
            if let why = whyUnsettled(id) { return "I10: \(why) \(when)" }
        }
        if let machine = machines.first(where: { !seesAllNodesAlive($0) }) {
            return "I10: \(machine.name) has not met all others \(when)"
        }
        if !areProducersFinished { return "I14: a producer has not finished \(when)" }
        if !areReportsSettled { return "I15: mail is still kept, or a report is not acknowledged, \(when)" }
        if !isFinalized { return "the version that was finalized is not active everywhere \(when)" }
        return "I10: a disk is busy \(when)"
    }

    /// The messages that are held for the operator, according to the oracle or to the node.
    private var heldMessages: [MessageID] {
        oracle.messageIDsInOrder.filter { id in
            guard let message = oracle.messages[id] else { return false }
            if message.isHeld, !message.isFinished { return true }
            return machines.count == 1 && status(of: id)?.hasHeldRecipient == true
        }
    }

    /// Whether all work is done, apart from held messages.
    private var isQuiescent: Bool {
        machines.allSatisfy {
            $0.isRunningUnpaused && $0.disk.isIdle && $0.pendingAdmissions.isEmpty && $0.pendingSubmissions.isEmpty
                && $0.inbox.isEmpty
        }
            && isFinalized && machines.allSatisfy { seesAllNodesAlive($0) }
            && oracle.messageIDsInOrder.allSatisfy { !isPending($0) }
            && journalOracles.keys.allSatisfy { whyUnsettled($0) == nil } && areEventsCollected && areReportsSettled
            && (areProducersFinished || isProducerWithoutRoom && !heldMessages.isEmpty)
    }

    /// Whether the node sees all machines as alive. Until then it may list another node's messages as its own.
    private func seesAllNodesAlive(_ machine: Machine) -> Bool {
        let live = machine.withNode { $0.live(at: machine.now(scheduler.now)) } ?? []
        return machines.allSatisfy { live.contains($0.replica) }
    }

    /// Whether the message must still make progress without an operator's action.
    private func isPending(_ id: MessageID) -> Bool {
        guard let message = oracle.messages[id] else { return false }
        if message.isDamaged { return status(of: id)?.hasHeldRecipient == false }
        return (message.isDeliveryOwed || !message.journals.isEmpty) && message.isPending
    }

    /// Invariant 10: every journal must have an owner and whole, current copies, and a retired one must be deleted.
    /// Returns what is still wrong with this journal, or nil.
    private func whyUnsettled(_ id: JournalID) -> String? {
        guard let chronicle = journalOracles[id], !chronicle.committedFrames.isEmpty, !chronicle.isDamaged,
            !chronicle.isSalvaged
        else { return nil }
        if chronicle.isRetired {
            // A disk that got a copy but was removed before it became a replica may keep that copy, which has no vote.
            let everyone = chronicle.pastAndPresentReplicas
            let holder = machines.first { $0.disk.files[id] != nil && everyone.contains($0.replica) }
            return holder.map { "\($0.name) still holds \(id.abbreviation), which is retired" }
        }
        guard let owner = owner(of: id)?.node?.owner(of: id) else { return "nobody owns \(id.abbreviation)" }
        if owner.end > owner.committedOffset {
            return "\(id.abbreviation) is committed up to \(owner.committedOffset) of \(owner.end)"
        }
        let members = machines.filter { chronicle.replicas.contains($0.replica) }
        let wanted = plan.configuration.replicas
        guard chronicle.replicas.count == wanted, members.count == wanted else {
            return
                "\(id.abbreviation) has copies on \(members.count) disks of \(chronicle.replicas.count), not \(wanted)"
        }
        if let member = members.first(where: { $0.disk.files[id]?.isIntact == false }) {
            return "\(member.name)'s copy of \(id.abbreviation) is not whole"
        }
        if let member = members.first(where: { $0.disk.files[id]?.frames.last?.end != owner.end }) {
            return "\(member.name)'s copy of \(id.abbreviation) lags"
        }
        return nil
    }

    /// The final checks: the copies agree, every accepted message is finished, and the queues are empty.
    private func runFinalChecks() {
        guard violation == nil else { return }
        checkCopiesAreIdentical()
        if let command = oracle.refusedCommands.intersection(oracle.committedCommands).min() {
            fail("\(command) was refused, and carried out all the same")
        }
        for id in oracle.messageIDsInOrder {
            guard let message = oracle.messages[id], message.isDeliveryOwed, !message.isDamaged else { continue }
            for recipient in message.recipients {
                let name = "\(id) to \(String(decoding: recipient.address, as: UTF8.self))"
                switch recipient.finalState {
                case .delivered where recipient.deliveries.isEmpty:
                    fail("I5: \(name) is lost: 'delivered', and nobody has it")
                case .cancelled where !recipient.cancelAsked: fail("\(name) was cancelled, and nobody asked for it")
                case nil: fail("I5: \(name) is neither finished nor queued")
                default: break
                }
            }
        }
        checkDuplicatesAreMarked()
        checkUnstoredMessagesStayUnstored()
        totals.duplicatedResubmissions = duplicatedResubmissionCount
        for machine in machines { checkEmpty(machine) }
    }

    private func checkEmpty(_ machine: Machine) {
        guard violation == nil, let status = machine.node?.status(at: machine.now(scheduler.now)) else { return }
        if status.queue.messages > 0 {
            let oldest = status.queue.oldest.map { "\($0.id), tried \($0.tries) times" } ?? "none"
            fail(
                "\(status.queue.messages) messages in \(machine.name)'s queue, which has to be empty, the oldest \(oldest)"
            )
        }
        let kept = Set(
            oracle.messages.values.flatMap { $0.recipients.compactMap { $0.keptForResend?.attempt.journal } })
        var journals: Int {
            machine.disk.journals.count { journalOracles[$0]?.committedFrames.isEmpty == false && !kept.contains($0) }
        }
        // A new owner keeps a finished journal for 8 s (`protocol.md`, 'Admission').
        if journals > 3 * machines.count { run(for: .seconds(9)) }
        if journals > 3 * machines.count {
            fail("\(machine.name) is left with \(journals) journals, though everything is finished")
        }
    }
}
