internal import Primitives

/// Measures how long writes wait for this node's disk (`protocol.md`, 'Slow and stalled disks').
///
/// It samples at each tick, so a write costs no more than setting a flag.
struct DiskWatch: Sendable {
    /// A disk counts as slow if `longWaitsUntilSlow` waits of at least `longWaitThreshold` each have ended within the
    /// last `slowDetectionWindow`.
    private static let longWaitThreshold = Duration.milliseconds(500)
    private static let longWaitsUntilSlow = 3
    private static let slowDetectionWindow = Duration.seconds(30)
    /// How long a report of a full disk stays valid. The disk thread repeats it every second.
    private static let diskFullReportLifetime = Duration.seconds(3)

    /// The disk confirmed a write since the last sample.
    private var hasProgressed = false
    /// The disk thread reported other activity since the last sample, as it does between the syncs of a slow operation.
    private var hasResponded = false
    /// When the disk was last reported full. Writes that wait for space do not make the disk count as slow or stalled.
    private var lastFull: Instant?
    /// How long writes have been pending without any of them completing.
    private(set) var writeStallDuration = Duration.zero
    /// The part of `writeStallDuration` that has passed since the disk thread last responded.
    private(set) var unresponsiveDuration = Duration.zero
    /// The last sample that found the disk stalled.
    private(set) var lastStalled: Instant?
    private(set) var isStalled = false
    /// The last sample, if it found writes pending.
    private var lastSampleWithPendingWrites: Instant?
    /// The latest `longWaitsUntilSlow` long waits, oldest first.
    private var longWaits: [(length: Duration, end: Instant)] = []

    mutating func recordWrite() { hasProgressed = true }
    mutating func recordResponse() { hasResponded = true }
    mutating func recordFullDisk(at now: Instant) { lastFull = now }

    /// The wait after which a disk counts as stalled. A busy disk can take seconds per sync, and replacing a file needs two.
    static func stallLimit(lease: Duration) -> Duration { max(.seconds(8), lease * 4) }

    /// The median recent wait of a slow disk; nil if the disk is not slow.
    var medianWaitIfSlow: Duration? {
        longWaits.count == DiskWatch.longWaitsUntilSlow
            ? longWaits.map(\.length).sorted()[DiskWatch.longWaitsUntilSlow / 2] : nil
    }

    /// The disk delay to allow for when claiming journals. A single very long wait counts too, so a node can start on a slow disk.
    var expectedWait: Duration? {
        medianWaitIfSlow
            ?? longWaits.map(\.length).last { $0 >= DiskWatch.longWaitThreshold * DiskWatch.longWaitsUntilSlow }
    }

    /// - Parameter interval: The longest normal time between two ticks. A longer gap means that the whole process was paused or
    ///   starved of CPU, so the excess is not counted against the disk.
    mutating func sample(isPending: Bool, interval: Duration, limit: Duration, at now: Instant) {
        let isPending = isPending && lastFull.map { now - $0 > DiskWatch.diskFullReportLifetime } ?? true
        if let lastSampleWithPendingWrites, isPending, !hasProgressed {
            let elapsed = min(now - lastSampleWithPendingWrites, interval)
            writeStallDuration += elapsed
            unresponsiveDuration = hasResponded ? .zero : unresponsiveDuration + elapsed
        } else {
            if writeStallDuration >= DiskWatch.longWaitThreshold, !isStalled {
                longWaits = longWaits.suffix(DiskWatch.longWaitsUntilSlow - 1) + [(min(writeStallDuration, limit), now)]
            }
            (writeStallDuration, unresponsiveDuration) = (.zero, .zero)
        }
        if let oldest = longWaits.first, now - oldest.end > DiskWatch.slowDetectionWindow { longWaits.removeFirst() }
        lastSampleWithPendingWrites = isPending ? now : nil
        (hasProgressed, hasResponded) = (false, false)
        isStalled = unresponsiveDuration >= limit
        if isStalled { lastStalled = now }
    }

    /// Whether the disk is so bad that the node should leave its journals to others, if they can take them.
    func shouldGiveUpJournals(isWithdrawn: Bool, lease: Duration, at now: Instant) -> Bool {
        guard let lastStalled else { return false }
        // Replication resumes before the node rejoins, and tests the disk: if writes stall again, the node stays withdrawn.
        if isWithdrawn { return now - lastStalled < lease || writeStallDuration != .zero }
        // Wait one more lease: if the storage is shared, the other nodes announce their stalls by then, and no node withdraws.
        return unresponsiveDuration >= DiskWatch.stallLimit(lease: lease) + lease
    }

    func problem(isWithdrawn: Bool) -> Problem? {
        let remedy: [Problem.Step] = [.step("check the disk", run: "iostat -x 5; dmesg")]
        if isStalled || isWithdrawn {
            return Problem(
                .diskStalled, severity: .degraded,
                summary: isStalled
                    ? "the disk has completed no write for \(unresponsiveDuration.shortDescription)"
                    : "the disk was stalled and has not yet proved that it works",
                effect: "the node accepts no mail and stores no copies",
                automaticAction: isWithdrawn
                    ? "leaves its journals to the other nodes, and rejoins when the disk works again"
                    : "hands its journals over if enough other nodes have working disks, and otherwise waits for the disk",
                remedy: remedy)
        }
        return medianWaitIfSlow.map { wait in
            Problem(
                .diskSlow, severity: .warning, summary: "writes to the disk take \(wait.shortDescription) or more",
                effect: "mail is accepted and delivered more slowly whenever a commit needs this disk",
                automaticAction: "commits on the fastest majority of disks, and allows more time for takeovers",
                remedy: remedy)
        }
    }
}
