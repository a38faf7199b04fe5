package import DataDirectory
internal import EventLoop
package import Logging
internal import MailEvents
package import MailHistory
internal import Platform
package import Primitives
internal import SQLiteDatabase
internal import Synchronization

/// Reads the committed frames of the journals that this node owns, and stores their events (`events.md`, 'Collection').
// Sendable: `readers` is confined to `thread`.
package final class EventCollector: @unchecked Sendable {
    private static let pollSeconds = 0.5
    /// How long a failing event store is retried before events are dropped. Uncollected journals would otherwise fill the disk.
    private static let retryPeriod = Duration.seconds(30)

    private unowned let gateway: any EventGateway
    private let eventLog: EventLog
    private let files: JournalFiles
    private let log: LogWriter
    private let abandonedNotes: @Sendable () -> Set<MessageID>
    private let erasures: Erasures
    private let thread = WorkThread("events")
    private let pollSleeper = Sleeper("event-timer")
    private let isCaughtUp = Atomic(false)
    /// The offsets that `awaitNotes` has already waited for.
    private let awaitedNoteEnds = Mutex<[JournalID: UInt64]>([:])
    private var readers: [JournalID: JournalEventReader] = [:]

    package init(
        _ gateway: any EventGateway, _ eventLog: EventLog, files: JournalFiles, erasures: Erasures, log: LogWriter,
        abandonedNotes: @escaping @Sendable () -> Set<MessageID>
    ) {
        (self.gateway, self.eventLog, self.files, self.erasures, self.log) = (gateway, eventLog, files, erasures, log)
        self.abandonedNotes = abandonedNotes
    }

    /// Sets whether this node has caught up with its peers' event logs, which record how far each journal has been collected. While
    /// the node is behind, collection pauses for at most `retryPeriod`, to avoid storing events twice.
    package func setCaughtUp(_ value: Bool) { isCaughtUp.store(value, ordering: .relaxed) }

    package func stop() { thread.stop() }

    /// Waits until this node's event log has the events that this node, or a failed one, has noted so far. It waits only once for
    /// each note, so that a journal without an owner does not slow every search.
    package func awaitNotes(within limit: Duration) async {
        let deadline = Clock.instant() + limit
        let ends = await gateway.eventNoteEnds()
        let awaited = awaitedNoteEnds.withLock { $0 }
        for (id, end) in ends where awaited[id] != end {
            while case .success(let cursor) = await eventLog.cursor(of: id), cursor < end, Clock.instant() < deadline {
                pollSleeper.wake()
                guard (try? await Task.sleep(for: .milliseconds(10))) != nil else { return }
            }
        }
        awaitedNoteEnds.withLock { $0 = ends }
    }

    /// Collects events until the task is cancelled.
    package func run() async {
        let gateway = gateway
        var failingSince: Instant?
        var lastCurrent = Clock.instant()
        while !Task.isCancelled {
            if isCaughtUp.load(ordering: .relaxed) { lastCurrent = Clock.instant() }
            var hasMore = false
            if isCaughtUp.load(ordering: .relaxed) || Clock.instant() - lastCurrent > EventCollector.retryPeriod {
                let journals = await gateway.journalsToCollect()
                await thread.run {
                    [self, epochs = Dictionary(uniqueKeysWithValues: journals.map { ($0.id, $0.epoch) })] in
                    readers = readers.filter { epochs[$0.key] == $0.value.epoch }
                }
                for (id, epoch, range) in journals where !range.isEmpty && !Task.isCancelled {
                    let end = await collect(id, epoch, range, gateway, &failingSince)
                    let stored = await thread.run { [self] in readers[id]?.unstored?.offset ?? end }
                    gateway.markCollected(id, upTo: stored)
                    hasMore = hasMore || end < range.upperBound
                }
            }
            if !hasMore { await pollSleeper.sleep(seconds: EventCollector.pollSeconds) }
        }
    }

    /// Stores the next batch of a journal's events, and returns the offset reached.
    private func collect(
        _ id: JournalID, _ epoch: UInt64, _ range: Range<UInt64>, _ gateway: any EventGateway,
        _ failingSince: inout Instant?
    ) async -> UInt64 {
        var cursor: UInt64 = 0
        // The cursor is the journal offset up to which events are stored. Losing it only causes some duplicate events.
        if await thread.run({ [self] in readers[id] == nil }), case .success(let stored) = await eventLog.cursor(of: id)
        {
            cursor = stored
        }
        let policy = JournalEventReader.Policy(
            webhooks: eventLog.webhooks, reportingUpstreams: gateway.reportingUpstreams,
            quarantine: gateway.quarantine, abandonedNotes: abandonedNotes())
        let read = await thread.run { [self, cursor] () -> JournalEventReader.CollectedBatch in
            var reader =
                readers.removeValue(forKey: id) ?? JournalEventReader(id, epoch: epoch, alreadyStoredOffset: cursor)
            defer { readers[id] = reader }
            guard let file = files[id] else { return .init(end: range.upperBound) }
            do throws(DatabaseError) { try erasures.load() } catch {
                return .init(end: reader.position, failure: error.description)
            }
            return reader.read(file, upTo: range.upperBound, policy)
        }
        if let failure = read.failure {
            log.log("events-failed", .warning, [.init("reason", failure)])
            await gateway.reportUnreadable(id, from: read.end, reason: failure)
            try? await Task.sleep(for: .seconds(5))
        }
        if read.lostBytes > 0 {
            eventLog.recordLoss(
                of: max(1, Int(read.lostBytes / 4096)), "journal \(id) is damaged (the number is an estimate)")
        }
        guard !read.events.isEmpty || read.noted != nil else { return read.end }
        let events = read.events + (read.noted?.events ?? [])
        var isStoredHere = false
        while !Task.isCancelled {
            let isOverdue = failingSince.map { Clock.instant() - $0 > EventCollector.retryPeriod } ?? false
            let result = await eventLog.append(
                isStoredHere ? [] : events, cursor: (id, read.end),
                within: isOverdue ? .milliseconds(100) : .seconds(2))
            switch result {
            case .success(true):
                failingSince = nil
                return read.end
            case .success(false): isStoredHere = true
            case .failure(let error) where isOverdue && !isStoredHere:
                if !read.events.isEmpty { eventLog.recordLoss(of: read.events.count, error.description) }
                // Noted events were acknowledged, so their journal stays. No more are noted while the store fails.
                await thread.run { [self] in readers[id]?.unstored = read.noted }
            case .failure: if !isOverdue { try? await Task.sleep(for: .seconds(1)) }
            }
            if isOverdue { return read.end }
            failingSince = failingSince ?? Clock.instant()
        }
        return range.lowerBound
    }
}
