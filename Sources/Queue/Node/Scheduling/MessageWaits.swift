internal import Primitives
internal import Routing
internal import SMTP

/// Why and until when a message's recipients wait, and what their next try must know. None of this is a frame of its own.
extension Message {
    mutating func wait(_ position: Int, until due: Instant) { recipients[position].state = .waiting(until: due) }

    /// Keeps tries away from a recipient whose outcome is about to be written.
    mutating func suspend(_ position: Int) { recipients[position].state = .held }

    mutating func wait(_ position: Int, forOpening opening: WallTime, _ now: Now) {
        wait(position, until: now.instant + (opening - now.wall))
        recipients[position].becomeDue(at: opening)
        awaitsDeliveryWindow = true
    }

    mutating func postpone(_ chosen: [UInt32], until due: Instant, _ reply: Reply, as delay: Recipient.DelayCause) {
        undoTry(of: chosen, until: due)
        for recipient in chosen {
            recipients[Int(recipient)].lastReply = reply.description
            recipients[Int(recipient)].delayCause = delay
        }
    }

    mutating func judgeDelay(of position: Int, _ cause: Recipient.DelayCause) {
        if cause != .unexpected || recipients[position].delayCause == .unjudged {
            recipients[position].delayCause = cause
        }
    }

    mutating func recordFirstDeferral(of position: Int, at now: Instant) {
        recipients[position].recordFirstDeferral(at: now)
    }

    mutating func markWarned() { isDelayWarningDone = true }

    // MARK: Waiting for upstreams

    mutating func awaitUpstreams(_ upstreams: Router.UpstreamMask) { awaitedUpstreams |= upstreams }
    mutating func stopAwaitingUpstreams() { awaitedUpstreams = 0 }
    mutating func setInUpstreamWaits(_ isListed: Bool) { isInUpstreamWaits = isListed }
    mutating func setInStalledMessages(_ isListed: Bool) { isInStalledMessages = isListed }

    mutating func stall(_ chosen: [UInt32], awaiting upstreams: Router.UpstreamMask) {
        for recipient in chosen { recipients[Int(recipient)].state = .stalled }
        wasStalled = true
        stalledBy |= upstreams
    }

    mutating func endStall(at now: Instant) {
        stalledBy = 0
        for position in recipients.indices where recipients[position].state == .stalled {
            uncountTry(of: position)
            wait(position, until: now)
        }
    }

    // MARK: Tries

    mutating func match(routes: Router.ConditionMask) { matchedRoutes = routes }
    mutating func countTry(of position: Int) { recipients[position].tries += 1 }
    mutating func uncountTry(of position: Int) { recipients[position].tries -= 1 }

    mutating func setGreylisting(_ greylisting: GreylistedSource?, of position: Int) {
        recipients[position].greylisting = greylisting
    }

    mutating func allowFailover(of position: Int) {
        recipients[position].pendingRejection?.onlyUpstream = ""
        recipients[position].pendingRejection?.isProvisional = false
    }

    /// Starts the time for which denied access causes no bounce, unless it is running.
    mutating func beginAccessDenialGrace(of position: Int, at now: Instant) {
        if recipients[position].accessRefusedSince == nil { recipients[position].accessRefusedSince = now }
    }
}
