internal import Cluster
internal import Journal
internal import Primitives

/// What is wrong with the journals on this disk, and the progress of salvaging them.
struct DiskDamage: Sendable {
    /// Descriptions of the damage, shown by `status`.
    private var damageDescriptions: [String] = []
    /// When a peer last showed that this node's disk had gone back to an earlier state.
    private var revertedAt: Instant?
    /// The journals in which a read has failed since the process started.
    private var unreadable: Set<JournalID> = []
    /// The damaged journals whose messages are being moved. `pendingSalvageReads` has the messages whose content is being read.
    private(set) var journalsBeingSalvaged: [JournalID] = []
    private var pendingSalvageReads: [Ticket: MessageKey] = [:]
    /// The accept records of the messages that are still to be moved.
    private var acceptRecordsToSalvage: [MessageID: AcceptRecord] = [:]

    mutating func report(_ description: String) { damageDescriptions.append(description) }
    mutating func recordRevert(at now: Instant) { revertedAt = now }

    /// Returns true for a journal's first error.
    mutating func recordReadError(in id: JournalID, _ reason: String) -> Bool {
        guard unreadable.insert(id).inserted else { return false }
        report("journal \(id): \(reason)")
        return true
    }

    func problems(at now: Instant) -> [Problem] {
        var problems: [Problem] = []
        for line in damageDescriptions {
            problems.append(
                Problem(
                    .journalDamaged, severity: .warning, summary: line,
                    effect: "readable messages are queued; those in the damaged part are lost on this node",
                    automaticAction:
                        "uses the other copies; if there are none, holds unreadable "
                        + "messages (baton queue list --state held)",
                    remedy: [
                        .step("check the disk", run: "dmesg"),
                        "*.damaged files are kept in the data directory for inspection",
                    ]))
        }
        if let time = revertedAt, now - time < .hours(1) {
            problems.append(
                Problem(
                    .diskReverted, severity: .warning,
                    summary: "the data directory went back to an earlier state, as after a revert to a snapshot",
                    effect: "if it started while other nodes were down, delivered or cancelled mail may have been sent",
                    automaticAction: "repairs its journals from the other nodes",
                    remedy: [.step("before stopping another node", run: "baton wait --for can-lose-one")]))
        }
        return problems
    }

    // MARK: Salvage

    mutating func add(_ id: JournalID) { journalsBeingSalvaged.append(id) }
    mutating func keepForSalvage(_ accept: AcceptRecord) { acceptRecordsToSalvage[accept.id] = accept }
    mutating func takeAccept(of id: MessageID) -> AcceptRecord? { acceptRecordsToSalvage.removeValue(forKey: id) }
    mutating func endRead(_ ticket: Ticket) -> MessageKey? { pendingSalvageReads.removeValue(forKey: ticket) }

    /// Begins to move the messages of damaged journals, once there is a journal to move them to.
    mutating func beginSalvage(
        _ queue: borrowing MessageQueue, _ journals: inout JournalTable, _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        for id in self.journalsBeingSalvaged {
            for key in journals.unfinished(in: id, queue) {
                let ticket = turn.makeTicket()
                pendingSalvageReads[ticket] = key
                turn.emit(.readContent(ticket, queue.content(of: queue[key]), limit: .max))
            }
            // Clear the list, so that a later call does not read the messages again.
            journals[id]?.forgetMessages()
            setAsideIfSalvaged(id, &journals, cluster, &turn)
        }
    }

    /// Sets a damaged journal aside once all its messages are committed in other journals. Called after each commit.
    mutating func setAsideIfSalvaged(
        _ id: JournalID, _ journals: inout JournalTable, _ cluster: ClusterNode, _ turn: inout Turn
    ) {
        guard case .setAside(let moved) = journals[id]?.role, journals[id]?.unfinishedMessageCount == 0 else { return }
        // If the target journal is gone, it has retired, so all its frames were committed.
        if let moved, let target = journals[moved.journal], target.appliedOffset < moved.end { return }
        // Messages that an earlier process moved count as committed only once their new journal has been taken over.
        if journals.values.contains(where: { awaitsTakeover($0, cluster) }) { return }
        journals.remove(id)
        self.journalsBeingSalvaged.removeAll { $0 == id }
        turn.emit(.cluster(.disk(.setAsideAsDamaged(id))))
    }

    /// Whether the journal had messages at start-up, and its takeover is not committed yet.
    private func awaitsTakeover(_ journal: HeldJournal, _ cluster: ClusterNode) -> Bool {
        if case .setAside = journal.role { return false }
        if journal.hasRetireFrame { return false }
        return !journal.messages.isEmpty && cluster.phase(of: journal.id) ?? .takingOver == .takingOver
    }

    mutating func reportLosses(in report: SalvageReport) {
        for message in report.messagesWithDamagedContent {
            damageDescriptions.append(
                "message \(message): part of its content is damaged; it remains in the damaged file")
        }
        for message in report.messagesWithLostAccept {
            damageDescriptions.append(
                "message \(message): its accept record is damaged; it remains in the damaged file")
        }
    }
}
