internal import Primitives
internal import Routing

/// Messages that were deferred because of an upstream's state or Baton's account there, and not because of the message.
///
/// They are retried ahead of schedule when the cause ends: an operator resets the upstream, the upstream is ejected, or it accepts
/// mail again. While an upstream denies access, a different waiting message is tried there each minute.
struct UpstreamWaits: Sendable {
    static let probeInterval = Duration.minutes(1)

    /// The waiting messages. Some may have been finished or tried since.
    private var messages = Deque<MessageKey>()
    /// The upstreams whose messages are being made due, and how many of `messages` remain to be checked.
    private var upstreamsBeingRetried: Router.UpstreamMask = 0
    private var uncheckedCount = 0
    /// For each upstream that denied access, when the next message is tried as a probe.
    private var nextProbeByUpstream: [UpstreamID: Instant] = [:]
    private var lastRetried: [UpstreamID: Instant] = [:]
    /// The upstreams to which mail could not fail over, because they were down or disabled.
    private var missedFailoverUpstreams: Router.UpstreamMask = 0

    /// Retries the waiting mail after the upstream has granted access again. This happens at most once a minute, since some of the
    /// mail may be refused again. Returns false if it is too soon.
    @discardableResult
    mutating func retryRefusedMail(by lane: UpstreamID, _ now: Now) -> Bool {
        if let last = lastRetried[lane], now.instant - last < UpstreamWaits.probeInterval { return false }
        lastRetried[lane] = now.instant
        endWaits(for: lane, now)
        return true
    }

    /// Starts making all messages due that wait because of this upstream.
    mutating func endWaits(for lane: UpstreamID, _ now: Now) {
        nextProbeByUpstream[lane] = nil
        upstreamsBeingRetried |= .only(lane)
        uncheckedCount = messages.count
    }

    /// The most messages checked in one turn.
    private static let maximumChecksPerTurn = 1000

    /// Records that a message is deferred because of these upstreams.
    mutating func add(_ key: MessageKey, of queue: inout MessageQueue, awaiting upstreams: Router.UpstreamMask) {
        queue[key].awaitUpstreams(upstreams)
        if !queue[key].isInUpstreamWaits {
            queue[key].setInUpstreamWaits(true)
            messages.append(key)
            // Start a pass over the list, which drops the entries of finished messages.
            if messages.count > 2 * queue.count + Self.maximumChecksPerTurn {
                uncheckedCount = messages.count
            }
        }
    }

    /// Schedules the probes of upstreams that have denied access.
    mutating func scheduleProbes(of upstreams: Router.UpstreamMask, among lanes: Range<UpstreamID>, _ now: Now) {
        for lane in lanes where upstreams.has(upstream: lane) && nextProbeByUpstream[lane] == nil {
            nextProbeByUpstream[lane] = now.instant + UpstreamWaits.probeInterval
        }
    }

    mutating func recordMissedFailover(_ upstreams: Router.UpstreamMask) { missedFailoverUpstreams |= upstreams }

    /// Retries the mail that could not fail over to this upstream, unless it is too soon.
    mutating func retryMissedFailovers(at lane: UpstreamID, _ now: Now) {
        guard missedFailoverUpstreams.has(upstream: lane), retryRefusedMail(by: lane, now) else { return }
        missedFailoverUpstreams &= ~Router.UpstreamMask.only(lane)
    }

    /// When `tick` has something to do.
    func nextDeadline(at now: Instant) -> Instant? { uncheckedCount > 0 ? now : nextProbeByUpstream.values.min() }

    mutating func tick(_ queue: inout MessageQueue, _ now: Now) {
        var turns = Self.maximumChecksPerTurn
        while uncheckedCount > 0, turns > 0 {
            turns -= 1
            uncheckedCount -= 1
            _ = tryNext(of: upstreamsBeingRetried, &queue, now)
        }
        if uncheckedCount == 0 { upstreamsBeingRetried = 0 }
        for (lane, at) in nextProbeByUpstream.sorted(by: { $0.key < $1.key }) where at <= now.instant {
            var looks = min(messages.count, Self.maximumChecksPerTurn)
            var isTried = false
            while looks > 0, !isTried {
                looks -= 1
                isTried = tryNext(of: .only(lane), &queue, now)
            }
            nextProbeByUpstream[lane] =
                messages.isEmpty ? nil : now.instant + UpstreamWaits.probeInterval
        }
    }

    /// Makes the first message due if it waits for one of these upstreams, or moves it to the back. Returns true if it
    /// became due.
    private mutating func tryNext(of upstreams: Router.UpstreamMask, _ queue: inout MessageQueue, _ now: Now) -> Bool {
        guard let key = messages.popFirst(), queue.contains(key) else { return false }
        guard queue[key].awaitedUpstreams != 0 else {
            queue[key].setInUpstreamWaits(false)
            return false
        }
        guard queue[key].awaitedUpstreams & upstreams != 0, !queue[key].isScheduled else {
            messages.append(key)
            return false
        }
        queue[key].setInUpstreamWaits(false)
        queue[key].stopAwaitingUpstreams()
        queue.retryEarly(key, at: now.instant)
        return true
    }
}

extension MessageQueue {
    /// Makes the recipients due that wait for a later retry.
    fileprivate mutating func retryEarly(_ key: MessageKey, at now: Instant) {
        for position in self[key].recipients.indices {
            guard case .waiting(let due) = self[key].recipients[position].state, due > now else { continue }
            self[key].wait(position, until: now)
        }
        schedule(key)
    }
}
