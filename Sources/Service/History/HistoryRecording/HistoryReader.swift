internal import Crashes
internal import DataDirectory
internal import EventLoop
internal import Journal
internal import Logging
internal import MailHistory
internal import Platform
internal import Primitives
internal import Routing

/// Reads committed frames from journals, compacted parts and trace files, and passes each frame to the history once. After a
/// `DatabaseError` the reader's positions are ahead of the database, so replace the reader. Confined to the history's thread.
final class HistoryReader {
    private typealias Position = HistoryWriter.ReadPosition

    /// The last frame of a journal that may be read for now.
    struct Limit {
        let journal: JournalID
        let frameNumber: Int
    }

    private struct LimitReached: Error {}
    private struct Interrupted: Error {}

    private static let readBufferSize = 1 << 20
    private static let rowsPerTransaction = 4000

    let writer: HistoryWriter
    var keepsSubjects = false
    var limit: Limit?

    private let history: MailHistory
    private let directory: DataDirectory
    private let listing: DirectorySummary<TraceListing>
    private let drafts: TraceDrafts
    private let quarantine: QuarantinedItems
    private let log: LogWriter
    private let completeness: HistoryCompleteness
    private let isStopping: () -> Bool
    /// Whether the current pass has left out no frame so far that it could have read.
    private var isPassComplete = true
    /// Whether the current pass has met frames that it cannot read, and that may be committed.
    private var isInDoubt = false
    private var mayHavePostponedComplaints = true
    private var retiring: RetiringJournals
    private var positions: [JournalID: Position] = [:]
    /// The positions that the next transaction stores.
    private var uncommittedPositions: [JournalID: Position] = [:]
    /// The journals whose read failure was logged.
    private var unreadableJournals: Set<JournalID> = []

    init(
        _ history: MailHistory, classifier: ReplyClassifier, directory: DataDirectory, drafts: TraceDrafts,
        retirements: RetiringJournals.Signal, quarantine: QuarantinedItems, log: LogWriter,
        completeness: HistoryCompleteness, isStopping: @escaping () -> Bool
    ) throws(DatabaseError) {
        self.history = history
        self.directory = directory
        listing = TraceListing.following(directory)
        self.drafts = drafts
        self.quarantine = quarantine
        self.log = log
        self.completeness = completeness
        retiring = RetiringJournals(in: directory, signal: retirements)
        self.isStopping = isStopping
        writer = try HistoryWriter(history, classifier: classifier)
        try writer.recordHistoryStart(at: Clock.wall())
        completeness.restore(try writer.completeUpTo())
    }

    /// Makes one pass over all files. It ends at once if the node stops; the next start repeats what is not committed by then.
    ///
    /// - Parameter offsets: Returns nil if the event loop does not answer.
    func readNewFrames(upTo offsets: () -> [LiveJournal]?) throws(DatabaseError) {
        let began = Clock.now()
        // List the files first, so that a journal that opens meanwhile is not taken for a retired one.
        let stored = try DatabaseError.wrapping { Set(try directory.journals()) }
        guard let journals = offsets() else { return }
        (isPassComplete, isInDoubt) = (true, false)
        let live = Set(journals.map(\.id))
        drafts.discardAll(but: live)
        for part in try traces().parts { try readTracePart(part) }
        for journal in journals {
            try readJournal(journal.id, upTo: journal.committed)
            if try journal.possiblyCommitted > max(journal.committed, position(of: journal.id).offset) {
                isInDoubt = true
            }
        }
        if !retiring.awaitTraces(of: stored.subtracting(live)) { isInDoubt = true }
        let retired = try readRetiredJournals(but: live)
        guard !isStopping() else { return }
        let hasEverything = isPassComplete && !isInDoubt
        try commit(completeUpTo: hasEverything ? began.wall : nil)
        if hasEverything, mayHavePostponedComplaints {
            try history.countPostponedComplaints(with: writer)
            mayHavePostponedComplaints = false
        }
        if isPassComplete { completeness.recordPass(began: began, isInDoubt: isInDoubt) }
        // A node that has just started may not list its journals yet.
        if !journals.isEmpty { try forgetJournals(but: live.union(stored).union(retired)) }
    }

    /// Reads the traces of the journals that are not live, and returns these journals.
    private func readRetiredJournals(but live: Set<JournalID>) throws(DatabaseError) -> [JournalID] {
        let listing = try self.traces()
        let parts = listing.parts.filter { !live.contains($0.journal) }
        let traces = listing.wholeTraces.filter { !live.contains($0) }
        for part in parts { try readTracePart(part) }
        for id in traces { try readTrace(of: id) }
        return traces + parts.map(\.journal)
    }

    private func readJournal(_ journal: JournalID, upTo committed: UInt64) throws(DatabaseError) {
        var position = try position(of: journal)
        guard committed > position.offset, !isStopping() else { return }
        let exists = try withFile(of: journal, at: directory.journalPath(journal)) { file in
            if position.offset < file.layout.compactedEndOffset {
                guard try !hasUnreadPart(journal, after: position.offset) else { return isPassComplete = false }
                // The `TracePart` with these compacted frames has expired. Skip to the next frame that is still in the journal.
                let stored =
                    file.layout.storedExtents(position.offset..<file.layout.compactedEndOffset + 1)[0].range.lowerBound
                if stored > position.offset { writer.gaps.add(in: journal, before: Position.frameNumber(at: stored)) }
                position.offset = stored
            }
            let lastFrame = limit.flatMap { $0.journal == journal ? UInt64(clamping: $0.frameNumber) : nil } ?? .max
            let length = min(try file.size, committed)
            try scan(journal, file, from: position, length: length, afterDamage: .stop) { frame, next in
                let isCounted = next.advance(to: frame)
                guard next.lastFrameNumber <= lastFrame else { throw LimitReached() }
                if frame.header.isGap { writer.gaps.add(in: journal, before: Position.frameNumber(at: frame.end)) }
                try unlessQuarantined(frame) {
                    let subject = keepsSubjects ? try file.subject(of: frame) : nil
                    drafts.add(frame, subject: subject, of: journal)
                    guard isCounted else { return }
                    try writer.applyFrame(frame, next.lastFrameNumber, of: journal, nodes: next.replicaNodes) { _ in
                        subject ?? ""
                    }
                }
            }
        }
        // If the journal has just been deleted, the next pass reads its trace file.
        if !exists, try history.fileNames().contains(where: { $0.hasPrefix("\(journal).") }) { isPassComplete = false }
    }

    /// Reads the unread frames of a deleted journal from its trace file, where they lack content and so have different offsets.
    private func readTrace(of journal: JournalID) throws(DatabaseError) {
        let known = try position(of: journal)
        guard !known.isReadToEnd, !isStopping() else { return }
        try withFile(of: journal, at: "\(directory.historyPath)/\(journal).journal") { file in
            let size = try file.size
            var start = known
            (start.lastFrameNumber, start.offset) = try skipFrames(
                known.lastFrameNumber, of: journal, length: size, window: HistoryReader.readBufferSize,
                read: { offset, count in try file.read(at: offset, count: count) })
            start.epoch = 0
            try scan(journal, file, from: start, length: size, afterDamage: .resynchronize) { frame, next in
                guard next.advance(to: frame), next.lastFrameNumber > known.lastFrameNumber else { return }
                try unlessQuarantined(frame) {
                    try writer.applyFrame(
                        frame, next.lastFrameNumber, of: journal, nodes: next.replicaNodes, subject: storedSubject)
                }
            }
        }
        var end = try position(of: journal)
        end.isReadToEnd = true
        setPosition(journal, to: end)
    }

    /// Reads from a `TracePart` the frames that compaction removed from the journal before this reader reached them.
    private func readTracePart(_ part: TracePart) throws(DatabaseError) {
        var position = try position(of: part.journal)
        guard part.end > position.offset, !isStopping() else { return }
        drafts.discard(part.journal)
        var hasGap = false
        do {
            try scanTraceFrames(of: part.journal, in: try OpenFile.openWaitingForDescriptor(part.path, .read)) {
                frame in
                guard !isStopping() else { throw Interrupted() }
                guard frame.offset >= position.offset else { return }
                if frame.header.isGap { hasGap = true }
                guard position.advance(to: frame) else { return }
                try unlessQuarantined(frame) {
                    try writer.applyFrame(
                        frame, position.lastFrameNumber, of: part.journal, nodes: position.replicaNodes,
                        subject: storedSubject)
                }
                if writer.pendingRowCount >= HistoryReader.rowsPerTransaction { try commit() }
            }
        } catch is Interrupted {
            return
        } catch let error as DatabaseError {
            throw error
        } catch {
            log.logHistoryFailure(error)
        }
        if hasGap { writer.gaps.add(in: part.journal, before: position.lastFrameNumber) }
        position.offset = part.end
        setPosition(part.journal, to: position)
        try commit()
    }

    /// Skips a quarantined message's frames, except hold, release and cancel. Those three carry no message data, and without them
    /// the message's history rows would stay `waiting`.
    private func unlessQuarantined(_ frame: ScannedFrame, _ read: () throws -> Void) throws {
        switch frame.record {
        case .hold, .release, .cancel: try read()
        default:
            try quarantine.runUnlessQuarantined(frame.record.message, stage: "history") {
                injectTrap(at: "history", ifNamedIn: frame.acceptedRecipients)
                try read()
            }
        }
    }

    private func storedSubject(of frame: ScannedFrame) -> String { keepsSubjects ? frame.storedSubject : "" }

    /// Whether a compaction has happened since the parts were listed.
    private func hasUnreadPart(_ journal: JournalID, after offset: UInt64) throws(DatabaseError) -> Bool {
        try traces().parts.contains { $0.journal == journal && $0.end > offset }
    }

    private func traces() throws(DatabaseError) -> TraceListing { try DatabaseError.wrapping { try listing.current() } }

    /// Returns false if the file does not exist.
    @discardableResult
    private func withFile(
        of journal: JournalID, at path: String, _ read: (OpenJournal) throws -> Void
    ) throws(DatabaseError) -> Bool {
        do {
            guard let file = try TraceFiles.open(path) else { return false }
            try read(OpenJournal(journal, file))
        } catch is LimitReached, is Interrupted {
            // A later pass continues from the saved position.
            isPassComplete = false
        } catch let error as DatabaseError {
            throw error
        } catch {
            // One unreadable file must not stop the history of the others. A journal is tried again each second.
            if unreadableJournals.insert(journal).inserted { log.logHistoryFailure(error) }
            isInDoubt = true
        }
        return true
    }

    /// Scans a journal, and saves the position after the last frame for which `visit` did not throw.
    private func scan(
        _ journal: JournalID, _ file: OpenJournal, from start: Position, length: UInt64, afterDamage: DamagePolicy,
        visit: (ScannedFrame, inout Position) throws -> Void
    ) throws {
        var position = start
        defer { setPosition(journal, to: position) }
        _ = try scanJournal(
            journal, from: start.offset, epoch: start.epoch, length: length, afterDamage: afterDamage,
            window: HistoryReader.readBufferSize, read: { offset, count in try file.read(at: offset, count: count) },
            frame: { frame in
                guard !isStopping() else { throw Interrupted() }
                var next = position
                try visit(frame, &next)
                (next.offset, next.epoch) = (frame.end, frame.header.epoch)
                position = next
                guard writer.pendingRowCount >= HistoryReader.rowsPerTransaction else { return }
                setPosition(journal, to: position)
                try commit()
            })
    }

    // MARK: Positions

    private func position(of journal: JournalID) throws(DatabaseError) -> Position {
        if let known = positions[journal] { return known }
        let position = try writer.position(of: journal)
        positions[journal] = position
        return position
    }

    private func setPosition(_ journal: JournalID, to position: Position) {
        positions[journal] = position
        uncommittedPositions[journal] = position
    }

    private func commit(completeUpTo: WallTime? = nil) throws(DatabaseError) {
        try writer.commit(uncommittedPositions, completeUpTo: completeUpTo ?? completeness.time)
        uncommittedPositions = [:]
    }

    private func forgetJournals(but present: Set<JournalID>) throws(DatabaseError) {
        let gone = positions.keys.filter { !present.contains($0) }
        guard !gone.isEmpty else { return }
        for id in gone { positions[id] = nil }
        unreadableJournals.subtract(gone)
        try writer.forget(journalsBut: present)
    }
}
