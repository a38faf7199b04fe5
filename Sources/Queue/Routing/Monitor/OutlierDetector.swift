package import Primitives

/// Decides for which mail a failing upstream is ejected (temporarily excluded from routing), and for how long
/// (`ops/docs/reference/failover.md`). The design follows Envoy's outlier detection.
///
/// The caller reports only failures that the upstream is known to have caused. Each is recorded in up to four scopes, and the
/// ejection covers the narrowest scope with enough failures, so a problem with one sender or domain reroutes no other mail.
package struct OutlierDetector: Sendable {
    /// The mail from one sender to one destination, both given as hashes. Zero matches any sender or destination.
    package struct Scope: Hashable, Comparable, Sendable {
        package static let all = Scope(sender: 0, destination: 0)

        package let sender: UInt64
        package let destination: UInt64

        package init(sender: UInt64, destination: UInt64) {
            self.sender = sender
            self.destination = destination
        }

        /// The scopes that contain this one, narrowest first.
        package var enclosingScopes: [Scope] {
            [self, Scope(sender: sender, destination: 0), Scope(sender: 0, destination: destination), .all]
        }

        func contains(_ other: Scope) -> Bool {
            (sender == 0 || sender == other.sender) && (destination == 0 || destination == other.destination)
        }

        func widened(toContain other: Scope) -> Scope {
            Scope(
                sender: sender == other.sender ? sender : 0,
                destination: destination == other.destination ? destination : 0)
        }

        package static func < (a: Scope, b: Scope) -> Bool { (a.sender, a.destination) < (b.sender, b.destination) }
    }

    package struct Ejection: Sendable {
        /// The scope in words, such as `mail from shop@example.com`.
        package let label: String
        /// The reply of the last failure before it.
        package let reply: String
        package let until: Instant
        /// How often the scope was ejected before, without a recovery in between.
        let previousEjectionCount: Int
        /// Whether the upstream has accepted mail of the scope since `until`.
        var hasSucceeded = false

        package var fullShareAt: Instant { until + OutlierDetector.rampUpDuration }
    }

    /// The last 64 results in one scope. The window is a count instead of a time span, so that it works at any mail volume.
    struct ResultWindow: Hashable, Sendable {
        /// A bit is set for each failure. The newest result is the lowest bit.
        var failureBits: UInt64 = 0
        var count = 0

        var failures: Int { failureBits.nonzeroBitCount }
        var failuresInRow: Int { (~failureBits).trailingZeroBitCount }

        mutating func add(isFailure: Bool) {
            failureBits = failureBits << 1 | (isFailure ? 1 : 0)
            count = min(count + 1, UInt64.bitWidth)
        }
    }

    private struct ScopeFailures: Sendable {
        var window = ResultWindow()
        /// At high volume, `window` can have many failures by chance. This rate covers far more results, and must be high too.
        var rate = FailureRate(halfLife: .seconds(3))
        var lastFailure: Instant
    }

    /// A scope is ejected after `failuresInRow` consecutive failures, or after `windowFailuresToEject` failures in its window.
    private static let consecutiveFailuresToEject = 5
    private static let windowFailuresToEject = 12
    private static let minimumFailureShare = 0.12
    private static let initialEjectionPeriod = Duration.seconds(30)
    private static let maximumEjectionPeriod = Duration.minutes(5)
    /// After an ejection ends, the upstream's traffic grows from 10 % to 100 % of its usual share within this time.
    private static let rampUpDuration = Duration.seconds(30)
    /// If the upstream works for this long after an ejection, its next ejection lasts only `initialEjectionPeriod` again.
    private static let backoffResetPeriod = Duration.minutes(10)
    /// How long failures count: long enough to detect a fault at one message a minute.
    private static let failureRetention = Duration.hours(3)
    /// The limits on `records` and `ejections`. Once one is reached, new scopes other than `Scope.all` are ignored.
    private static let maximumRecords = 1024
    private static let maximumEjections = 64
    private static let maximumPublishedScopes = 8

    private var records: [Scope: ScopeFailures] = [:]
    package private(set) var ejections: [Scope: Ejection] = [:]
    private var peerWindows: [String: (heard: Instant, windows: [Scope: ResultWindow])] = [:]
    private var hasChanged = false
    private var publishedAt = Instant(nanoseconds: 0)
    private var sweptAt = Instant(nanoseconds: 0)

    package init() {}

    /// Whether the upstream has had no recent failure, so that successes need not be reported.
    package var isEmpty: Bool { records.isEmpty && ejections.isEmpty }

    // MARK: Results

    package mutating func recordSuccess(_ mail: Scope, at now: Instant) {
        for scope in mail.enclosingScopes {
            if let index = records.index(forKey: scope) {
                hasChanged = hasChanged || records.values[index].window.failureBits != 0
                records.values[index].window.add(isFailure: false)
                records.values[index].rate.add(isFailure: false, at: now)
            }
            if let until = ejections[scope]?.until, until <= now { ejections[scope]?.hasSucceeded = true }
        }
    }

    /// Records a failure, and returns the scope to eject, if any.
    ///
    /// - Parameter scopes: The scopes that can explain the failure, narrowest first.
    package mutating func recordFailure(in scopes: [Scope], at now: Instant) -> Scope? {
        guard !scopes.contains(where: { ejections[$0].map { now < $0.until } == true }) else { return nil }
        for scope in scopes where records.count < Self.maximumRecords || records[scope] != nil || scope == .all {
            var record = records[scope] ?? ScopeFailures(lastFailure: now)
            record.window.add(isFailure: true)
            record.rate.add(isFailure: true, at: now)
            record.lastFailure = now
            records[scope] = record
        }
        hasChanged = true
        return scopes.first { scope in
            if let ejection = ejections[scope] { return !ejection.hasSucceeded || isOutlier(scope) }
            return (ejections.count < Self.maximumEjections || scope == .all) && isOutlier(scope)
        }
    }

    /// Whether the scope fails often enough for an ejection. Peers' failures count only if this node sees failures too, because a
    /// fault may affect a single node.
    private func isOutlier(_ scope: Scope) -> Bool {
        guard let own = records[scope], own.rate.share >= Self.minimumFailureShare else { return false }
        let windows = [own.window] + peerWindows.values.compactMap { $0.windows[scope] }
        let inRow = (own.window.failures == own.window.count ? windows : [own.window]).map(\.failuresInRow)
        let failing = windows.filter { Double($0.failures) >= Double($0.count) * Self.minimumFailureShare }
        return inRow.reduce(0, +) >= Self.consecutiveFailuresToEject
            || failing.first == own.window && own.window.failures >= Self.windowFailuresToEject / 3
                && failing.map(\.failures).reduce(0, +) >= Self.windowFailuresToEject
    }

    /// The share of failures, 0 to 1, in a scope's window. A window with few results is padded with successes to `failuresInRow`.
    package func failureShare(in scope: Scope) -> Double {
        records[scope].map {
            Double($0.window.failures) / Double(max($0.window.count, Self.consecutiveFailuresToEject))
        } ?? 0
    }

    // MARK: Ejections

    /// Ejects the upstream for this scope, twice as long as the last time if it has not recovered since. Returns the period.
    package mutating func eject(_ scope: Scope, label: String, reply: String = "", at now: Instant) -> Duration {
        let repeats = ejections[scope].map { $0.previousEjectionCount + 1 } ?? 0
        let period = min(Self.initialEjectionPeriod * (1 << min(repeats, 8)), Self.maximumEjectionPeriod)
        ejections = ejections.filter { !scope.contains($0.key) }
        ejections[scope] = Ejection(label: label, reply: reply, until: now + period, previousEjectionCount: repeats)
        // This ejection accounts for these failures, so forget them. Ejecting a wider scope needs new failures.
        records = records.filter { !scope.contains($0.key) && !$0.key.contains(scope) }
        return period
    }

    /// The factor, 0 to 1, for the upstream's usual share of this mail: 0 while it is ejected, and then rising over
    /// `rampUpDuration`.
    package func trafficFraction(of mail: Scope, at now: Instant) -> Double {
        mail.enclosingScopes.compactMap { ejections[$0]?.until }.map { until in
            now < until ? 0 : min(1, 0.1 + (now - until).inSeconds / Self.rampUpDuration.inSeconds)
        }.min() ?? 1
    }

    /// Whether the upstream is ejected for this mail, or was recently.
    package func wasRecentlyEjected(for mail: Scope) -> Bool { mail.enclosingScopes.contains { ejections[$0] != nil } }

    /// Whether the upstream was ejected for this mail, and has accepted none since that ended.
    func isUnproven(for mail: Scope) -> Bool { mail.enclosingScopes.contains { ejections[$0]?.hasSucceeded == false } }

    /// The ejections in force, and those after which the upstream's share is still being restored. The widest is first.
    package func activeEjections(at now: Instant) -> [Ejection] {
        ejections.sorted { $0.key < $1.key }.map(\.value).filter { now < $0.fullShareAt }
    }

    /// Forgets old failures. Does its work at most every ten seconds.
    package mutating func expire(at now: Instant) {
        guard now - sweptAt >= .seconds(10) else { return }
        sweptAt = now
        let isFull = records.count >= Self.maximumRecords
        records = records.filter { _, record in
            now - record.lastFailure
                < (record.window.failureBits == 0 ? Self.backoffResetPeriod : Self.failureRetention)
                && !(isFull && record.window.failures < Self.consecutiveFailuresToEject - 1
                    && now - record.lastFailure > .seconds(10))
        }
        ejections = ejections.filter {
            now - $0.value.until < ($0.value.hasSucceeded ? Self.backoffResetPeriod : Self.failureRetention)
        }
        peerWindows = peerWindows.filter { now - $0.value.heard < Self.failureRetention }
    }

    /// Forgets all failures and ejections, at an operator's request or after a change of the upstream's settings.
    package mutating func reset() {
        let wasEmpty = isEmpty
        self = OutlierDetector()
        hasChanged = !wasEmpty
    }

    // MARK: Peers

    /// The new value of the gossip record `failures/UPSTREAM`; nil if no update is due.
    package mutating func publish(at now: Instant) -> [UInt8]? {
        guard hasChanged, now - publishedAt >= .seconds(1) else { return nil }
        (hasChanged, publishedAt) = (false, now)
        var windows = records.mapValues(\.window).filter { $0.value.failureBits != 0 }
        for (scope, ejection) in ejections where !ejection.hasSucceeded {
            windows[scope] = ResultWindow(failureBits: .max, count: UInt64.bitWidth)
        }
        var writer = ByteWriter(reserving: 64)
        let worst = windows.sorted { ($1.value.failures, $0.key) < ($0.value.failures, $1.key) }
        for (scope, window) in worst.prefix(Self.maximumPublishedScopes) {
            for number in [scope.sender, scope.destination, window.failureBits] { writer.write(number) }
            writer.write(UInt8(window.count))
        }
        return writer.bytes
    }

    /// Applies a peer's gossip record. An incomplete entry at its end is ignored.
    package mutating func applyGossip(from node: String, value: [UInt8], at now: Instant) {
        var reader = ByteReader(value)
        var windows: [Scope: ResultWindow] = [:]
        while windows.count < Self.maximumPublishedScopes, let sender = try? reader.read(UInt64.self),
            let destination = try? reader.read(UInt64.self), let bits = try? reader.read(UInt64.self),
            let count = try? reader.read(UInt8.self)
        {
            windows[Scope(sender: sender, destination: destination)] = ResultWindow(
                failureBits: bits, count: Int(count))
        }
        peerWindows[node] = windows.isEmpty ? nil : (now, windows)
    }
}
