internal import Cluster
internal import Journal
internal import Primitives

/// The journals that this node holds. They are in a slab for in-place access: as dictionary values, each change would
/// cost three allocations (measured 2026-11).
struct JournalTable: Sendable {
    private var ids: [JournalID] = []
    private var keys: [SlabKey] = []
    /// The index of each journal in `ids` and `keys`.
    private var indices: [JournalID: Int] = [:]
    private var held = Slab<HeldJournal>()

    /// The journal that takes new mail.
    private(set) var current: JournalID?
    /// Whether a majority of the current journal's replicas last reported enough disk space.
    private(set) var replicasHaveSpace = true
    /// The next journal for new mail, which is opened in advance, and when it was opened.
    private(set) var upcoming: JournalID?
    private(set) var upcomingOpenedAt = Instant(nanoseconds: 0)
    /// The journals with frames not yet passed to `ClusterNode`. `hasWrittenThisTurn` says whether any frames were
    /// passed in this turn.
    private(set) var journalsWithUnwrittenFrames: [JournalID] = []
    private(set) var hasWrittenThisTurn = false
    private var lastScanNumber: UInt64 = 0
    /// The journals whose producers are paused. Every try checks this, and it is nearly always empty.
    private(set) var paused: Set<JournalID> = []
    private let layout = InPlaceAccessMarker()

    var values: [HeldJournal] { keys.map { held[$0] } }

    var all: [JournalID] { ids }

    func forEachCommitted(_ body: (JournalID, _ epoch: UInt64, _ end: UInt64) -> Void) {
        for (id, key) in zip(ids, keys) where held[key].appliedOffset > 0 {
            body(id, held[key].epoch, held[key].appliedOffset)
        }
    }

    /// Nil for a journal that is not held; assigning nil removes it. A modification moves the journal instead of
    /// copying it.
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

    /// Searches the 16 newest journals first: they are used most, and comparing a few ids is cheaper than hashing.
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

    /// Does nothing if the journal is held already.
    mutating func add(_ id: JournalID) { if !contains(id) { self[id] = HeldJournal(id) } }

    mutating func remove(_ id: JournalID) { self[id] = nil }

    mutating func disown(_ id: JournalID) {
        self[id]?.disown()
        if upcoming == id { upcoming = nil }
        guard current == id else { return }
        current = nil
        replicasHaveSpace = true
    }

    mutating func recordWrite() { hasWrittenThisTurn = true }
    mutating func endTurn() { hasWrittenThisTurn = false }

    // MARK: The journal for new mail

    mutating func addUpcoming(_ id: JournalID, at now: Instant) {
        self[id] = HeldJournal(id)
        (upcoming, upcomingOpenedAt) = (id, now)
    }

    mutating func switchToUpcoming() {
        current = upcoming
        upcoming = nil
    }

    mutating func dropUpcoming() { upcoming = nil }

    /// Starts rebuilding a journal's index from its file up to `end`. Returns the scan's number.
    mutating func beginScan(of id: JournalID, upTo end: UInt64) -> UInt64 {
        lastScanNumber += 1
        let scan = HeldJournal.Scan(number: lastScanNumber, end: end)
        self[id]?.scan = scan
        return lastScanNumber
    }

    // MARK: Producers

    func hasProducer(_ id: JournalID) -> Bool {
        index(id).map { !held[keys[$0]].producer.cursor.value.isEmpty } ?? false
    }

    func isPaused(_ id: JournalID) -> Bool { !paused.isEmpty && paused.contains(id) }

    mutating func setCursor(_ cursor: ProducerCursorRecord, of id: JournalID) {
        let key = key(id)
        held[key].producer.advance(to: cursor)
        if cursor.isPaused { paused.insert(id) } else { paused.remove(id) }
    }

    /// Clears the producer's state before the journal's frames are read again.
    mutating func forgetCursor(of id: JournalID) {
        let key = key(id)
        held[key].producer = JournalProducerState(initialCursor: held[key].producer.initialCursor)
        paused.remove(id)
    }

    // MARK: Fast paths for each message

    func epoch(of id: JournalID) -> UInt64 { held[key(id)].epoch }

    /// Appends a frame and returns its end offset. Call `followCommit` with the frame's commit action before appending
    /// another.
    ///
    /// - Precondition: The record fits a frame. The caller has limited the size of all external input in it (`queue.md`, 'Sizes').
    mutating func append(_ record: Record, to id: JournalID) -> UInt64 {
        appendBounded(to: id) { epoch, offset, bytes throws(EncodingTooLong) in
            try Frame.append(record, epoch: epoch, journal: id, offset: offset, to: &bytes)
        }
    }

    mutating func append(_ attempt: AttemptRecord, to id: JournalID) -> UInt64 {
        appendBounded(to: id) { epoch, offset, bytes throws(EncodingTooLong) in
            try Frame.append(attempt, epoch: epoch, journal: id, offset: offset, to: &bytes)
        }
    }

    mutating func append(_ outcome: OutcomeRecord, to id: JournalID) -> UInt64 {
        appendBounded(to: id) { epoch, offset, bytes throws(EncodingTooLong) in
            try Frame.append(outcome, epoch: epoch, journal: id, offset: offset, to: &bytes)
        }
    }

    mutating func append(
        _ accept: AcceptRecord, prefix: [UInt8], content: [UInt8], to id: JournalID
    ) throws(EncodingTooLong) -> UInt64 {
        try append(to: id) { epoch, offset, bytes throws(EncodingTooLong) in
            try Frame.append(
                accept, prefix: prefix, content: content, epoch: epoch, journal: id, offset: offset, to: &bytes)
        }
    }

    private typealias Encoder = (_ epoch: UInt64, _ offset: UInt64, inout [UInt8]) throws(EncodingTooLong) -> Void

    @inline(__always)
    private mutating func appendBounded(to id: JournalID, _ encode: Encoder) -> UInt64 {
        do {
            return try append(to: id, encode)
        } catch {
            preconditionFailure("the writer of a frame did not limit its size")
        }
    }

    @inline(__always)
    private mutating func append(to id: JournalID, _ encode: Encoder) throws(EncodingTooLong) -> UInt64 {
        let key = key(id)
        let before = held[key].unwritten.count
        try encode(held[key].epoch, held[key].end, &held[key].unwritten)
        held[key].countAppendedFrame(held[key].unwritten.count - before)
        if journalsWithUnwrittenFrames.last != id { journalsWithUnwrittenFrames.append(id) }
        return held[key].end
    }

    mutating func followCommit(_ id: JournalID, by pending: consuming CommitAction) {
        held[key(id)].pendingCommitActions.append(pending)
    }

    /// Makes the frame that ends at `end` and all later frames count as committed together, once the last of them is committed.
    mutating func commitTogether(from end: UInt64, in id: JournalID) {
        let key = key(id)
        for index in (0..<held[key].uncommittedFrameEnds.count).reversed() {
            guard held[key].uncommittedFrameEnds[index] >= end else { return }
            held[key].uncommittedFrameEnds[index] = held[key].end
        }
    }

    /// Notes an accept in the unwritten frames, so that its message can later be sent from memory.
    mutating func recordAccept(of message: MessageKey, in id: JournalID) {
        held[key(id)].unwrittenAccepts.append(message)
    }

    mutating func recordClusterFrame(in id: JournalID) { held[key(id)].hasClusterFrames = true }

    mutating func popUnwritten() -> JournalID? { journalsWithUnwrittenFrames.popLast() }

    mutating func takeUnwritten(of id: JournalID) -> HeldJournal.Unwritten? {
        index(id).map { held[keys[$0]].takeUnwritten() }
    }

    mutating func recordCommit(_ id: JournalID, upTo offset: UInt64) {
        let key = key(id)
        held[key].appliedOffset = max(held[key].appliedOffset, offset)
    }

    /// Removes and returns the action of the next committed frame; nil if there is none.
    mutating func popCommitted(of id: JournalID) -> CommitAction? {
        guard let index = index(id) else { return nil }
        let key = keys[index]
        guard let end = held[key].uncommittedFrameEnds.first, end <= held[key].appliedOffset else { return nil }
        _ = held[key].uncommittedFrameEnds.popFirst()
        return held[key].pendingCommitActions.popFirst()
    }

    /// Adds a message that was just put into the queue.
    mutating func add(_ message: MessageKey, size: UInt64, to id: JournalID, of queue: borrowing MessageQueue) {
        let key = key(id)
        held[key].unfinishedMessageCount += 1
        held[key].usage.add(size: size)
        held[key].messages.append(message)
        // Drop the keys of finished messages once they are the majority.
        if held[key].messages.count > 2 * held[key].retainedMessageCount + 1024 {
            held[key].messages.removeAll { !queue.contains($0) }
        }
    }

    mutating func countFinished(size: UInt64, in id: JournalID) {
        let key = key(id)
        held[key].unfinishedMessageCount -= 1
        held[key].usage.finish(size: size)
    }

    mutating func withAnsweredOffsets<Value>(in id: JournalID, _ body: (inout ClientReplyOffsets) -> Value) -> Value {
        body(&held[key(id)].clientReplyOffsets)
    }

    func unfinishedCount(in id: JournalID) -> Int { held[key(id)].unfinishedMessageCount }

    func retainedCount(in id: JournalID) -> Int { held[key(id)].retainedMessageCount }

    mutating func adjustKeptCount(_ change: Int, in id: JournalID) {
        let key = key(id)
        held[key].keptMessageCount += change
        held[key].unfinishedMessageCount -= change
    }

    func needsCollection(_ id: JournalID) -> Bool { held[key(id)].events.needsCollection }

    func usage(of id: JournalID) -> JournalUsage? { index(id).map { held[keys[$0]].usage } }

    /// Whether all of the journal's messages are finished and no more can be added.
    func isFinished(_ id: JournalID) -> Bool {
        guard let index = index(id) else { return false }
        let key = keys[index]
        guard held[key].isSealed, held[key].retainedMessageCount == 0, held[key].openStreams == 0 else { return false }
        // While the index is being rebuilt, its counts are incomplete.
        return held[key].pendingCommitActions.isEmpty && held[key].scan == nil
            && held[key].producer.cursor.value.isEmpty
    }

    func isOwned(_ id: JournalID) -> Bool { index(id).map { held[keys[$0]].isOwned } ?? false }

    /// Whether the journal was taken over from another node and has delivered nothing since.
    func awaitsFirstDeliveryAfterTakeover(_ id: JournalID) -> Bool { held[key(id)].reclaimedFrom != nil }

    /// Whether the journal's index is being rebuilt.
    func isBeingScanned(_ id: JournalID) -> Bool { index(id).map { held[keys[$0]].scan != nil } ?? false }

    /// Marks the accept ending at `end` as seen. Returns the accepting node's index in `RecentAccepts`; nil if already seen.
    mutating func recordAccept(endingAt end: UInt64, in id: JournalID) -> Int? {
        guard let index = index(id), end > held[keys[index]].recordedAcceptsEnd else { return nil }
        held[keys[index]].recordAccepts(upTo: end)
        return held[keys[index]].acceptingNodeIndex
    }

    func end(of id: JournalID) -> UInt64 { held[key(id)].end }

    /// The appended bytes that are uncommitted or not yet on this node's disk, and therefore still in memory.
    func backlogBytes(of id: JournalID, stored: UInt64) -> UInt64 {
        let key = key(id)
        return held[key].end - min(held[key].appliedOffset, stored)
    }

    /// Appends a frame and returns its end offset. `pending` is carried out when the frame is committed.
    @discardableResult
    mutating func append(_ record: Record, to id: JournalID, then pending: CommitAction) -> UInt64 {
        let end = append(record, to: id)
        followCommit(id, by: pending)
        return end
    }

    /// Updates whether a majority of the current journal's replicas has space for new mail (`architecture.md`, 'Storage
    /// rules').
    mutating func checkReplicaSpace(_ cluster: ClusterNode) {
        replicasHaveSpace = true
        guard let current = current, let replicas = cluster.journals[current]?.replicas, replicas.count > 1
        else { return }
        let low = replicas.count { $0 != cluster.settings.me && cluster.gossip.text("disk", of: $0) == "low" }
        replicasHaveSpace = replicas.count - low > replicas.count / 2
    }

    /// Whether the journal needs a checkpoint. Replicas keep these timers too, so that a takeover does not delay the checkpoint.
    mutating func checkIfCheckpointIsDue(
        _ id: JournalID, _ cluster: ClusterNode, _ diskSpace: DiskSpace, _ configuration: NodeConfiguration, _ now: Now
    ) -> Bool {
        guard var usage = usage(of: id), usage.finishedBytes > 0 else { return false }
        defer { self[id]?.usage = usage }
        let replica = cluster.journals[id]
        return usage.checkIfCheckpointIsDue(
            configuration.compaction, isSealed: self[id]?.isSealed == true, isDiskLow: diskSpace.isLow,
            end: replica?.copy.end ?? 0, owner: replica?.owner, at: now.instant)
    }
}
