internal import Cluster
internal import Journal
internal import Primitives

/// What start-up must do with a journal's file before the node starts.
package enum JournalFileRepair: Hashable, Sendable {
    case none
    /// Truncate the file. If `isMarked`, first durably mark the copy as not whole (`protocol.md`, 'Damaged copy').
    case truncate(to: UInt64, isMarked: Bool)
    /// Leave the damaged file as it is. A single node moves the file's messages to another journal, then sets the file aside.
    case leaveForSalvage
}

/// The journals found at start-up, kept until `start` passes them to the core.
struct Recovery: Sendable {
    struct RecoveredJournal: Sendable {
        var promise: Promise?
        var copy = JournalCopyIndex()
        var isRetired = false
        /// Whether this is a single node's journal with intact frames after the damage.
        var hasFramesAfterDamage = false
    }

    private var found: [JournalID: RecoveredJournal] = [:]
    /// The effects that `start` emits.
    private var effects: [NodeEffect] = []
    private(set) var isOver = false

    mutating func add(_ id: JournalID, promise: Promise?, isWhole: Bool) {
        found[id] = RecoveredJournal(promise: promise)
        found[id]?.copy.isUndamaged = isWhole
    }

    /// Returns false for a frame after damage.
    mutating func append(_ frame: ScannedFrame, to id: JournalID) -> Bool {
        if let effect = NodeEffect(reporting: frame, of: id) { effects.append(effect) }
        guard frame.offset == found[id]?.copy.end else { return false }
        found[id]?.copy.append(frame)
        if case .retire = frame.record { found[id]?.isRetired = true }
        return true
    }

    /// Logs the damage, and returns the journals, oldest first.
    mutating func finish(_ turn: inout Turn) -> [(key: JournalID, value: RecoveredJournal)] {
        isOver = true
        for effect in exchange(&effects, with: []) { turn.emit(effect) }
        return exchange(&found, with: [:]).sorted { $0.key < $1.key }
    }

    mutating func planRepair(
        of id: JournalID, scan: ScanResult, readAgain: ((ScannedFrame) -> Void) throws -> Void,
        _ damage: inout DiskDamage,
        _ configuration: NodeConfiguration, _ turn: Turn
    ) rethrows -> (JournalFileRepair, salvaged: SalvageReport?) {
        guard let fault = scan.damage else { return (.none, nil) }
        if turn.isMutationEnabled(.flipTakenForTorn), !scan.hasFramesAfterDamage {
            return (.truncate(to: scan.intactPrefixEnd, isMarked: false), nil)
        }
        effects.append(.log(.damage(id, at: fault.startOffset, reason: fault.description)))
        damage.report("journal \(id): \(fault.description)")
        // Check the configuration too: a copy that has lost its `open` frame does not name its replicas.
        let isAlone = configuration.replicas == 1 && found[id]?.copy.replicas?.count ?? 1 == 1
        guard isAlone else {
            let wasWhole = found[id]?.copy.isUndamaged == true
            found[id]?.copy.isNewlyDamaged = wasWhole
            found[id]?.copy.isUndamaged = false
            return (.truncate(to: scan.intactPrefixEnd, isMarked: true), nil)
        }
        // Do not truncate to nothing: no node would ever claim or retire the empty journal.
        guard scan.hasFramesAfterDamage || scan.intactPrefixEnd == 0 else {
            return (.truncate(to: scan.intactPrefixEnd, isMarked: false), nil)
        }
        var salvage = Salvage()
        try readAgain { salvage.add($0) }
        let report = salvage.finish(scan, tail: .torn)
        // The file has frame kinds that this version does not know, so leave the salvage to a newer version.
        guard report.unknownFrameKinds.isEmpty else { return (.leaveForSalvage, nil) }
        found[id]?.hasFramesAfterDamage = true
        return (.leaveForSalvage, report)
    }
}
