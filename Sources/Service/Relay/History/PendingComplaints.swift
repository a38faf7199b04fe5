internal import MailHistory
internal import Primitives
internal import Synchronization

/// The complaints that the history has yet to count. A complaint is counted on its message's row, so it stays pending until a
/// complete pass over the journals, which began after it arrived, has brought that row. Counting it again has no effect.
final class PendingComplaints: Sendable {
    /// How many complaints had arrived at some moment.
    struct Mark {
        fileprivate let count: Int
    }

    private struct State {
        var waiting: [MailNote.RecipientKey] = []
        var countedSoFar = 0
        /// An earlier process may have saved some.
        var mayHaveSaved = true
    }

    private let history: MailHistory
    private let state = Mutex(State())

    init(_ history: MailHistory) { self.history = history }

    var mark: Mark { state.withLock { Mark(count: $0.countedSoFar + $0.waiting.count) } }

    func add(_ complaints: [MailNote.RecipientKey]) { state.withLock { $0.waiting += complaints } }

    func areCounted(upTo mark: Mark) -> Bool { state.withLock { $0.countedSoFar >= mark.count } }

    /// Keeps these complaints for the next process, in case this one ends before it has counted them. Blocks.
    func save(_ complaints: [MailNote.RecipientKey]) throws(DatabaseError) {
        try history.postpone(complaints: complaints)
        state.withLock { $0.mayHaveSaved = true }
    }

    func saveAll() throws(DatabaseError) { try save(state.withLock { $0.waiting }) }

    /// Call this on the history's thread after a pass, with the mark from before the pass.
    func count(upTo mark: Mark, with writer: HistoryWriter, isPassComplete: Bool) throws(DatabaseError) {
        let complaints = state.withLock { Array($0.waiting.prefix(mark.count - $0.countedSoFar)) }
        try write(complaints, writer)
        guard isPassComplete else { return }
        let takesSaved = state.withLock { state in
            state.waiting.removeFirst(complaints.count)
            state.countedSoFar = mark.count
            return state.mayHaveSaved
        }
        guard takesSaved else { return }
        try write(history.postponedComplaints(), writer)
        // A complaint that arrived during the pass may be among the saved ones, and still lack its row.
        guard state.withLock({ $0.waiting.isEmpty }) else { return }
        try history.deletePostponedComplaints()
        state.withLock { $0.mayHaveSaved = !$0.waiting.isEmpty }
    }

    private func write(_ complaints: [MailNote.RecipientKey], _ writer: HistoryWriter) throws(DatabaseError) {
        for complaint in complaints { try writer.recordComplaint(complaint.message, by: complaint.address) }
        for day in Set(complaints.map { MailHistory.day(of: $0.message.ulid.time) }) {
            try history.updateComplaintsSegment(of: day)
        }
    }
}
