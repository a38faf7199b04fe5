package import Primitives
package import SMTP

/// A circuit breaker for one upstream, with a gradual increase of connections after an outage.
///
/// Only this node's own failures before MAIL mark the upstream down. Peers' reports only decide whose turn it is to
/// probe. The nodes that see the upstream down take turns, with one probe every 1.1 s in the whole cluster
/// (`UpstreamProbes.swift`). When one node succeeds, the others retry at once. After a rejected login, a node probes
/// at most once a minute, and less often while no new mail needs the upstream.
///
/// A reply to MAIL or a later command never marks the upstream down, because it may concern only one message. An
/// upstream that refuses many consecutive transactions is limited to one connection until it accepts a message.
package struct UpstreamHealth: Sendable {
    package enum Condition: Hashable, Sendable {
        case up
        case down(since: Instant, nextProbe: Instant)
    }

    package enum Problem: Hashable, Sendable {
        /// `upstream-down`.
        case unreachable
        /// `upstream-unreachable-here`: the listed nodes can use the upstream, so the fault is specific to this node.
        case unreachableHere(working: [String])
        /// `upstream-login-failed`: the upstream rejects the credentials.
        case loginFailed(reply: String)
    }

    /// The time between probes after a rejected login. Each attempt may count towards locking the account.
    private static let loginRetryInterval = Duration.minutes(1)
    /// The first wait after a login that got 4xx. It doubles up to `loginRetryInterval`.
    private static let firstLoginDeferralWait = Duration.seconds(15)
    /// The longest wait between probes of an upstream that refuses sessions, while no new mail needs it.
    private static let longestIdleProbeInterval = Duration.minutes(15)
    /// The longest backoff for an upstream that accepts connections, but fails again before it answers a transaction.
    private static let maximumBackoff = Duration.seconds(30)

    /// After the upstream reports its connection limit, one more is allowed after `firstConnectionIncreaseDelay`, then
    /// one per `connectionIncreaseInterval`.
    private static let firstConnectionIncreaseDelay = Duration.seconds(5)
    private static let connectionIncreaseInterval = Duration.seconds(1)

    private static let connectionReductionLifetime = Duration.minutes(10)

    private var maximumConnections: Int
    package private(set) var condition = Condition.up
    /// The current limit on open connections: normally the maximum, but lower while ramping up after an outage.
    package private(set) var allowedConnections: Int
    /// When the current series of failures began. Only an answered transaction ends the series, not a mere connection.
    private var failingSince: Instant?
    /// True if a connection succeeded after an outage, but no transaction has been answered yet.
    private var isRecoveryUnconfirmed = false
    /// How often, in the current series of failures, the upstream accepted a connection and then failed again.
    private var failedRecoveryCount = 0
    /// When the upstream last answered a transaction.
    package private(set) var lastTransactionReplyAt: Instant?
    /// When the upstream last replied to anything, including EHLO.
    package private(set) var lastContact: Instant?
    /// The reason for the latest failure. Cleared when the upstream is up again.
    package private(set) var lastFailureReason: String?
    package private(set) var failingStage: Stage?
    /// The reply that refused the login; kept until a login succeeds.
    package private(set) var loginRefusal: String?
    /// How many rounds of logins in a row got 4xx.
    private var loginDeferralCount = 0
    /// Whether the upstream has refused many transactions in a row.
    package internal(set) var isRefusing = false
    /// Why `allowedConnections` was last lowered, and when it is back at the maximum at the latest.
    package private(set) var connectionReduction: (reason: String, until: Instant)?
    /// No new connection is opened before this time, because the upstream refused a connection while others were working.
    package private(set) var newConnectionsPausedUntil: Instant?
    /// When `allowedConnections` may grow next; nil unless a concurrency limit has reduced it.
    private var nextConnectionIncreaseAt: Instant?
    package var isDisabled = false
    package var isRemoved = false
    package private(set) var averages = UpstreamAverages()
    /// When the last certificate that the upstream presented expires; nil if it presented none.
    package var certificateExpiry: WallTime?
    /// How long before the certificate expires to start warning about it.
    package var certificateWarningPeriod = Duration.zero
    /// A description of the last connection's TLS. Empty for a plaintext connection, and before the first connection.
    package var tlsDescription = ""
    var probes: UpstreamProbes

    /// - Parameter me: This node's name, in the form in which `applyGossip` receives its peers' names.
    package init(maximumConnections: Int, me: String = "") {
        self.maximumConnections = maximumConnections
        allowedConnections = maximumConnections
        probes = UpstreamProbes(me: me)
    }

    /// Whether the upstream is disabled or removed, and so gets no mail even if it is up.
    package var isDisabledOrRemoved: Bool { isDisabled || isRemoved }
    package var isUsable: Bool { !isDisabledOrRemoved && condition == .up }
    package var isRamping: Bool { condition == .up && allowedConnections < maximumConnections }
    package var isConcurrencyLimited: Bool { nextConnectionIncreaseAt != nil }

    package func isCertificateNearExpiry(at now: WallTime) -> Bool {
        certificateExpiry.map { $0 - now < certificateWarningPeriod } ?? false
    }

    /// The health factor of the upstream's weight, up to 1 (see `UpstreamAverages`). It is 0 if the upstream is not
    /// usable.
    package func healthFactor(at now: Instant) -> Double {
        isUsable ? averages.healthFactor(at: now) : 0
    }

    package func problem(at now: Instant) -> Problem? {
        if let loginRefusal { return .loginFailed(reply: loginRefusal) }
        guard case .down = condition else { return nil }
        let working = workingPeers(at: now)
        return working.isEmpty ? .unreachable : .unreachableHere(working: working)
    }

    /// Whether the upstream refuses this node's login, but has since accepted a peer's.
    package var refusesOnlySomeNodes: Bool {
        guard case .down(let since, _) = condition, hasFailedLogin else { return false }
        return probes.hasWorkingPeer(since: since)
    }

    private var hasFailedLogin: Bool { loginRefusal != nil || loginDeferralCount > 0 }

    private func workingPeers(at now: Instant) -> [String] {
        guard case .down(let since, _) = condition, loginRefusal == nil else { return [] }
        return probes.workingPeers(since: since, at: now)
    }

    mutating func change(maximumConnections new: Int) {
        let isWhole = allowedConnections >= maximumConnections
        maximumConnections = new
        allowedConnections = isWhole ? new : min(allowedConnections, new)
    }

    // MARK: Connection and transaction results

    /// Marks the upstream down because it is unreachable or rejects all clients. Returns the time until the next probe.
    /// `spread` is a random number from 0 to 1, for jitter.
    package mutating func recordFailure(_ reason: String, stage: Stage? = nil, spread: Double, at now: Instant)
        -> Duration
    {
        if condition == .up, stage.map(\.isBeforeMail) ?? true { averages.recordConnectionFailure(at: now) }
        lastFailureReason = reason
        failingStage = stage
        // Failures before the next probe is due belong to the same round, and count once.
        if case .down(_, let probe) = condition, now < probe {
            probes.isProbing = false
            return probe - now
        }
        // After this failure it is unknown whether the login would still be rejected.
        loginRefusal = nil
        loginDeferralCount = 0
        probes.probeInterval = UpstreamProbes.shortProbeInterval
        goDown(notBefore: failedRecoveryBackoff(spread: spread).map { now + $0 }, at: now)
        return timeUntilNextProbe(at: now)
    }

    /// Marks the upstream down because it rejected the login. That is a configuration error, which must not bounce any
    /// message. Returns the time until the next probe.
    package mutating func recordLoginRefusal(_ reply: String, stage: Stage, at now: Instant) -> Duration {
        lastFailureReason = reply
        failingStage = stage
        loginRefusal = reply
        if case .down(_, let probe) = condition, now < probe, probes.probeInterval >= UpstreamHealth.loginRetryInterval
        {
            return probe - now
        }
        probes.probeInterval = UpstreamHealth.loginRetryInterval
        goDown(notBefore: now + UpstreamHealth.loginRetryInterval, at: now)
        return timeUntilNextProbe(at: now)
    }

    /// Marks the upstream down because it answered the login with 4xx. The credentials may be right, but these attempts can lock the
    /// account too.
    package mutating func recordLoginDeferral(_ reply: String, at now: Instant) {
        if condition == .up { averages.recordConnectionFailure(at: now) }
        lastFailureReason = reply
        failingStage = .login
        // Connections that were opened together count once.
        if condition != .up, loginDeferralCount > 0, let wait = probes.earliestProbeAt, now < wait { return }
        let wait = min(Self.firstLoginDeferralWait * (1 << min(loginDeferralCount, 2)), Self.loginRetryInterval)
        loginDeferralCount += 1
        loginRefusal = nil
        probes.probeInterval = UpstreamProbes.shortProbeInterval
        goDown(notBefore: now + wait, at: now)
    }

    /// The exponential backoff for an upstream that fails again before it answers a transaction; nil for other
    /// failures.
    private mutating func failedRecoveryBackoff(spread: Double) -> Duration? {
        guard isRecoveryUnconfirmed else { return nil }
        isRecoveryUnconfirmed = false
        failedRecoveryCount += 1
        return min(.seconds(1 << min(failedRecoveryCount, 5)), UpstreamHealth.maximumBackoff) * (0.8 + 0.4 * spread)
    }

    private mutating func goDown(notBefore floor: Instant?, at now: Instant) {
        let since = failingSince ?? now
        failingSince = since
        if condition == .up {
            probes.outageBegan(at: now)
        } else if !probes.isProbing {
            probes.lastProbeAt = now
        }
        probes.isProbing = false
        probes.earliestProbeAt = floor
        condition = .down(since: since, nextProbe: probes.nextProbeTime(at: now))
        nextConnectionIncreaseAt = nil
        allowedConnections = 1
        probes.hasChanged = true
    }

    /// The time until the next probe.
    package func timeUntilNextProbe(at now: Instant) -> Duration {
        guard case .down(_, let probe) = condition else { return .zero }
        return max(.zero, probe - now)
    }

    /// Handles a refused connection while `open` other connections work: lowers the limit to `open`, and opens no more for 5 s,
    /// or for a minute after a failed login.
    package mutating func recordRefusalOfMoreConnections(
        than open: Int, _ reason: String = "", isLogin: Bool = false, at now: Instant
    ) {
        averages.recordConnectionFailure(at: now)
        reduceConnections(to: open, reason, at: now)
        newConnectionsPausedUntil = now + (isLogin ? Self.loginRetryInterval : .seconds(5))
    }

    /// Lowers the connection limit to `others`, the number of other connections open when the upstream reported its limit.
    package mutating func recordConcurrencyLimit(others: Int, _ reply: String = "", at now: Instant) {
        reduceConnections(to: min(allowedConnections, others), reply, at: now)
        nextConnectionIncreaseAt = now + UpstreamHealth.firstConnectionIncreaseDelay
    }

    /// Records one of many refusals in a row.
    mutating func recordRefusing(_ reply: String, at now: Instant) {
        isRefusing = true
        reduceConnections(to: 1, reply, at: now)
    }

    private mutating func reduceConnections(to count: Int, _ reason: String, at now: Instant) {
        allowedConnections = max(1, count)
        connectionReduction = (String(reason.prefix(256)), now + Self.connectionReductionLifetime)
    }

    /// Lets a reduced limit grow although no transaction ends, because all `open` connections hang.
    mutating func recordAllStalled(open: Int) {
        if condition == .up, !isConcurrencyLimited {
            allowedConnections = max(allowedConnections, min(open + 1, maximumConnections))
        }
    }

    /// Allows all connections again, unless the upstream is down.
    mutating func restoreConnections() {
        connectionReduction = nil
        nextConnectionIncreaseAt = nil
        if condition == .up { allowedConnections = maximumConnections }
    }

    /// Records a connection that became ready. `connect` is the time for TCP and TLS, `greeting` for the greeting and
    /// EHLO. Returns true if this ends an outage.
    package mutating func recordConnection(connect: Duration? = nil, greeting: Duration? = nil, at now: Instant) -> Bool
    {
        averages.recordConnectionSuccess(connect: connect, greeting: greeting, at: now)
        lastContact = now
        guard condition != .up else { return false }
        comeUp(at: now)
        isRecoveryUnconfirmed = true
        return true
    }

    /// Records an answered transaction, and allows one more connection, so the limit doubles with each round of transactions.
    /// Returns true if this ends an outage, which can happen on a connection that was opened before the outage.
    package mutating func recordTransactionReply(at now: Instant) -> Bool {
        lastTransactionReplyAt = now
        lastContact = now
        failedRecoveryCount = 0
        isRecoveryUnconfirmed = false
        failingSince = nil
        loginRefusal = nil
        if condition != .up {
            comeUp(at: now)
            return true
        }
        if let nextConnectionIncreaseAt {
            guard nextConnectionIncreaseAt <= now else { return false }
            self.nextConnectionIncreaseAt =
                allowedConnections + 1 < maximumConnections ? now + UpstreamHealth.connectionIncreaseInterval : nil
        }
        if allowedConnections < maximumConnections, !isRefusing { allowedConnections += 1 }
        return false
    }

    private mutating func comeUp(at now: Instant) {
        condition = .up
        reduceConnections(to: isRefusing ? 1 : min(2, maximumConnections), lastFailureReason ?? "", at: now)
        lastFailureReason = nil
        failingStage = nil
        loginRefusal = nil
        loginDeferralCount = 0
        probes.outageEnded()
    }

    // MARK: Probes

    /// Postpones the next probe until new mail needs the upstream, because it counts attempts against this client. Meanwhile the
    /// probes come as often as the waiting messages would be retried; without any, as if one had waited since the outage began.
    mutating func awaitDemand(retryInterval: Duration?, at now: Instant) {
        guard case .down(let since, _) = condition, probes.idleProbeAt == nil else { return }
        var interval = retryInterval ?? Self.usualRetryInterval(atAge: now - since)
        // One early probe finds the end of a brief fault. More would risk the account for no message.
        if retryInterval == nil, failingStage == .login, now - since >= Self.loginRetryInterval {
            interval = Self.longestIdleProbeInterval
        }
        probes.idleProbeAt = now + min(interval, Self.longestIdleProbeInterval)
        condition = .down(since: since, nextProbe: probes.nextProbeTime(at: now))
    }

    /// About how long a relay waits before it tries a message of this age again.
    package static func usualRetryInterval(atAge age: Duration) -> Duration { max(.minutes(1), age * 3) }

    mutating func recordDemand(at now: Instant) {
        probes.idleProbeAt = nil
        rescheduleProbe(at: now)
    }

    /// Records the start of a probe connection to an upstream that is down, and schedules the next probe.
    package mutating func recordProbeStart(at now: Instant) {
        guard case .down(let since, _) = condition else { return }
        probes.recordProbeStart(at: now)
        condition = .down(since: since, nextProbe: probes.nextProbeTime(at: now))
    }

    /// Allows a probe or a new connection at once, at an operator's request.
    package mutating func probeNow(at now: Instant) {
        if case .down(let since, _) = condition {
            // Override both the order of turns and the wait after a rejected login.
            probes.earliestProbeAt = nil
            probes.outOfTurnProbeAt = now
            condition = .down(since: since, nextProbe: now)
        }
        nextConnectionIncreaseAt = nil
        newConnectionsPausedUntil = nil
    }

    /// Whether a new connection may be opened. Clears an expired `newConnectionsPausedUntil`, so that it no longer acts as a
    /// deadline, and an expired `connectionReduction`.
    package mutating func mayOpenConnection(at now: Instant) -> Bool {
        if let until = connectionReduction?.until, until <= now { restoreConnections() }
        guard let until = newConnectionsPausedUntil else { return true }
        guard until <= now else { return false }
        newConnectionsPausedUntil = nil
        return true
    }

    // MARK: Peers

    /// The new value of the gossip record `health/UPSTREAM`; nil if no update is due. Call this at every heartbeat.
    package mutating func publish(at now: Instant) -> [UInt8]? {
        rescheduleProbe(at: now)
        var view = UpstreamProbes.NodeReport(receivedAt: now)
        if case .down(let since, _) = condition { view.downSince = since }
        view.lastContact = lastContact
        view.lastProbe = probes.lastProbeAt
        view.stage = failingStage
        view.reason = lastFailureReason ?? ""
        return probes.publish(view, at: now)
    }

    /// Applies a peer's gossip record about this upstream. Call this once per version. A malformed value is ignored.
    package mutating func applyGossip(from node: String, value: [UInt8], at now: Instant) {
        let wasPeerDown = probes.peerReports[node]?.downSince != nil
        guard let view = probes.applyGossip(from: node, value: value, at: now) else { return }
        rescheduleProbe(at: now)
        // A peer reached the upstream after this node's last failure, so probe out of turn.
        guard case .down(let since, let probe) = condition, view.downSince == nil,
            let contact = view.lastContact, contact > probes.lastProbeAt ?? since
        else { return }
        let lastAttempt = probes.lastProbeAt ?? since
        if !hasFailedLogin {
            guard failedRecoveryCount == 0 else { return }
            probes.outOfTurnProbeAt = max(now, lastAttempt + .seconds(1))
        } else {
            // A peer that has worked all along says nothing new about this node's password or address.
            guard wasPeerDown else { return }
            let earliest = probes.earliestProbeAt ?? lastAttempt + UpstreamHealth.loginRetryInterval
            probes.outOfTurnProbeAt = max(now, earliest)
        }
        condition = .down(since: since, nextProbe: min(probe, probes.nextProbeTime(at: now)))
    }

    /// Whether a peer that cannot use the upstream has asked this node to publish each successful contact with it.
    package var isWatchedByPeer: Bool {
        get { probes.isWatchedByPeer }
        set { probes.isWatchedByPeer = newValue }
    }

    /// When a peer last reported a response from the upstream; nil if the upstream is down there.
    package func lastContact(of node: String) -> Instant? {
        probes.peerReports[node].flatMap { $0.downSince == nil ? $0.lastContact : nil }
    }

    /// Sets the names of the live nodes, including this one.
    package mutating func updateNodes(alive: [String]) { probes.liveNodeNames = alive.sorted() }

    /// Each peer's latest report on the upstream, sorted by node name, for display.
    package func peerReports() -> [(node: String, isDown: Bool, reason: String)] {
        probes.peerReports.sorted { $0.key < $1.key }.map { ($0.key, $0.value.downSince != nil, $0.value.reason) }
    }

    /// Recomputes the time of the next probe, because the order of turns may have changed.
    private mutating func rescheduleProbe(at now: Instant) {
        guard case .down(let since, let probe) = condition, probe > now else { return }
        condition = .down(since: since, nextProbe: max(now, probes.nextProbeTime(at: now)))
    }
}
