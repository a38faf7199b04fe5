internal import Primitives
internal import Routing
internal import SMTP

typealias DestinationKey = SlabKey
typealias ParkedKey = SlabKey

/// Recipient domains that defer mail, and the messages that wait for them.
///
/// A domain that defers `backOffThreshold` transactions in a row is *backed off*. It is **closed**, and its due recipients are
/// *parked*: they have no job and occupy no lane. After a wait, one message is sent as a *probe*. If that is deferred,
/// the domain closes for twice as long. If it succeeds, the domain **opens** with a window of two concurrent jobs,
/// which doubles with each success until the domain is forgotten, and halves with each failure. Parked messages leave
/// in the order of `ParkedQueue`.
///
/// While all deferrals are for one mailbox, this applies only to the mail for that mailbox.
///
/// Only a site that itself throttles or blocks is spared new mail. Otherwise some is let through, as `admitUntriedMessage`
/// describes.
///
/// At most `maximumDomains` domains are tracked. At that limit, those that were never backed off are evicted.
struct DestinationBackOffs: Sendable {
    /// The number of consecutive deferred transactions that closes a domain.
    static let backOffThreshold = 5
    /// The bounds of the wait before a probe. `maximumProbeInterval` applies even if the retry schedule has longer intervals.
    static let initialProbeInterval = Duration.seconds(5)
    static let maximumProbeInterval = Duration.minutes(15)
    /// The time between two new messages for a closed domain.
    static let newMailInterval = Duration.seconds(10)
    /// The largest window. A domain that reaches it is no longer restricted.
    static let maximumConcurrencyWindow = 1024
    /// The most domains that are tracked. Further ones are not backed off.
    static let maximumDomains = 100_000
    /// An idle domain is forgotten this long after its last result.
    static let idleRetention = Duration.hours(1)

    private struct ScheduledProbe: Comparable, Sendable {
        let at: Instant
        let key: DestinationKey
        /// An extra probe is a first try. It neither replaces a regular one, nor lengthens the wait for that.
        var isExtra = false

        static func < (a: ScheduledProbe, b: ScheduledProbe) -> Bool {
            a.at == b.at ? a.key.number < b.key.number : a.at < b.at
        }
    }

    /// Failed probes that are still to be applied to the messages parked for their destinations.
    private(set) var failedProbes: [FailedProbe] = []
    private(set) var all = Slab<Destination>()
    private(set) var parked = Slab<Parked>()
    private var index: [UInt64: DestinationKey] = [:]
    /// The probe times of closed destinations with parked mail. Outdated entries are skipped.
    private var probes = MinimumHeap<ScheduledProbe>()
    /// Open destinations that may have both parked mail and room in their window.
    private var ready = Deque<DestinationKey>()
    /// All destinations, in the order in which `makeRoom` checks them. Keys of forgotten ones are removed lazily.
    private var evictionOrder = Deque<DestinationKey>()

    var isEmpty: Bool { index.isEmpty }
    var count: Int { index.count }
    var parkedCount: Int { parked.count }

    // MARK: Queries

    func trackedDestination(_ address: Address) -> DestinationKey? {
        // If two domains have the same hash, only the first is tracked.
        guard let key = index[address.domainHash], all[key].matchesDomain(address.domain) else { return nil }
        return key
    }

    func backedOffDestination(_ address: Address) -> DestinationKey? {
        guard let key = trackedDestination(address), all[key].phase != .belowThreshold else { return nil }
        return all[key].onlyMailbox.map { $0 == address.mailboxHash } ?? true ? key : nil
    }

    /// The time until the next probe of this entry's destination; nil unless the destination is closed.
    func timeUntilProbe(of entry: ParkedKey, at now: Instant) -> Duration? {
        guard parked.contains(entry), all.contains(parked[entry].destination),
            case .closed(let until) = all[parked[entry].destination].phase
        else { return nil }
        return max(.zero, until - now)
    }

    var keysWithParkedMail: [DestinationKey] {
        var keys: [DestinationKey] = []
        all.forEach { key, destination in if !destination.parked.isEmpty { keys.append(key) } }
        return keys
    }

    // MARK: Results

    /// Records a transaction that the destination deferred.
    ///
    /// - Parameters:
    ///   - isAtMailbox: Whether only this recipient was deferred, and after `MAIL`.
    ///   - isProbe: Whether the job counted against the destination's window.
    ///   - longest: The longest retry interval. Probes are no further apart, so parking never delays a lone message.
    ///   - spread: A random number from 0 to 1, for jitter.
    mutating func recordDeferral(
        _ address: Address, _ reply: Reply, from source: DeferralSource, isRetry: Bool = false,
        isAtMailbox: Bool = false,
        isProbe: Bool,
        longest: Duration, spread: Double,
        at now: Instant
    ) {
        guard let key = trackedDestination(address) ?? startTracking(address, reply, at: now) else { return }
        if all[key].phase == .belowThreshold, now - all[key].lastHeard > DestinationBackOffs.idleRetention {
            all[key].failures = 0
        }
        let mailbox = isAtMailbox ? address.mailboxHash : nil
        if all[key].failures == 0 {
            all[key].firstFailureAt = now
            if all[key].phase == .belowThreshold { all[key].onlyMailbox = mailbox }
        } else if all[key].onlyMailbox != mailbox {
            all[key].onlyMailbox = nil
        }
        all[key].failures += 1
        all[key].lastHeard = now
        all[key].lastReply = reply.shortened
        all[key].lastSource = source
        all[key].parked.recordDeferral(ofRetry: isRetry)
        switch all[key].phase {
        case .belowThreshold where all[key].failures >= DestinationBackOffs.backOffThreshold:
            close(key, longest: longest, spread: spread, at: now)
        case .open(let window) where isProbe:
            if window > 1 {
                all[key].phase = .open(window / 2)
            } else {
                close(key, longest: longest, spread: spread, at: now)
            }
        // A job that started before the domain was closed gives no new information.
        case .belowThreshold, .closed, .open: break
        }
    }

    private mutating func close(_ key: DestinationKey, longest: Duration, spread: Double, at now: Instant) {
        let most = min(longest, DestinationBackOffs.maximumProbeInterval) * 0.8
        all[key].probeInterval = min(max(all[key].probeInterval * 2, DestinationBackOffs.initialProbeInterval), most)
        // With its jitter, this wait stays below the longest retry interval, even when jitter has shortened that interval.
        all[key].phase = .closed(until: now + all[key].probeInterval * (0.9 + 0.2 * spread))
        scheduleProbe(key)
    }

    /// Records that the destination accepted or permanently rejected a message. Either proves that it works.
    mutating func recordSuccess(_ address: Address, at now: Instant) {
        guard let key = trackedDestination(address) else { return }
        all[key].failures = 0
        all[key].lastHeard = now
        switch all[key].phase {
        case .belowThreshold: return forget(key)
        case .closed: all[key].phase = .open(2)
        case .open(let window):
            if window >= DestinationBackOffs.maximumConcurrencyWindow, all[key].parked.isEmpty { return forget(key) }
            all[key].phase = .open(min(window * 2, DestinationBackOffs.maximumConcurrencyWindow))
        }
        all[key].probeInterval = .zero
        makeReady(key)
    }

    // MARK: Parking

    /// Whether a new message may go ahead of the parked ones: as an extra probe, or because a probe has succeeded. If it comes too
    /// soon for that, a parked first try becomes the next extra probe.
    mutating func admitUntriedMessage(to key: DestinationKey, at now: Instant) -> Bool {
        guard all[key].lastSource?.kind != .throttlingSite else { return false }
        if case .open(2...) = all[key].phase { return true }
        let next = all[key].lastHeard + DestinationBackOffs.newMailInterval
        guard now < next else {
            all[key].lastHeard = now
            return true
        }
        if !all[key].isExtraProbeScheduled {
            all[key].isExtraProbeScheduled = true
            probes.insert(ScheduledProbe(at: next, key: key, isExtra: true))
        }
        return false
    }

    /// Parks a due message. `isWarned` is true if its sender needs no further delay warning.
    mutating func park(
        _ message: MessageKey, for fairKey: FairKey, accepted: WallTime, hasSender: Bool, isWarned: Bool,
        isRetry: Bool = false,
        at key: DestinationKey, _ now: Instant
    ) -> ParkedKey {
        let entry = parked.insert(Parked(message: message, destination: key, handle: nil))
        parked[entry].handle = all[key].parked.append(entry, for: fairKey, isRetry: isRetry)
        if all[key].parkedByAge.isEmpty { all[key].parkedByAge = AgeHeapKind.allCases.map { _ in MinimumHeap() } }
        let age = AgeHeapEntry(accepted: accepted, key: entry)
        all[key].parkedByAge[hasSender ? AgeHeapKind.withSender.rawValue : AgeHeapKind.withoutSender.rawValue].insert(
            age)
        if hasSender, !isWarned { all[key].parkedByAge[AgeHeapKind.awaitingDelayWarning.rawValue].insert(age) }
        if case .closed(let until) = all[key].phase, until <= now { all[key].phase = .open(1) }
        if all[key].parked.count == 1 { scheduleProbe(key) }
        makeReady(key)
        compact(key)
        return entry
    }

    mutating func unpark(_ entry: ParkedKey) {
        guard let waiting = parked.remove(entry), all.contains(waiting.destination), let handle = waiting.handle else {
            return
        }
        all[waiting.destination].parked.remove(handle)
    }

    /// The oldest message of this kind that is still parked for the destination.
    mutating func oldest(_ waiting: AgeHeapKind, of key: DestinationKey) -> ParkedKey? {
        guard all.contains(key), !all[key].parkedByAge.isEmpty else { return nil }
        while let first = all[key].parkedByAge[waiting.rawValue].first {
            if parked.contains(first.key) { return first.key }
            _ = all[key].parkedByAge[waiting.rawValue].popFirst()
        }
        return nil
    }

    /// Drops the heaps' entries of unparked messages once they are the majority.
    private mutating func compact(_ key: DestinationKey) {
        for waiting in all[key].parkedByAge.indices
        where all[key].parkedByAge[waiting].count > 2 * all[key].parked.count + 64 {
            var kept = MinimumHeap<AgeHeapEntry>()
            while let age = all[key].parkedByAge[waiting].popFirst() {
                if parked.contains(age.key) { kept.insert(age) }
            }
            all[key].parkedByAge[waiting] = kept
        }
    }

    // MARK: Releasing

    /// Lets every closed destination have its next probe now.
    mutating func probeAll(onlyRelayed: Bool = false) {
        var closed: [DestinationKey] = []
        all.forEach { key, destination in
            if case .closed = destination.phase, destination.lastSource?.kind == .relayHost || !onlyRelayed {
                closed.append(key)
            }
        }
        for key in closed {
            (all[key].phase, all[key].probeInterval) = (.open(1), .zero)
            makeReady(key)
        }
    }

    /// `baton upstreams reset`: releases the mail of the domains that this upstream has deferred.
    mutating func release(deferredBy upstream: UpstreamID, where isMeant: (_ domain: String) -> Bool) {
        var keys: [DestinationKey] = []
        all.forEach { key, destination in
            if destination.lastSource?.upstream == upstream, isMeant(destination.name) { keys.append(key) }
        }
        for key in keys {
            all[key].failures = 0
            all[key].probeInterval = .zero
            if all[key].phase != .belowThreshold { all[key].phase = .open(Self.maximumConcurrencyWindow) }
            makeReady(key)
        }
    }

    /// When `unparkNext` may next return a message.
    var nextProbe: Instant? {
        // With no destinations, leftover entries in `probes` need no timer. A later `unparkNext` skips them.
        if isEmpty { return nil }
        return ready.isEmpty ? probes.first?.at : Instant(nanoseconds: 0)
    }

    /// Unparks the next message that may be tried now. It counts as in progress until `recordJobEnd` is called.
    mutating func unparkNext(at now: Instant) -> Parked? {
        while let probe = probes.first, probe.at <= now {
            _ = probes.popFirst()
            if probe.isExtra {
                guard let waiting = unparkExtraProbe(of: probe.key, at: now) else { continue }
                return waiting
            }
            guard all.contains(probe.key), case .closed(let until) = all[probe.key].phase, until <= now,
                !all[probe.key].parked.isEmpty
            else { continue }
            all[probe.key].phase = .open(1)
            makeReady(probe.key)
        }
        while let key = ready.first {
            if all.contains(key), case .open(let window) = all[key].phase, all[key].inProgress < window,
                let entry = all[key].parked.popFirst(), let waiting = parked.remove(entry)
            {
                all[key].inProgress += 1
                return waiting
            }
            _ = ready.popFirst()
            if all.contains(key) { all[key].isInReadyQueue = false }
        }
        return nil
    }

    private mutating func unparkExtraProbe(of key: DestinationKey, at now: Instant) -> Parked? {
        guard all.contains(key) else { return nil }
        all[key].isExtraProbeScheduled = false
        guard case .closed = all[key].phase, let entry = all[key].parked.popFirstTry() else { return nil }
        all[key].lastHeard = now
        all[key].inProgress += 1
        return parked.remove(entry)
    }

    /// Counts a job against the window when `unparkNext` has not: a forced retry, or an additional job of a released message.
    mutating func recordJobStart(_ key: DestinationKey) {
        if all.contains(key) { all[key].inProgress += 1 }
    }

    /// Ends a job that counted as in progress. After an inconclusive probe, the next probe is due after the same wait as before.
    mutating func recordJobEnd(_ key: DestinationKey, hadEvidence: Bool, at now: Instant) {
        guard all.contains(key) else { return }
        all[key].inProgress -= 1
        if !hadEvidence, all[key].phase == .open(1), all[key].inProgress == 0 {
            all[key].phase = .closed(until: now + max(all[key].probeInterval, DestinationBackOffs.initialProbeInterval))
            scheduleProbe(key)
        }
        makeReady(key)
    }

    private mutating func scheduleProbe(_ key: DestinationKey) {
        guard case .closed(let until) = all[key].phase, !all[key].parked.isEmpty else { return }
        probes.insert(ScheduledProbe(at: until, key: key))
    }

    private mutating func makeReady(_ key: DestinationKey) {
        guard case .open(let window) = all[key].phase, all[key].inProgress < window, !all[key].parked.isEmpty,
            !all[key].isInReadyQueue
        else { return }
        all[key].isInReadyQueue = true
        ready.append(key)
    }

    // MARK: Tracking domains

    private mutating func startTracking(_ address: Address, _ reply: Reply, at now: Instant) -> DestinationKey? {
        makeRoom(at: now)
        let name = address.domainHash
        guard index.count < DestinationBackOffs.maximumDomains, index[name] == nil else { return nil }
        let domain = address.domain.map { $0 >= 0x41 && $0 <= 0x5a ? $0 | 0x20 : $0 }
        let key = all.insert(
            Destination(
                domain: domain, domainHash: name, firstFailureAt: now, lastHeard: now, lastReply: reply.shortened))
        index[name] = key
        evictionOrder.append(key)
        return key
    }

    /// Checks a few destinations and forgets the idle, expired ones. At `maximumDomains`, also forgets idle ones that
    /// are not backed off.
    private mutating func makeRoom(at now: Instant) {
        var looks = index.count < DestinationBackOffs.maximumDomains ? 2 : 8
        while looks > 0, let key = evictionOrder.popFirst() {
            guard all.contains(key) else { continue }
            looks -= 1
            let isIdle = all[key].parked.isEmpty && all[key].inProgress == 0
            let isOld = now - all[key].lastHeard > DestinationBackOffs.idleRetention
            let isEvictable = index.count >= DestinationBackOffs.maximumDomains && all[key].phase == .belowThreshold
            if isIdle, isOld || isEvictable { forget(key) } else { evictionOrder.append(key) }
        }
    }

    private mutating func forget(_ key: DestinationKey) {
        guard let destination = all.remove(key) else { return }
        index[destination.domainHash] = nil
    }

    // MARK: Messages and failed probes

    /// Parks a due recipient. All of a message's recipients at one destination share one entry.
    mutating func park(
        _ position: Int, of message: inout Message, _ key: MessageKey, at destination: DestinationKey, _ now: Instant
    ) {
        let domain = all[destination].domainHash
        let known = message.parkedEntry(at: domain) { parked.contains($0) && parked[$0].destination == destination }
        let entry =
            known
            ?? park(
                key, for: message.fairKey(to: 0), accepted: message.accepted, hasSender: message.reversePath != nil,
                isWarned: message.isDelayWarningDone, isRetry: message.recipients[position].hasEarlierTry,
                at: destination, now)
        message.park(position, at: domain, under: entry)
    }

    /// Makes the recipients due whose entry `unparkNext` has returned, and returns their positions.
    func wakeReleased(of message: inout Message, at now: Instant) -> [Int] {
        let due = message.recipients.indices.filter {
            guard case .parked(let entry) = message.recipients[$0].state else { return false }
            return !parked.contains(entry)
        }
        for position in due { message.wait(position, until: now) }
        return due
    }

    mutating func add(_ probe: FailedProbe) { failedProbes.append(probe) }
    mutating func removeFirstFailedProbe() { failedProbes.removeFirst() }

    /// Counts a failed connection to an upstream as a try of the parked messages that have no other upstream.
    mutating func recordUpstreamFailure(_ reply: Reply, at time: WallTime) {
        for key in keysWithParkedMail {
            add(FailedProbe(destination: key, reply: reply, begun: time, isCausedByUpstream: true))
        }
    }
}

/// A deferred probe, which counts as a failed try for all messages parked for its destination.
struct FailedProbe: Sendable {
    let destination: DestinationKey
    let reply: Reply
    /// When the probe's try began.
    let begun: WallTime
    /// Whether the failure was an unreachable upstream. It then applies only to messages without another usable
    /// upstream.
    var isCausedByUpstream = false
}
