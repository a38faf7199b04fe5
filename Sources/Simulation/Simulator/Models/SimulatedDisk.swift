import Cluster
import Journal
import Node
import Primitives

/// One simulated disk: the files' contents, which parts of them would survive a power loss, and the disk thread's queue.
///
/// The thread executes all queued operations in order, as one *round*. An operation other than a write is durable before the next
/// begins; written bytes are durable when the round's sync ends. If the process dies during a round, only the first few operations
/// take effect. A power loss also loses a random subset of the unsynced sectors.
final class SimulatedDisk {
    enum Operation {
        case request(DiskRequest)
        case readContent(Ticket, ContentReference, limit: Int)
        case recordKnownPeer(ReplicaID)
    }

    /// The position and epoch of one frame in a file.
    struct FrameExtent: Hashable {
        var offset: UInt64
        var end: UInt64
        var epoch: UInt64
    }

    struct File {
        /// The file's content up to the last written byte. The rest reads as zeros.
        var bytes: [UInt8] = []
        /// The offset up to which the file is durable.
        var syncedByteCount = 0
        /// The file's size, including the zeros that were preallocated.
        var allocatedByteCount = SimulatedDisk.preallocationSize
        /// The unbroken run of intact frames from the start.
        var frames: [FrameExtent] = []
        /// Whether the copy is marked as damaged, for example because start-up found a bad frame and truncated the file.
        var isMarkedDamaged = false
        /// Whether the file has damage that no start-up has found yet.
        var hasUndetectedDamage = false
        /// The frames that the `JournalOracle` has recorded for this copy, and those that match committed frames.
        var recordedFrameCount = 0
        var matchingFrameCount = 0

        var isIntact: Bool { !isMarkedDamaged && !hasUndetectedDamage }

        func holds(_ place: JournalOracle.FramePosition) -> Bool {
            let index = frames.partitioningIndex { $0.offset >= place.offset }
            return index < frames.count && frames[index].offset == place.offset && frames[index].epoch == place.epoch
        }
    }

    static let sectorSize = 512
    static let preallocationSize = 16 << 10

    let id: DiskID
    /// A number that is unique among the disks of the run.
    let number: Int
    var files: [JournalID: File] = [:]
    /// The original frames that compaction may have replaced with gaps, by offset.
    var framesBeforeCompaction: [JournalID: [UInt64: FrameExtent]] = [:]
    var promises: [JournalID: Promise] = [:]
    var tombstones: [JournalID: Tombstone] = [:]
    var knownPeers: Set<ReplicaID> = []
    var encodedClusterRecords: [UInt8]?
    var progress = DiskProgress()
    /// `revertCount` counts reverts to a snapshot; `revertedJournals` holds the journals that have not caught up since.
    var revertCount = 0
    var revertedJournals: Set<JournalID> = []
    /// How often its node has learned of the last revert. A witness that was away can report a later lost mark.
    var revertDetectionCount = 0
    /// The journals that are marked as damaged before they have a file.
    var damagedJournalsWithoutFile: Set<JournalID> = []
    /// The cluster version that the disk is marked with. Builds that cannot read it do not start.
    var clusterVersion = Simulation.currentVersion
    var isNewCluster = true
    /// The store's suppressions by key, including removed ones.
    var suppressions: [String: ClusterRecord] = [:]
    private(set) var queue: [Operation] = []
    private(set) var operationsInProgress: [Operation]?
    /// The operations that wait for free space on a full disk.
    private(set) var operationsAwaitingSpace: [Operation] = []
    var isFull = false
    /// Whether reserved space still allows writes while the disk is full.
    var hasReservedSpace = true
    /// Describes the first invalid request, which fails the run.
    private(set) var firstInvalidRequest: String?
    /// The journals whose copies have changed since the checks last cleared this set.
    var changedJournals: Set<JournalID> = []
    /// For each journal, the highest epoch that the node has granted, renewed or acknowledged with this disk.
    var acknowledgedEpochs: [JournalID: UInt64] = [:]
    /// Whether a write of this round used the reserve of a full disk.
    private var didUseReserve = false

    init(id: DiskID, number: Int) {
        self.id = id
        self.number = number
    }

    /// The journals with a file or a promise on this disk.
    var journals: [JournalID] { Set(files.keys).union(promises.keys).sorted() }
    var usedBytes: UInt64 { files.values.reduce(0) { $0 + UInt64($1.allocatedByteCount) } }
    /// Whether the copy really has all the frames that it acknowledged. The node may not know that it has lost some.
    func isIntact(_ journal: JournalID) -> Bool {
        !revertedJournals.contains(journal) && files[journal]?.isIntact ?? !damagedJournalsWithoutFile.contains(journal)
    }

    var isIdle: Bool { queue.isEmpty && operationsInProgress == nil && operationsAwaitingSpace.isEmpty }

    func enqueue(_ operation: Operation) { queue.append(operation) }

    /// The journal's latest promise, whether queued or already stored.
    func latestPromise(_ journal: JournalID) -> Promise? {
        for operation in (queue + (operationsInProgress ?? [])).reversed() {
            if case .request(.storePromise(journal, let promise, _)) = operation { return promise }
        }
        return promises[journal]
    }

    /// A message's content, whether written or still queued; nil if any part is missing.
    func content(_ reference: ContentReference, limit: Int = .max) -> [UInt8]? {
        var bytes: [UInt8] = []
        for run in reference.byteRanges {
            let start = Int(run.offset)
            let end = start + Int(run.byteCount)
            if let frame = reference.cachedSegment, run.offset >= reference.cachedSegmentOffset,
                end <= Int(reference.cachedSegmentOffset) + frame.count
            {
                let base = start - Int(reference.cachedSegmentOffset)
                bytes += frame[base..<base + Int(run.byteCount)]
            } else if let file = files[reference.journal], end <= file.bytes.count {
                bytes += file.bytes[start..<end]
            } else if let queued = bytesAfterQueuedWrites(reference.journal, start..<end) {
                bytes += queued
            } else {
                return nil
            }
            if bytes.count >= limit { return Array(bytes.prefix(limit)) }
        }
        return bytes
    }

    func hasWritten(_ reference: ContentReference) -> Bool {
        let length = files[reference.journal]?.bytes.count ?? 0
        return reference.byteRanges.allSatisfy { $0.offset + UInt64($0.byteCount) <= UInt64(length) }
    }

    /// The bytes that a range will hold after the queued writes. A real read would wait for those writes.
    private func bytesAfterQueuedWrites(_ journal: JournalID, _ range: Range<Int>) -> [UInt8]? {
        var view = files[journal]?.bytes ?? []
        for operation in operationsAwaitingSpace + (operationsInProgress ?? []) + queue {
            if case .request(.write(journal, let offset, let bytes, _)) = operation, Int(offset) <= view.count {
                view.replaceSubrange(Int(offset)..., with: bytes)
            }
        }
        return range.upperBound <= view.count ? Array(view[range]) : nil
    }

    /// Reads a range as recovery does, with zeros after the last written byte.
    func read(_ journal: JournalID, at offset: UInt64, count: Int) -> [UInt8] {
        guard let file = files[journal] else { return [] }
        let start = min(Int(offset), file.bytes.count)
        let end = min(start + count, file.bytes.count)
        return Array(file.bytes[start..<end]) + [UInt8](repeating: 0, count: count - (end - start))
    }

    func length(_ journal: JournalID) -> UInt64 {
        UInt64(files[journal].map { max($0.allocatedByteCount, $0.bytes.count) } ?? 0)
    }

    func recordInvalidRequest(_ text: String) { firstInvalidRequest = firstInvalidRequest ?? text }
}

extension SimulatedDisk {
    /// Starts a round with all queued operations. Returns false if a round is in progress or nothing can run.
    func beginRound() -> Bool {
        if !isFull || hasReservedSpace, !operationsAwaitingSpace.isEmpty {
            queue = operationsAwaitingSpace + queue
            operationsAwaitingSpace = []
        }
        guard operationsInProgress == nil, !queue.isEmpty else { return false }
        operationsInProgress = queue
        queue = []
        return true
    }

    /// Completes the round and its sync, and returns the resulting events in order.
    func endRound() -> [NodeEvent] {
        let operations = operationsInProgress ?? []
        operationsInProgress = nil
        var answers: [NodeEvent] = []
        var waiting = Set(operationsAwaitingSpace.compactMap(\.journal))
        for operation in operations {
            // A journal's operations stay in order, so once one waits for disk space, the journal's later operations wait too.
            if let journal = operation.journal, waiting.contains(journal) || lacksRoom(operation) {
                if waiting.insert(journal).inserted { answers.append(.diskFull) }
                operationsAwaitingSpace.append(operation)
                continue
            }
            perform(operation, &answers)
        }
        if didUseReserve { answers.append(.diskFull) }
        didUseReserve = false
        for journal in Set(operations.compactMap(\.journal)) { sync(journal) }
        return coalescingStoredEvents(answers)
    }

    private func lacksRoom(_ operation: Operation) -> Bool {
        guard isFull, !hasReservedSpace, case .request(.write(let journal, let offset, let bytes, _)) = operation else {
            return false
        }
        return Int(offset) + bytes.count > files[journal]?.allocatedByteCount ?? 0
    }

    private func perform(_ operation: Operation, _ answers: inout [NodeEvent]) {
        if let journal = operation.journal { changedJournals.insert(journal) }
        switch operation {
        case .request(let request): perform(request, &answers)
        case .readContent(let ticket, let reference, let limit):
            answers.append(.contentRead(ticket, content(reference, limit: limit)))
        case .recordKnownPeer(let peer): knownPeers.insert(peer)
        }
    }

    private func perform(_ request: DiskRequest, _ answers: inout [NodeEvent]) {
        switch request {
        case .storePromise(let journal, let promise, let mark):
            promises[journal] = promise
            answers.append(.cluster(.stored(journal, through: mark)))
        case .write(let journal, let offset, let bytes, let mark):
            write(journal, Int(offset), bytes)
            answers.append(.cluster(.stored(journal, through: mark)))
        case .truncate(let journal, let end, let mark):
            truncate(journal, to: end)
            answers.append(.cluster(.stored(journal, through: mark)))
        case .writeTombstone(let tombstone, let mark):
            tombstones[tombstone.journal] = tombstone
            files[tombstone.journal] = nil
            promises[tombstone.journal] = nil
            answers.append(.cluster(.stored(tombstone.journal, through: mark)))
        case .forgetTombstone(let journal): tombstones[journal] = nil
        case .markDamaged(let journal):
            if files[journal] == nil { damagedJournalsWithoutFile.insert(journal) }
            files[journal]?.isMarkedDamaged = true
        case .clearDamagedMark(let journal):
            damagedJournalsWithoutFile.remove(journal)
            files[journal]?.isMarkedDamaged = false
        case .storeProgress(let progress):
            self.progress = progress
            answers.append(.cluster(.progressStored))
        case .setAsideForRequeue(let journal): files[journal] = nil
        case .setAsideAsDamaged(let journal):
            if files[journal] == nil { recordInvalidRequest("\(journal.abbreviation) set aside, which does not exist") }
            files[journal] = nil
            promises[journal] = nil
        case .read(let request):
            let bytes = files[request.journal]?.bytes ?? []
            let frames = request.frames { Array(bytes.dropFirst(Int($0)).prefix($1)) }
            answers.append(.cluster(.read(request, frames)))
        case .writeWithGaps: recordInvalidRequest("gaps are written with zeros here")
        case .compact(let journal, let checkpoint, _): answers.append(compact(journal, checkpoint: checkpoint))
        case .scan(let journal, let number, let end): scan(journal, number, upTo: end, &answers)
        case .storeRecords(let bytes, let offset, let version):
            if offset > 0, offset != UInt64(encodedClusterRecords?.count ?? 0) {
                recordInvalidRequest(
                    "the records are written at \(offset), and end at \(encodedClusterRecords?.count ?? 0)")
            }
            encodedClusterRecords = offset == 0 ? bytes : (encodedClusterRecords ?? []) + bytes
            answers.append(.recordsStored(version: version))
        case .storeDiskVersion(let version):
            self.clusterVersion = version
            isNewCluster = false
            answers.append(.diskVersionStored(version: version))
        }
    }

    func create(_ journal: JournalID) {
        if files[journal] == nil {
            files[journal] = File(isMarkedDamaged: damagedJournalsWithoutFile.remove(journal) != nil)
        }
    }

    private func write(_ journal: JournalID, _ offset: Int, _ bytes: [UInt8]) {
        if offset == 0 { create(journal) }
        guard let count = files[journal]?.bytes.count else {
            return recordInvalidRequest("\(journal.abbreviation) is written at \(offset), and has no beginning")
        }
        // Allow a write beyond the end of `bytes`: the previous frame may end with zeros, which look like unwritten space.
        guard offset >= count, offset - count < 1 << 20 else {
            return recordInvalidRequest("\(journal.abbreviation) is written at \(offset), and ends at \(count)")
        }
        files[journal]?.bytes.append(contentsOf: repeatElement(0, count: offset - count))
        files[journal]?.bytes.append(contentsOf: bytes)
        for (index, header) in SimulatedDisk.headers(in: bytes, of: journal, at: UInt64(offset)) {
            let frames = frameExtents(header, at: UInt64(offset + index), of: journal)
            files[journal]?.frames += frames
        }
        let end = offset + bytes.count
        if end > files[journal]?.allocatedByteCount ?? 0 {
            files[journal]?.allocatedByteCount =
                (end / SimulatedDisk.preallocationSize + 1) * SimulatedDisk.preallocationSize
            didUseReserve = didUseReserve || isFull
        }
    }

    func truncate(_ journal: JournalID, to end: UInt64) {
        guard let file = files[journal], Int(end) <= file.bytes.count else { return }
        files[journal]?.bytes.removeSubrange(Int(end)...)
        files[journal]?.syncedByteCount = Int(end)
        while let last = files[journal]?.frames.last, last.end > end { files[journal]?.frames.removeLast() }
        let count = files[journal]?.frames.count ?? 0
        files[journal]?.recordedFrameCount = min(file.recordedFrameCount, count)
        files[journal]?.matchingFrameCount = min(file.matchingFrameCount, count)
    }

    private func scan(_ journal: JournalID, _ number: UInt64, upTo end: UInt64, _ answers: inout [NodeEvent]) {
        var frames: [ScannedFrame] = []
        _ = try? scanJournal(
            journal, length: min(end, length(journal)), afterDamage: .stop,
            read: { offset, count in read(journal, at: offset, count: count) }, frame: { frames.append($0) })
        // Deliver the frames in two batches, as the real disk does for a long file.
        let half = frames.count / 2
        if half > 0 {
            answers.append(.scanned(journal, scan: number, Array(frames[..<half]), isLast: false))
        }
        answers.append(.scanned(journal, scan: number, Array(frames[half...]), isLast: true))
    }

    /// Merges consecutive `stored` events of one journal into one, as group commit does.
    private func coalescingStoredEvents(_ answers: [NodeEvent]) -> [NodeEvent] {
        var result: [NodeEvent] = []
        for answer in answers {
            if case .cluster(.stored(let journal, let mark)) = answer,
                case .cluster(.stored(journal, _))? = result.last
            {
                result[result.count - 1] = .cluster(.stored(journal, through: mark))
            } else {
                result.append(answer)
            }
        }
        return result
    }

    private func sync(_ journal: JournalID) {
        let end = files[journal]?.bytes.count ?? 0
        files[journal]?.syncedByteCount = end
    }

    func syncAll() {
        for journal in files.keys { sync(journal) }
    }

    /// Drops the queued operations after a crash, and returns those of the round in progress.
    func dropPendingOperations() -> [Operation] {
        // A journal that waits for space executes none of its later operations.
        let waiting = Set(operationsAwaitingSpace.compactMap(\.journal))
        let operations = (operationsInProgress ?? []).filter { $0.journal.map { !waiting.contains($0) } ?? true }
        operationsInProgress = nil
        queue = []
        operationsAwaitingSpace = []
        didUseReserve = false
        return operations
    }

    func performDiscardingEvents(_ operation: Operation) {
        var ignored: [NodeEvent] = []
        perform(operation, &ignored)
    }
}

extension SimulatedDisk.Operation {
    /// The journal that this operation belongs to. The operations of one journal execute in order.
    var journal: JournalID? {
        switch self {
        case .request(let request): request.journal
        case .readContent(_, let reference, _): reference.journal
        case .recordKnownPeer: nil
        }
    }

    var modifiesDisk: Bool {
        switch self {
        case .request(.read), .request(.scan), .readContent: false
        default: true
        }
    }
}
