package import Primitives

/// Notices when an upstream that normally confirms deliveries accepts mail and reports nothing (`ops/docs/reference/resending.md`).
///
/// Any node may receive the report on mail that another node sent, so the nodes gossip their counts. The resulting `State` is
/// stored in a cluster record, and so survives restarts.
package struct ConfirmationWatch: Sendable {
    package struct ReportOutage: Hashable, Sendable {
        package var start: WallTime
        package var end: WallTime?
        /// The sender and the domain that all unanswered transactions had in common. Only such mail moves.
        var scope = OutlierDetector.Scope.all
        /// Whether they went to one domain of several, which may simply be deferring them.
        package fileprivate(set) var isDomainSpecific = false

        package init(start: WallTime, end: WallTime? = nil) { (self.start, self.end) = (start, end) }

        /// Whether the silence casts doubt on mail to this domain.
        package func concerns(domain: UInt64) -> Bool { !isDomainSpecific || scope.destination == domain }

        package func contains(_ time: WallTime) -> Bool { start <= time && end.map { time < $0 } ?? true }
    }

    package struct State: Hashable, Sendable {
        /// The 90th percentile of the delay until a confirmation arrives; nil unless the upstream reports on most of its mail.
        package var usualReportDelay: Duration?
        /// The current or most recent period in which the upstream's reports were missing.
        package var silence: ReportOutage?

        package init() {}

        package var isSilent: Bool { silence != nil && silence?.end == nil }
        package var isWhollySilent: Bool { isSilent && silence?.isDomainSpecific == false }

        func covers(_ mail: SenderDestinationKey) -> Bool {
            covers(Scope(sender: mail.senderHash, destination: mail.domainHash))
        }
        fileprivate func covers(_ scope: Scope) -> Bool { isSilent && silence?.scope.contains(scope) == true }

        /// A report is overdue after this time.
        var reportTimeout: Duration { usualReportDelay.map { min(max($0 * 4, .seconds(15)), .hours(1)) } ?? .hours(1) }
    }

    fileprivate typealias Scope = OutlierDetector.Scope

    /// The latest of a series of hashes, and how often it has come in a row.
    private struct Streak {
        var value: UInt64 = 0
        var length: UInt64 = 0

        mutating func add(_ next: UInt64) { self = Streak(value: next, length: next == value ? length + 1 : 1) }

        /// The hash that the last `count` share, or 0.
        func common(toLast count: UInt64) -> UInt64 { length >= count ? value : 0 }
    }

    /// Recognises the reports on mail that a silence covers. A report does not name the sender, but has the time of the 250.
    private struct OutageMailSample {
        private var firstUncoveredAt: WallTime?
        /// A sample of the covered mail since then.
        private var acceptanceTimes: [WallTime] = []

        mutating func add(_ time: WallTime, isCovered: Bool, limit: Duration) {
            guard isCovered else { return firstUncoveredAt = firstUncoveredAt ?? time }
            guard acceptanceTimes.last.map({ time < $0 || time - $0 >= limit / 16 }) ?? true else { return }
            acceptanceTimes = acceptanceTimes.suffix(63) + [time]
        }

        func contains(_ time: WallTime) -> Bool {
            firstUncoveredAt.map { time < $0 } ?? true || acceptanceTimes.contains(time)
        }
    }

    /// The upstream counts as silent once the reports for this many consecutive transactions are overdue.
    private static let overdueCountForSilence = 5
    private static let delaySampleCountRange = 10...64
    private static let minimumReportedShare = 0.75
    /// Gossip about an accepted transaction can arrive this much later than the upstream's report on it.
    private static let gossipDelay = Duration.seconds(2)
    private static let probeInterval = Duration.minutes(5)

    package private(set) var state = State()
    private var adoptedRecord: [UInt8]?
    private var changedAt: Instant?
    /// The accepted transactions and the reports that this node (`ownCounts`) and each peer have counted since they started.
    private var ownCounts = (accepted: UInt64(0), reported: UInt64(0))
    private var senderStreak = Streak()
    private var domainStreak = Streak()
    /// What all counted transactions have in common.
    private var commonScope: Scope?
    private var peerCounts: [String: (accepted: UInt64, reported: UInt64)] = [:]
    /// The cluster's counts of accepted transactions and of reports. Both are halved when the reports exceed 1,000.
    private var recentClusterCounts = (accepted: 0.0, reported: 0.0)
    /// The first `overdueCountForSilence` transactions that the upstream accepted after its last report, apart from
    /// those that a silence covers.
    private var unreportedTransactions: [(at: Now, scope: Scope)] = []
    private var lastReport: Instant?
    private var lastAccepted: Instant?
    private var outageMailSample = OutageMailSample()
    private var hasResumed = false
    private var reportDelays = Deque<Duration>()

    package init() {}

    // MARK: Counting

    /// The upstream has accepted a transaction.
    package mutating func recordAccepted(_ mail: SenderDestinationKey, at now: Now) {
        ownCounts.accepted += 1
        if state.isSilent { outageMailSample.add(now.wall, isCovered: state.covers(mail), limit: state.reportTimeout) }
        senderStreak.add(mail.senderHash)
        domainStreak.add(mail.domainHash)
        countAccepted(1, Scope(sender: mail.senderHash, destination: mail.domainHash), at: now)
    }

    /// The upstream has reported on mail that it accepted at `sent`.
    package mutating func recordReport(domain: UInt64, sent: WallTime, isConfirmation: Bool, at now: Now) {
        let delay = max(.zero, now.wall - sent)
        if isConfirmation {
            reportDelays.append(min(delay, state.reportTimeout))
            if reportDelays.count > ConfirmationWatch.delaySampleCountRange.upperBound { _ = reportDelays.popFirst() }
        }
        // Reports on older mail do not show that new mail is delivered: even a suspended account still sends them.
        guard delay <= state.reportTimeout || state.silence?.contains(sent) == true else { return }
        ownCounts.reported += 1
        countReported(1, at: now.instant)
        guard state.isSilent, let silence = state.silence else { return }
        if silence.isDomainSpecific ? silence.concerns(domain: domain) : outageMailSample.contains(sent) {
            hasResumed = true
        }
    }

    private mutating func countAccepted(_ count: UInt64, _ scope: Scope, at now: Now) {
        recentClusterCounts.accepted += Double(count)
        commonScope = commonScope?.widened(toContain: scope) ?? scope
        guard !state.covers(scope) else { return lastAccepted = now.instant }
        guard lastReport.map({ now.instant - $0 > ConfirmationWatch.gossipDelay }) ?? true else { return }
        unreportedTransactions += repeatElement(
            (at: now, scope: scope),
            count: min(Int(clamping: count), ConfirmationWatch.overdueCountForSilence - unreportedTransactions.count))
    }

    private mutating func countReported(_ count: UInt64, at now: Instant) {
        (unreportedTransactions, lastReport) = ([], now)
        recentClusterCounts.reported += Double(count)
        if recentClusterCounts.reported > 1000 {
            recentClusterCounts = (recentClusterCounts.accepted / 2, recentClusterCounts.reported / 2)
        }
    }

    // MARK: Conclusions

    /// Re-evaluates the state. Returns the new state for the caller to store, or nil if it is unchanged.
    package func reevaluateState(at now: Now) -> State? {
        var new = state
        if state.isSilent, hasResumed {
            new.silence?.end = now.wall
        } else if state.usualReportDelay != nil, areReportsMissing(for: state.reportTimeout, at: now.instant) {
            new.silence = outageForUnreportedMail
        } else if !state.isSilent, let measuredReportDelay {
            if let usual = state.usualReportDelay {
                // Adapt slowly, or a backlog of late reports would become the norm.
                let isDue = changedAt.map { now.instant - $0 >= .minutes(1) } ?? true
                if isDue, measuredReportDelay > usual * 1.5 || measuredReportDelay < usual / 1.5 {
                    new.usualReportDelay = measuredReportDelay
                }
            } else if recentClusterCounts.reported >= recentClusterCounts.accepted
                * ConfirmationWatch.minimumReportedShare
            {
                new.usualReportDelay = measuredReportDelay
            }
        }
        return new == state ? nil : new
    }

    private var outageForUnreportedMail: ReportOutage {
        // Backdate the start: reports on earlier mail may have kept arriving after the first message was lost.
        var silence = ReportOutage(start: unreportedTransactions[0].at.wall + (.zero - state.reportTimeout))
        silence.scope = unreportedTransactions[0].scope
        // Without a report in between, this is the same silence, and it concerns more mail than it seemed to.
        if state.isSilent, let current = state.silence, !hasReportedInSilence { silence = current }
        silence.scope = unreportedTransactions.reduce(silence.scope) { $0.widened(toContain: $1.scope) }
        silence.isDomainSpecific = silence.scope.destination != 0 && commonScope?.destination == 0
        return silence
    }

    /// Whether a report on this mail, which the upstream accepted at `time`, is missing because of the last silence.
    package func isOverdue(_ mail: SenderDestinationKey, accepted time: WallTime) -> Bool {
        guard let silence = state.silence, silence.contains(time) else { return false }
        return hasReportedInSilence ? state.covers(mail) : silence.concerns(domain: mail.domainHash)
    }

    /// Whether the upstream has reported on other mail during the current silence.
    package var hasReportedInSilence: Bool { state.isSilent && lastReport.map { $0 > changedAt ?? $0 } ?? false }

    /// Whether reports have been missing for half of the time after which the upstream counts as silent.
    package func isSilenceSuspected(at now: Instant) -> Bool {
        state.usualReportDelay != nil && areReportsMissing(for: state.reportTimeout / 2, at: now)
    }

    /// Whether to send a probe message through a silent upstream. Without probes, its recovery would go unnoticed.
    package func isProbeDue(at now: Instant) -> Bool {
        [lastAccepted, changedAt].allSatisfy { $0.map { now - $0 >= ConfirmationWatch.probeInterval } ?? true }
    }

    /// Records that a message was routed to the upstream, which postpones the next probe.
    package mutating func recordProbe(at now: Instant) { lastAccepted = now }

    private func areReportsMissing(for time: Duration, at now: Instant) -> Bool {
        unreportedTransactions.count == ConfirmationWatch.overdueCountForSilence
            && unreportedTransactions.allSatisfy { now - $0.at.instant >= time }
    }

    private var measuredReportDelay: Duration? {
        guard ConfirmationWatch.delaySampleCountRange.contains(reportDelays.count) else { return nil }
        return max(
            .seconds(1), (0..<reportDelays.count).map { reportDelays[$0] }.sorted()[(reportDelays.count - 1) * 9 / 10])
    }

    // MARK: Sharing

    package mutating func change(to new: State, at now: Instant) {
        guard new != state else { return }
        if new.silence != state.silence {
            unreportedTransactions = []
            hasResumed = false
            outageMailSample = OutageMailSample()
        }
        if new.usualReportDelay == nil { (reportDelays, recentClusterCounts) = (Deque(), (0, 0)) }
        (state, changedAt) = (new, now)
    }

    /// Applies the cluster record only if it has changed, so that a local state which could not be stored is not overwritten.
    package mutating func adopt(_ record: [UInt8]?, at now: Instant) {
        guard record != adoptedRecord, let record, let new = State(decoding: record) else { return }
        adoptedRecord = record
        change(to: new, at: now)
    }

    package var encodedCounts: [UInt8] {
        encode([
            ownCounts.accepted, ownCounts.reported, senderStreak.value, senderStreak.length, domainStreak.value,
            domainStreak.length,
        ])
    }

    package mutating func applyGossip(_ published: [UInt8], from peer: String, at now: Now) {
        // A peer's first counts are only a baseline, because their age is unknown. So are lower counts, which follow a restart.
        guard let new = decode(6, from: published), let old = peerCounts.updateValue((new[0], new[1]), forKey: peer)
        else {
            return
        }
        if new[0] > old.accepted {
            let count = new[0] - old.accepted
            let scope = Scope(
                sender: Streak(value: new[2], length: new[3]).common(toLast: count),
                destination: Streak(value: new[4], length: new[5]).common(toLast: count))
            countAccepted(count, scope, at: now)
        }
        if new[1] > old.reported { countReported(new[1] - old.reported, at: now.instant) }
    }
}

extension ConfirmationWatch.State {
    /// `usualReportDelay`, `silence.start` and `silence.end`, each in milliseconds, with 0 for nil. The silence's scope
    /// follows, except in records that 0.3.0 stored.
    package var encoded: [UInt8] {
        let times = [
            usualReportDelay.map { $0.nanoseconds / 1_000_000 }, silence?.start.milliseconds,
            silence?.end?.milliseconds,
        ]
        let scope: [UInt64] =
            silence.map { [$0.scope.sender, $0.scope.destination, $0.isDomainSpecific ? 1 : 0] } ?? []
        return encode(times.map { UInt64(clamping: $0 ?? 0) } + scope)
    }

    fileprivate init?(decoding bytes: [UInt8]) {
        guard let numbers = decode(3, from: bytes) else { return nil }
        let times = numbers.map { $0 == 0 ? nil : Int64(min($0, 1 << 48)) }
        usualReportDelay = times[0].map { min(.milliseconds($0), .hours(1)) }
        silence = times[1].map {
            .init(start: WallTime(milliseconds: $0), end: times[2].map { WallTime(milliseconds: $0) })
        }
        guard let all = decode(6, from: bytes) else { return }
        silence?.scope = .init(sender: all[3], destination: all[4])
        silence?.isDomainSpecific = all[5] != 0
    }
}

private func encode(_ numbers: [UInt64]) -> [UInt8] {
    var writer = ByteWriter()
    for number in numbers { writer.writeVarint(number) }
    return writer.bytes
}

private func decode(_ count: Int, from bytes: [UInt8]) -> [UInt64]? {
    var reader = ByteReader(bytes)
    return try? (0..<count).map { _ in try reader.readVarint() }
}
