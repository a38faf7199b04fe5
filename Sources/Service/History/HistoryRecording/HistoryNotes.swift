package import EventStore
package import MailHistory
internal import Platform
package import Primitives
internal import Synchronization

/// Stores and reads notes. Upstreams' reports, opens and clicks are kept even while the history is off.
extension HistoryFollower {
    package func notes(on message: MessageID) async -> Result<[MailNote.WithRecipientKey], DatabaseError> {
        await lookUp { history throws(DatabaseError) in try history.notes(on: message) }
    }

    package func store(_ all: [MailNote.WithRecipientKey]) async throws(DatabaseError) {
        let notes = isEnabled ? all : all.filter { $0.note.kind != .tag && $0.note.kind != .tracked }
        guard !notes.isEmpty else { return }
        try await runOnWriterThread { [self] writer throws(DatabaseError) in
            try requireWriter(isEnabled || writer != nil ? writer : HistoryWriter(history, classifier: .standard))
                .store(
                    notes)
        }.get()
    }

    /// Copies notes from the event log to the history until its task is cancelled.
    package func follow(_ events: EventLog, _ collector: EventCollector) async {
        eventCollector.withLock { $0 = collector }
        eventLog.withLock { $0 = events }
        let sleeper = Sleeper("note-timer")
        var (quarantines, lastFailure) = (0, "")
        while !Task.isCancelled {
            var hasMore = false
            do throws(DatabaseError) {
                // A damaged history file was replaced, so rebuild the index to forward all notes again.
                if case let count = condition.quarantineCount, count != quarantines {
                    try await events.index.rebuild()
                    quarantines = count
                }
                hasMore = try await copyNotesFromEventLog()
                lastFailure = ""
            } catch {
                // The notes stay in the event log for the next start.
                if isStopping.load(ordering: .relaxed) { return }
                if error.description != lastFailure { log.logHistoryFailure(error) }
                lastFailure = error.description
            }
            await sleeper.sleep(seconds: hasMore ? 0.01 : 1)
        }
    }

    /// Copies a batch of notes from the event log. Returns true if more may be pending, or another task is copying them.
    func copyNotesFromEventLog() async throws(DatabaseError) -> Bool {
        guard let events = eventLog.withLock({ $0 }) else { return false }
        guard isCopyingNotes.exchange(true, ordering: .acquiring) == false else { return true }
        defer { isCopyingNotes.store(false, ordering: .releasing) }
        return try await events.forwardNotes { notes throws(DatabaseError) in try await store(notes) }
    }
}
