internal import Journal
internal import Primitives
internal import Synchronization

/// The bytes of a deleted journal's trace file: its frames, with the message content removed.
struct TraceFileContents {
    let journal: JournalID
    private(set) var bytes: [UInt8] = []

    init(journal: JournalID) { self.journal = journal }

    mutating func add(_ record: Record, of frame: ScannedFrame) throws(EncodingTooLong) {
        try Frame.append(record, epoch: frame.header.epoch, journal: journal, offset: UInt64(bytes.count), to: &bytes)
    }
}

/// A trace file that is being built in memory, from the frames of a live journal that were read so far.
struct TraceDraft {
    fileprivate(set) var contents: TraceFileContents
    let hasSubjects: Bool
    /// The end and the epoch of the last frame that was added.
    fileprivate(set) var endOffset: UInt64 = 0
    fileprivate(set) var epoch: UInt64 = 0
    /// The oldest message's time, which decides which erasures apply. A recovered message can be older than its journal.
    fileprivate(set) var oldestMessageTime: WallTime

    /// Adds a frame only if it directly follows the previous one. Returns how many bytes were added.
    fileprivate mutating func add(_ frame: ScannedFrame, subject: String?) -> Int {
        guard frame.offset == endOffset, hasSubjects == (subject != nil) else { return 0 }
        if case .accept(let accept) = frame.record { oldestMessageTime = min(oldestMessageTime, accept.id.ulid.time) }
        let before = contents.bytes.count
        do {
            if let record = frame.traceRecord(subject: subject ?? "") { try contents.add(record, of: frame) }
        } catch {
            // The draft ends before this frame. The error is reported when the rest is read from the journal.
            return 0
        }
        (endOffset, epoch) = (frame.end, frame.header.epoch)
        return contents.bytes.count - before
    }
}

/// Builds trace files in memory from the frames that the history reads anyway. When a journal is deleted, only the frames that its
/// draft lacks have to be read from disk. Without a draft, the whole journal is read.
package final class TraceDrafts: Sendable {
    private struct State {
        var drafts: [JournalID: TraceDraft] = [:]
        var size = 0
    }

    private let maximumTotalSize: Int
    private let state = Mutex(State())

    /// - Parameter maximumTotalSize: The total size in bytes at which drafts stop growing.
    init(maximumTotalSize: Int = 16 << 20) { self.maximumTotalSize = maximumTotalSize }

    /// - Parameter subject: Nil if subjects are not kept.
    func add(_ frame: ScannedFrame, subject: String?, of journal: JournalID) {
        // A compacted journal needs no draft, because compaction writes its trace files.
        if case .checkpoint = frame.record { return discard(journal) }
        state.withLock { state in
            guard state.size < maximumTotalSize else { return }
            if frame.offset == 0, state.drafts[journal] == nil {
                state.drafts[journal] = TraceDraft(
                    contents: TraceFileContents(journal: journal), hasSubjects: subject != nil,
                    oldestMessageTime: journal.ulid.time)
            }
            guard let index = state.drafts.index(forKey: journal) else { return }
            let added = state.drafts.values[index].add(frame, subject: subject)
            state.size += added
        }
    }

    func take(_ journal: JournalID) -> TraceDraft? {
        state.withLock { state in
            let draft = state.drafts.removeValue(forKey: journal)
            state.size -= draft?.contents.bytes.count ?? 0
            return draft
        }
    }

    func discard(_ journal: JournalID) { _ = take(journal) }

    func discardAll(but live: Set<JournalID>) {
        for journal in state.withLock({ Array($0.drafts.keys) }) where !live.contains(journal) { discard(journal) }
    }
}
