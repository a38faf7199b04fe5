internal import Cluster
internal import Journal
internal import Primitives

/// The journals that this node holds. Each is read and changed in place: as a dictionary's value, every change of one would
/// cost three allocations (measured 2026-11).
struct JournalTable: Sendable {
    private var ids: [JournalID] = []
    private var keys: [SlabKey] = []
    /// The index of each journal in `ids` and `keys`.
    private var indices: [JournalID: Int] = [:]
    private var held = Slab<HeldJournal>()

    /// The one that takes new mail.
    var current: JournalID?
    /// Whether a majority of the current one's replicas has room for new mail, by what they said last.
    var hasRoom = true
    /// Opened ahead of need, and when.
    private(set) var upcoming: JournalID?
    private(set) var openedAt = Instant(nanoseconds: 0)
    /// Journals with frames that the cluster's core does not have yet, and whether it was given some in this turn.
    private(set) var unwritten: [JournalID] = []
    var hasWritten = false
    private var lastScan: UInt64 = 0
    /// The journals whose producers are paused. Every try checks this, and it is nearly always empty.
    private var paused: Set<JournalID> = []

    var values: [HeldJournal] { keys.map { held[$0] } }

    var all: [JournalID] { ids }

    /// One that is not held is nil, and setting nil lets one go. It is moved out and in for a change, never copied.
    subscript(id: JournalID) -> HeldJournal? {
        get { index(id).map { held[keys[$0]] } }
        _modify {
            let index = index(id)
            var journal = index.flatMap { held.remove(keys[$0]) }
            yield &journal
            if let journal {
                let key = held.insert(journal)
                if let index {
                    keys[index] = key
                } else {
                    indices[id] = ids.count
                    ids.append(id)
                    keys.append(key)
                }
            } else if let index {
                remove(at: index)
            }
        }
    }

    private mutating func remove(at index: Int) {
        paused.remove(ids[index])
        indices[ids.remove(at: index)] = nil
        keys.remove(at: index)
        for later in index..<ids.count { indices[ids[later]] = later }
    }

    /// The newest are at the end and asked for most. Comparing a few is cheaper than hashing.
    private func index(_ id: JournalID) -> Int? {
        var index = ids.count
        while index > 0 {
            index -= 1
            if ids[index] == id { return index }
            if ids.count - index == 16 { return indices[id] }
        }
        return nil
    }

    private func key(_ id: JournalID) -> SlabKey {
        guard let index = index(id) else { preconditionFailure("a journal that is not held") }
        return keys[index]
    }

    func contains(_ id: JournalID) -> Bool { index(id) != nil }

    // MARK: For new mail

    mutating func opened(_ id: JournalID, at now: Instant) {
        self[id] = HeldJournal(id)
        (upcoming, openedAt) = (id, now)
    }

    /// The one that was opened ahead takes new mail from now on.
    mutating func moveOn() {
        current = upcoming
        upcoming = nil
    }

    mutating func dropUpcoming() { upcoming = nil }

    /// Its index is made anew, of what the file holds up to there.
    mutating func beginScan(of id: JournalID, upTo end: UInt64) -> UInt64 {
        lastScan += 1
        let scan = HeldJournal.Scan(number: lastScan, end: end)
        self[id]?.scan = scan
        return lastScan
    }

    // MARK: Producers

    func hasProducer(_ id: JournalID) -> Bool {
        index(id).map { !held[keys[$0]].producer.cursor.value.isEmpty } ?? false
    }

    func isPaused(_ id: JournalID) -> Bool { !paused.isEmpty && paused.contains(id) }

    mutating func setCursor(_ cursor: CursorRecord, of id: JournalID) {
        let key = key(id)
        (held[key].producer.cursor, held[key].producer.isUsed) = (cursor, true)
        if cursor.isPaused { paused.insert(id) } else { paused.remove(id) }
    }

    /// The journal's frames are about to be read again.
    mutating func forgetCursor(of id: JournalID) {
        let key = key(id)
        held[key].producer = Producer(first: held[key].producer.first)
        paused.remove(id)
    }

    // MARK: What every message asks, of journals that are held

    func epoch(of id: JournalID) -> UInt64 { held[key(id)].epoch }

    /// Appends a frame; returns where it ends. What is to follow its commit is said by `follow`, before the next frame.
    mutating func append(_ record: Record, to id: JournalID) -> UInt64 {
        append(to: id) { Frame.append(record, epoch: $0, journal: id, offset: $1, to: &$2) }
    }

    mutating func append(_ attempt: AttemptRecord, to id: JournalID) -> UInt64 {
        append(to: id) { Frame.append(attempt, epoch: $0, journal: id, offset: $1, to: &$2) }
    }

    mutating func append(_ outcome: OutcomeRecord, to id: JournalID) -> UInt64 {
        append(to: id) { Frame.append(outcome, epoch: $0, journal: id, offset: $1, to: &$2) }
    }

    mutating func append(
        _ accept: AcceptRecord, prefix: [UInt8], content: [UInt8], to id: JournalID
    ) -> UInt64 {
        append(to: id) {
            Frame.append(accept, prefix: prefix, content: content, epoch: $0, journal: id, offset: $1, to: &$2)
        }
    }

    @inline(__always)
    private mutating func append(to id: JournalID, _ encode: (UInt64, UInt64, inout [UInt8]) -> Void) -> UInt64 {
        let key = key(id)
        let before = held[key].unwritten.count
        encode(held[key].epoch, held[key].end, &held[key].unwritten)
        held[key].append(held[key].unwritten.count - before)
        if unwritten.last != id { unwritten.append(id) }
        return held[key].end
    }

    mutating func follow(_ id: JournalID, by pending: consuming Pending) { held[key(id)].pending.append(pending) }

    /// Treats the frame that ends at `end` and all later ones as committed only when the last of them is.
    mutating func commitTogether(from end: UInt64, in id: JournalID) {
        let key = key(id)
        for index in (0..<held[key].ends.count).reversed() {
            guard held[key].ends[index] >= end else { return }
            held[key].ends[index] = held[key].end
        }
    }

    /// Its content is in memory once these frames are written.
    mutating func noteAccept(of message: MessageKey, in id: JournalID) { held[key(id)].accepts.append(message) }

    mutating func noteClusterFrame(in id: JournalID) { held[key(id)].hasClusterFrames = true }

    mutating func popUnwritten() -> JournalID? { unwritten.popLast() }

    mutating func takeUnwritten(of id: JournalID) -> HeldJournal.Unwritten? {
        index(id).map { held[keys[$0]].takeUnwritten() }
    }

    mutating func committed(_ id: JournalID, upTo offset: UInt64) {
        let key = key(id)
        held[key].applied = max(held[key].applied, offset)
    }

    /// What follows the next frame that is committed.
    mutating func popCommitted(of id: JournalID) -> Pending? {
        guard let index = index(id) else { return nil }
        let key = keys[index]
        guard let end = held[key].ends.first, end <= held[key].applied else { return nil }
        _ = held[key].ends.popFirst()
        return held[key].pending.popFirst()
    }

    /// Adds a message that was just put into the queue.
    mutating func add(_ message: MessageKey, size: UInt64, to id: JournalID, of queue: borrowing MessageQueue) {
        let key = key(id)
        held[key].unfinished += 1
        held[key].usage.add(size: size)
        held[key].messages.append(message)
        // Finished messages leave their keys behind.
        if held[key].messages.count > 2 * held[key].unfinished + 1024 {
            held[key].messages.removeAll { !queue.contains($0) }
        }
    }

    mutating func countFinished(size: UInt64, in id: JournalID) {
        let key = key(id)
        held[key].unfinished -= 1
        held[key].usage.finish(size: size)
    }

    func unfinishedCount(in id: JournalID) -> Int { held[key(id)].unfinished }

    func hasMarkedMail(_ id: JournalID) -> Bool { held[key(id)].events.hasMarkedMail }

    func usage(of id: JournalID) -> JournalUsage? { index(id).map { held[keys[$0]].usage } }

    /// Whether nothing in it is unfinished and no mail can come into it any more.
    func isFinished(_ id: JournalID) -> Bool {
        guard let index = index(id) else { return false }
        let key = keys[index]
        guard held[key].isSealed, held[key].unfinished == 0, held[key].openStreams == 0 else { return false }
        // While the index is being rebuilt, its counts are incomplete.
        return held[key].pending.isEmpty && held[key].scan == nil && held[key].producer.cursor.value.isEmpty
    }

    func isOwned(_ id: JournalID) -> Bool { index(id).map { held[keys[$0]].isOwned } ?? false }

    /// Whether it was taken over and nothing of it was delivered since.
    func isReclaimed(_ id: JournalID) -> Bool { held[key(id)].reclaimedFrom != nil }

    /// Whether its index is being made anew.
    func isScanned(_ id: JournalID) -> Bool { index(id).map { held[keys[$0]].scan != nil } ?? false }

    /// Notes that an accept ends here: who took it, by number; nil when it was noted before.
    mutating func noteAccept(endingAt end: UInt64, in id: JournalID) -> Int? {
        guard let index = index(id), end > held[keys[index]].notedUpTo else { return nil }
        held[keys[index]].notedUpTo = end
        return held[keys[index]].accepter
    }

    func end(of id: JournalID) -> UInt64 { held[key(id)].end }

    /// What has not reached a majority, or this node's own disk: memory holds it so long.
    func backlog(of id: JournalID, stored: UInt64) -> UInt64 {
        let key = key(id)
        return held[key].end - min(held[key].applied, stored)
    }
}
