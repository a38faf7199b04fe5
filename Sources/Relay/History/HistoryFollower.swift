internal import CLinux
internal import Configuration
internal import EventLoop
internal import Glibc
internal import Journal
internal import Logging
package import MailHistory
internal import Node
internal import Platform
package import Primitives
internal import Routing
internal import Synchronization

/// Keeps the history of mail up to date: a thread of low priority reads what is committed from the journals' files, long after
/// the message has gone on (`architecture.md`, 'History'). Losing all of it changes nothing for the queue.
package final class HistoryFollower: Sendable {
    /// Read at once.
    private static let window = 1 << 20
    /// Rows that are written in one transaction.
    private static let batch = 4000
    private static let pause = 1.0

    private struct Mark: Sendable {
        var journal: JournalID
        var committed: UInt64
    }

    /// Who waits until all is read.
    private final class Waiter: Sendable {
        private let continuation: Mutex<UnsafeContinuation<Void, Never>?>

        init(_ continuation: UnsafeContinuation<Void, Never>) { self.continuation = Mutex(continuation) }

        func resume() { continuation.withLock { $0.take() }?.resume() }
    }

    private enum Work: Sendable {
        case look(Waiter)
        case run(@Sendable (HistoryWriter?) -> Void)
    }

    /// Separate, so that a successful search does not hide a failing writer.
    private let searchHealth = DatabaseHealth()
    private let writerHealth = DatabaseHealth()
    private let upkeepHealth = DatabaseHealth()
    let directory: DataDirectory
    let history: MailHistory
    let upkeep: HistoryUpkeep
    let drafts = TraceDrafts()
    let exports = WorkThread("history-export")
    private let classifier: ReplyClassifier
    private let log: LogWriter
    private let limits: Mutex<MailHistory.Limits>
    /// The journals whose failure to be read was logged.
    private let unreadable = Mutex<Set<JournalID>>([])
    private let inbox = Mailbox<Work>()
    private let searches = WorkThread("searches")
    private let thread = Mutex<SystemThread?>(nil)

    init(_ configuration: Configuration, _ directory: DataDirectory, _ log: LogWriter) {
        self.directory = directory
        self.log = log
        limits = Mutex(configuration.history)
        history = MailHistory(
            directory: directory.historyPath, node: directory.replica.node, cluster: configuration.cluster.name)
        upkeep = HistoryUpkeep(
            history, path: directory.path, node: configuration.nodeConfiguration(in: directory),
            isReplicated: configuration.cluster.replicas > 1, log: log)
        let rules = configuration.delivery.replyRules
        do {
            classifier = try ReplyClassifier(extending: rules?.text ?? "", named: rules?.file ?? "")
        } catch {
            log.log("history-failed", .warning, [.init("reason", "\(error)")])
            classifier = .standard
        }
    }

    /// - Parameter traces: Their limits are enforced from this thread too, since an idle node writes no trace files.
    func start(with host: NodeHost, traces: History) {
        let loop = host.loop
        let marks: @Sendable () -> [Mark] = {
            let answer = Mailbox<[Mark]>()
            loop.post { _ in
                answer.put(host.borrow { $0.committedJournals.map { Mark(journal: $0, committed: $1) } })
            }
            var batch: [[Mark]] = []
            // A loop that has ended answers nobody.
            _ = answer.receive(into: &batch, within: 2)
            return batch.first ?? []
        }
        thread.withLock {
            $0 = SystemThread("history") { [self] in
                do throws(DatabaseError) {
                    try history.recallDeliveries(for: host)
                } catch {
                    log.log("history-failed", .warning, [.init("reason", error.description)])
                }
                run(marks, traces)
            }
        }
    }

    func reload(_ new: MailHistory.Limits) { limits.withLock { $0 = new } }

    func stop() {
        inbox.close()
        thread.withLock { $0.take() }?.join()
        searches.stop()
        exports.stop()
    }

    // MARK: Questions

    package var isKept: Bool { limits.withLock { $0.retention != nil } }

    var keepsSubjects: Bool { limits.withLock { $0.retention != nil && $0.hasSubjects } }

    /// Also while the history is off, since trace files are still written.
    package var erasures: Erasures { history.erasures }

    package var failure: DatabaseError? { writerFailure ?? upkeepHealth.failure ?? searchHealth.failure }
    var writerFailure: DatabaseError? { writerHealth.failure }

    package var condition: HistoryCondition { upkeep.condition }

    var currentLimits: MailHistory.Limits { limits.withLock { $0 } }

    /// The first day within the retention period.
    var firstDay: Int { MailHistory.day(of: Clock.wall() + (Duration.zero - (currentLimits.retention ?? .zero))) }

    package func find(_ query: MailQuery) async -> Result<MailFindings, DatabaseError> {
        await catchUp()
        return await searches.run { [history, searchHealth] in
            searchHealth.observe { () throws(DatabaseError) in try history.find(query) }
        }
    }

    package func report(_ query: ReportQuery) async -> Result<ReportSums, DatabaseError> {
        await catchUp()
        return await searches.run { [history, searchHealth] in
            searchHealth.observe { () throws(DatabaseError) in try history.report(query) }
        }
    }

    /// All recipients of these messages.
    package func find(_ ids: [ULID]) async -> Result<[MailRow], DatabaseError> {
        await catchUp()
        return await searches.run { [history, searchHealth] in
            searchHealth.observe { () throws(DatabaseError) in try history.find(ids) }
        }
    }

    /// How far each journal was read here.
    package func positions(
        since: WallTime, until: WallTime
    ) async -> Result<[String: MailHistory.Position], DatabaseError> {
        await catchUp()
        return await searches.run { [history, searchHealth] in
            searchHealth.observe { () throws(DatabaseError) in try history.positions(since: since, until: until) }
        }
    }

    /// Since when this node has messages, their size, and the dates whose files are damaged.
    package func extent() async -> Result<(begin: WallTime?, size: ByteCount, damaged: [String]), DatabaseError> {
        await searches.run { [history] in
            Result { () throws(DatabaseError) in try (history.begin(), history.size, history.damagedDates) }
        }
    }

    /// Removes an address, and keeps its mail up to this time from being recorded again. Returns how many rows had it.
    package func erase(_ address: String, at time: WallTime, key: String) async -> Result<Int, DatabaseError> {
        await catchUp()
        return await change { [upkeep] writer throws(DatabaseError) in
            try upkeep.erase(address, at: time, key: key, writer)
        }
    }

    /// Runs on the history's thread, between two commits.
    func change<Value: Sendable>(
        _ work: @escaping @Sendable (HistoryWriter?) throws(DatabaseError) -> Value
    ) async -> Result<Value, DatabaseError> {
        await withUnsafeContinuation { continuation in
            inbox.put(
                .run { [history] writer in
                    let result = Result { () throws(DatabaseError) in try work(writer) }
                    if case .failure(let error) = result { history.noteDamage(error) }
                    continuation.resume(returning: result)
                })
        }
    }

    /// A recipient called a message spam.
    func complained(_ message: MessageID, by address: String) {
        inbox.put(
            .run { [history, log] writer in
                do throws(DatabaseError) {
                    try writer?.complained(message, by: address)
                    try history.publishComplaints(of: MailHistory.day(of: message.ulid.time))
                } catch {
                    log.log("history-failed", .warning, [.init("reason", error.description)])
                    history.noteDamage(error)
                }
            })
    }

    /// Returns when everything that is committed is read, or after half a second.
    private func catchUp() async {
        await withUnsafeContinuation { continuation in
            let waiter = Waiter(continuation)
            inbox.put(.look(waiter))
            searches.begin {}
            Task(executorPreference: TaskPool.shared) {
                // Only cancellation throws, and nobody cancels this task.
                try? await Task.sleep(for: .milliseconds(500))
                waiter.resume()
            }
        }
    }

    // MARK: The thread

    private func run(_ marks: () -> [Mark], _ traces: History) {
        // Whatever else has to be done comes first. The system takes this for one thread alone.
        _ = baton_yield_to_others()
        var writer: HistoryWriter?
        var positions: [JournalID: HistoryWriter.Position] = [:]
        var retryAt = Instant(nanoseconds: 0)
        var boundAt = Clock.instant() + .minutes(1)
        var quarantines = 0
        var batch: [Work] = []
        while inbox.receive(into: &batch, within: upkeep.isBusy ? 0 : HistoryFollower.pause) {
            let now = Clock.instant()
            let limits = currentLimits
            do throws(DatabaseError) {
                if now >= retryAt { try upkeep.quarantine(writer) }
                if quarantines != condition.quarantines {
                    (writer, positions, quarantines) = (nil, [:], condition.quarantines)
                    for health in [writerHealth, upkeepHealth, searchHealth] { health.reset() }
                }
                if limits.retention == nil {
                    (writer, positions) = (nil, [:])
                } else if now >= retryAt, !upkeep.isDiskFull {
                    try writerHealth.observe { () throws(DatabaseError) in
                        if writer == nil { writer = try makeWriter() }
                        writer?.firstDay = firstDay
                        if let writer { try readOn(marks(), writer, &positions) }
                    }.get()
                }
            } catch {
                // What was not written is read again: at once if quarantining a file can help.
                (writer, positions) = (nil, [:])
                log.log("history-failed", .warning, [.init("reason", error.description)])
                history.noteDamage(error)
                if !error.isDamaged || !history.hasDamage { retryAt = now + .minutes(1) }
            }
            upkeep.run(limits, writer, health: upkeepHealth)
            if now >= boundAt {
                traces.bound()
                boundAt = now + .minutes(1)
            }
            for work in batch {
                switch work {
                case .look(let waiter): waiter.resume()
                case .run(let work): work(writer)
                }
            }
        }
        for case .look(let waiter) in batch { waiter.resume() }
    }

    private func makeWriter() throws(DatabaseError) -> HistoryWriter {
        let writer = try HistoryWriter(history, classifier: classifier)
        try writer.begin(at: Clock.wall())
        return writer
    }

    // MARK: Reading

    private func readOn(
        _ marks: [Mark], _ writer: HistoryWriter, _ positions: inout [JournalID: HistoryWriter.Position]
    ) throws(DatabaseError) {
        var read: [JournalID: HistoryWriter.Position] = [:]
        let live = Set(marks.map(\.journal))
        drafts.discardAll(but: live)
        let names = try history.fileNames()
        let parts = HistoryPart.all(among: names, in: directory)
        for part in parts { try readPart(part, writer, &positions) }
        for mark in marks {
            let known = try position(of: mark.journal, writer, &positions)
            guard mark.committed > known.offset else { continue }
            let path = directory.journalPath(mark.journal)
            try self.read(mark.journal, path, upTo: mark.committed, from: known, writer, &read)
            positions[mark.journal] = read[mark.journal] ?? positions[mark.journal]
        }
        // What finished journals leave behind, without the contents.
        var kept = Set(parts.map(\.journal))
        for name in names where name.hasSuffix(".journal") {
            guard let id = ULID(text: name.dropLast(8)).map(JournalID.init), !live.contains(id) else { continue }
            kept.insert(id)
            let position = try position(of: id, writer, &positions)
            guard !position.isDone else { continue }
            try self.read(id, "\(directory.historyPath)/\(name)", upTo: nil, from: position, writer, &read)
            read[id, default: position].isDone = true
            positions[id] = read[id]
        }
        try writer.commit(read)
        let gone = positions.keys.filter { !live.contains($0) && !kept.contains($0) }
        guard !gone.isEmpty, !marks.isEmpty else { return }
        for id in gone { positions[id] = nil }
        unreadable.withLock { $0.subtract(gone) }
        try writer.forget(journalsBut: live.union(kept))
    }

    private func position(
        of journal: JournalID, _ writer: HistoryWriter, _ positions: inout [JournalID: HistoryWriter.Position]
    ) throws(DatabaseError) -> HistoryWriter.Position {
        if let known = positions[journal] { return known }
        let position = try writer.position(of: journal)
        positions[journal] = position
        return position
    }

    /// Reads the frames that were compacted before they were read here.
    private func readPart(
        _ part: HistoryPart, _ writer: HistoryWriter, _ positions: inout [JournalID: HistoryWriter.Position]
    ) throws(DatabaseError) {
        var position = try position(of: part.journal, writer, &positions)
        guard part.end > position.offset else { return }
        drafts.discard(part.journal)
        let wantsSubjects = keepsSubjects
        do {
            try scanHistory(of: part.journal, in: try OpenFile.waitingForDescriptor(part.path, .read)) { frame in
                guard frame.offset >= position.offset, position.advance(to: frame) else { return }
                try writer.read(frame, position.frames, of: part.journal, nodes: position.nodes) {
                    wantsSubjects ? $0.keptSubject : ""
                }
                if writer.pendingRows >= HistoryFollower.batch { try writer.commit([:]) }
            }
        } catch let error as DatabaseError {
            throw error
        } catch {
            log.log("history-failed", .warning, [.init("reason", "\(error)")])
        }
        position.offset = part.end
        try writer.commit([part.journal: position])
        positions[part.journal] = position
    }

    /// Whether a compaction has happened since the parts were listed.
    private func hasUnreadPart(_ journal: JournalID, after offset: UInt64) throws(DatabaseError) -> Bool {
        HistoryPart.all(among: try history.fileNames(), in: directory)
            .contains { $0.journal == journal && $0.end > offset }
    }

    /// - Parameter end: The journal's commit offset; nil for a trace file, which is read to its end.
    private func read(
        _ journal: JournalID, _ path: String, upTo end: UInt64?, from start: HistoryWriter.Position,
        _ writer: HistoryWriter, _ read: inout [JournalID: HistoryWriter.Position]
    ) throws(DatabaseError) {
        do {
            // A journal that has just been retired is among the trace files next time.
            guard let file = try History.open(path) else { return }
            try self.read(journal, OpenJournal(journal, file), upTo: end, from: start, writer, &read)
        } catch let error as DatabaseError {
            throw error
        } catch {
            // One unreadable file must not stop the history of the others. A journal is tried again each second.
            if unreadable.withLock({ $0.insert(journal).inserted }) {
                log.log("history-failed", .warning, [.init("reason", "\(error)")])
            }
        }
    }

    private func read(
        _ journal: JournalID, _ file: OpenJournal, upTo end: UInt64?, from start: HistoryWriter.Position,
        _ writer: HistoryWriter, _ read: inout [JournalID: HistoryWriter.Position]
    ) throws {
        let size = try file.size
        var position = start
        if end == nil {
            // A trace file has the same frames as its journal, at other offsets.
            (position.frames, position.offset) = try skipFrames(
                start.frames, of: journal, length: size, window: HistoryFollower.window,
                read: { offset, count in try file.read(at: offset, count: count) })
            position.epoch = 0
        } else if position.offset < file.layout.tail {
            guard try !hasUnreadPart(journal, after: position.offset) else { return }
            // The part has expired. Reading continues with the next frame that is left.
            position.offset = file.layout.stored(position.offset..<file.layout.tail + 1)[0].range.lowerBound
        }
        let wantsSubjects = keepsSubjects
        func visit(_ frame: ScannedFrame) throws {
            let subject = !wantsSubjects ? nil : end == nil ? frame.keptSubject : try file.subject(of: frame)
            if end != nil { drafts.add(frame, subject: subject, of: journal) }
            var next = position
            if next.advance(to: frame), end != nil || next.frames > start.frames {
                try writer.read(frame, next.frames, of: journal, nodes: next.nodes) { _ in subject ?? "" }
            }
            (next.offset, next.epoch) = (frame.end, frame.header.epoch)
            position = next
            guard writer.pendingRows >= HistoryFollower.batch else { return }
            read[journal] = position
            try writer.commit(read)
            read = [:]
        }
        defer { read[journal] = position }
        _ = try scanJournal(
            journal, from: position.offset, epoch: position.epoch, length: min(size, end ?? size),
            afterDamage: end == nil ? .resynchronize : .stop, window: HistoryFollower.window,
            read: { offset, count in try file.read(at: offset, count: count) }, frame: visit)
    }
}
