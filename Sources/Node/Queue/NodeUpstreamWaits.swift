internal import Primitives
internal import Routing

/// Messages that wait for their next try because of what upstreams said of themselves or of us, and not of the message.
///
/// When that is over (a person resets the upstream, or it takes one of those whose relaying it had refused) they do not wait
/// out their schedule. Until then one of those that were refused for our account's sake is tried each minute, another one each
/// time.
struct UpstreamWaits: Sendable {
    /// Between two such tries at one upstream.
    static let probeInterval = Duration.minutes(1)

    /// Some are finished or were tried meanwhile.
    var messages = Deque<MessageKey>()
    /// Upstreams whose messages are to be tried now, and how many of `messages` are still to be looked at for them.
    var ending: Router.Mask = 0
    var left = 0
    /// Per upstream that refused our account or our right to relay: when one message is tried again.
    var probes: [Int: Instant] = [:]
    var lastEnded: [Int: Instant] = [:]

    /// It relays for us again: what it refused is tried now. Some of it may be refused again, so not all the time.
    mutating func tryRefused(by lane: Int, _ now: Now) {
        if let last = lastEnded[lane], now.instant - last < UpstreamWaits.probeInterval { return }
        endWaits(for: lane, now)
    }

    /// Everything that waits because of this upstream is due.
    mutating func endWaits(for lane: Int, _ now: Now) {
        lastEnded[lane] = now.instant
        probes[lane] = nil
        ending |= 1 << Router.Mask(lane)
        left = messages.count
    }
}

extension Node {
    /// What one turn looks at.
    private static let waitsPerTurn = 1000

    /// It is deferred because of these upstreams.
    mutating func awaitUpstreams(_ key: MessageKey, _ upstreams: Router.Mask, isAccess: Bool, _ now: Now) {
        queue[key].awaited |= upstreams
        if !queue[key].isAmongRefused {
            queue[key].isAmongRefused = true
            waits.upstreams.messages.append(key)
        }
        guard isAccess else { return }
        for lane in outbound.lanes.indices
        where upstreams & 1 << Router.Mask(lane) != 0 && waits.upstreams.probes[lane] == nil {
            waits.upstreams.probes[lane] = now.instant + UpstreamWaits.probeInterval
        }
    }

    /// When `attendWaits` has something to do.
    var nextWait: Instant? { waits.upstreams.left > 0 ? present.instant : waits.upstreams.probes.values.min() }

    mutating func attendWaits(_ now: Now) {
        var turns = Node.waitsPerTurn
        while waits.upstreams.left > 0, turns > 0 {
            turns -= 1
            waits.upstreams.left -= 1
            _ = tryNext(of: waits.upstreams.ending, now)
        }
        if waits.upstreams.left == 0 { waits.upstreams.ending = 0 }
        for (lane, at) in waits.upstreams.probes.sorted(by: { $0.key < $1.key }) where at <= now.instant {
            var looks = min(waits.upstreams.messages.count, Node.waitsPerTurn)
            var isTried = false
            while looks > 0, !isTried {
                looks -= 1
                isTried = tryNext(of: 1 << Router.Mask(lane), now)
            }
            waits.upstreams.probes[lane] =
                waits.upstreams.messages.isEmpty ? nil : now.instant + UpstreamWaits.probeInterval
        }
    }

    /// Looks at the next one: makes it due if it waits for one of these, or puts it behind the others. False if it stays.
    private mutating func tryNext(of upstreams: Router.Mask, _ now: Now) -> Bool {
        guard let key = waits.upstreams.messages.popFirst(), queue.contains(key) else { return false }
        guard queue[key].awaited != 0 else {
            queue[key].isAmongRefused = false
            return false
        }
        guard queue[key].awaited & upstreams != 0, !queue[key].isScheduled else {
            waits.upstreams.messages.append(key)
            return false
        }
        queue[key].isAmongRefused = false
        queue[key].awaited = 0
        for position in queue[key].recipients.indices {
            guard case .waiting(let due) = queue[key].recipients[position].state, due > now.instant else { continue }
            queue[key].recipients[position].state = .waiting(until: now.instant)
        }
        queue.schedule(key)
        return true
    }
}
