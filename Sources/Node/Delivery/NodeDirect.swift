internal import Journal
internal import Primitives
internal import Routing
package import SMTP

/// A recipient domain as connections are opened for it.
package struct DirectDomain: Hashable, Sendable, CustomStringConvertible {
    /// In lower case.
    package var name: String
    /// Its mail says `TLS-Required: No` (RFC 8689 §5): it goes whatever the domain demands of TLS, by connections of its own.
    package var isTLSOptional: Bool

    package init(_ name: String, isTLSOptional: Bool = false) {
        self.name = name
        self.isTLSOptional = isTLSOptional
    }

    package var description: String { name }
}

/// Why a recipient domain got no connection, as an upstream that delivers directly found it.
package struct DomainFailure: Error, Hashable, Sendable {
    /// What its recipients are told: 4xx and they are tried again, 5xx and that was all.
    package var reply: Reply
    /// `host[address]:port` of the host that was tried last; empty when there was none.
    package var remote: String
    /// No name server or no host gave any answer: as it is when this node's network is gone.
    package var isSilent: Bool
    /// The entry of `sourceAddresses` that was used, if any.
    package var source: String?

    package init(_ reply: Reply, remote: String = "", isSilent: Bool = false) {
        self.reply = reply
        self.remote = remote
        self.isSilent = isSilent
    }

    /// A host's refusal before MAIL speaks of us and of now, not of the recipient: mail waits, and by other hosts or
    /// later it may go.
    package init(_ failure: UpstreamFailure, remote: String) {
        self.remote = remote
        isSilent = failure.reply == nil && failure.stage == .connect
        guard let reply = failure.reply else {
            self.reply = Reply(451, 4, 4, 1, failure.description)
            return
        }
        let enhanced = reply.enhanced ?? EnhancedCode(4, 4, 1)
        self.reply = Reply(
            reply.isPermanent ? reply.code - 100 : reply.code, EnhancedCode(4, enhanced.subject, enhanced.detail),
            text: Array("\(failure.stage): ".utf8) + reply.text)
    }
}

/// Upstreams that deliver directly (`type: "mx"`): each connection is opened for one recipient domain (`DomainLines`).
///
/// A domain that can't be reached is its own matter: its recipients are deferred, and it is backed off (`Destinations`). The
/// upstream is down only when several domains in a row gave no answer at all, or nothing can be reached from here.
extension Node {
    /// Messages of one domain that one failed connection decides at most; the rest is for the next.
    private static let failedAtOnce = 1000
    /// Turns that one event looks at for new connections at most.
    private static let turnsAtOnce = 1000

    // MARK: Jobs

    /// Leaves recipients of other domains than the first one's for a job of their own; nil when there are none.
    mutating func splitByDomain(_ key: JobKey) -> JobKey? {
        let message = queue.jobs[key].message
        guard queue.jobs[key].recipients.count > 1, let first = queue.jobs[key].recipients.first else { return nil }
        let domain = queue[message].recipients[Int(first)].address.domainKey
        let others = queue.jobs[key].recipients.filter {
            queue[message].recipients[Int($0)].address.domainKey != domain
        }
        guard let second = others.first else { return nil }
        var rest = queue.jobs[key]
        rest.recipients = others
        rest.fairKey.destination = queue[message].recipients[Int(second)].address.destinationKey
        rest.place = .unplaced
        rest.standing = .none
        rest.hasToken = false
        rest.countedBy = nil
        queue.jobs[key].recipients.removeAll { others.contains($0) }
        queue[message].jobs += 1
        let restKey = queue.jobs.insert(rest)
        queue.claim(restKey)
        return restKey
    }

    func domain(of key: JobKey) -> DirectDomain {
        let message = queue.jobs[key].message
        return DirectDomain(
            queue[message].recipients[Int(queue.jobs[key].recipients[0])].address.domainKey,
            isTLSOptional: queue[message].options.tls == .optional)
    }

    // MARK: Handing out

    /// Gives what is ready to its domains' connections, and opens further ones in turns.
    mutating func pumpDirect(_ lane: Int, allowed: Int, mayOpen: Bool, _ now: Now, _ effects: inout [NodeEffect]) {
        var position = 0
        while position < outbound.lanes[lane].idle.count, !outbound.lanes[lane].isPaused {
            let id = outbound.lanes[lane].idle[position]
            if outbound.lanes[lane].hasJobs(for: outbound.connections[id.key].domain) {
                outbound.lanes[lane].idle.remove(at: position)
                hand(to: id, now, &effects)
            } else {
                position += 1
            }
        }
        guard mayOpen else { return }
        let limit = max(1, outbound.lanes[lane].upstream.maximumConnectionsPerDomain / max(1, peers.alive.count))
        var turns = Node.turnsAtOnce
        // Idle connections are to domains that need none now: the longest idle makes way.
        while turns > 0, outbound.lanes[lane].open < allowed || !outbound.lanes[lane].idle.isEmpty,
            let key = outbound.lanes[lane].dequeue(isFresh: false, allowed: allowed)
        {
            turns -= 1
            guard case .domain(let line, _, _, _) = queue.jobs[key].standing else { continue }
            if let until = waitForLimits(key, lane, now) {
                outbound.lanes[lane].remove(key, at: queue.jobs[key].standing)
                pace(key, lane, until: until)
                renewTurn(at: line, lane)
                continue
            }
            guard outbound.lanes[lane].domains?.wantsConnection(line, limit: limit) == true else { continue }
            if outbound.lanes[lane].open >= allowed, let unused = outbound.lanes[lane].idle.first {
                close(unused, now, &effects)
            }
            open(lane, for: domain(of: key), job: key, now, &effects)
        }
    }

    /// Where one connection turned out dead the others that were idle as long are no better.
    mutating func closeIdle(_ lane: Int, to domain: DirectDomain, _ now: Now, _ effects: inout [NodeEffect]) {
        for id in outbound.lanes[lane].idle {
            guard let line = outbound.connection(id)?.domain, outbound.lanes[lane].domains?.name(line) == domain else {
                continue
            }
            close(id, now, &effects)
        }
    }

    /// The next one of the connection's domain.
    mutating func nextDirect(for id: ConnectionID, _ lane: Int) -> JobKey? {
        guard let line = outbound.connections[id.key].domain, let key = outbound.lanes[lane].domains?.popFirst(of: line)
        else {
            return nil
        }
        // Its turn for another connection goes with it.
        outbound.lanes[lane].remove(key, at: queue.jobs[key].standing)
        return key
    }

    /// A connection of the domain is gone: who is next in its line gets a turn again, if it had one before.
    mutating func renewTurn(at line: DomainKey, _ lane: Int) {
        guard let (key, place) = outbound.lanes[lane].domains?.renewFirst(of: line) else { return }
        outbound.lanes[lane].remove(key, at: queue.jobs[key].standing)
        queue.jobs[key].standing = outbound.lanes[lane].takeTurn(
            key, at: line, place, for: queue.jobs[key].fairKey, priority: queue.jobs[key].priority,
            isRetry: queue.jobs[key].isRetry)
    }

    // MARK: Hearing

    /// No host of the domain took the connection.
    mutating func domainFailed(
        _ id: ConnectionID, _ failure: DomainFailure, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        guard let connection = outbound.connection(id), let line = connection.domain else { return }
        let lane = connection.lane
        guard let domain = outbound.lanes[lane].domains?.name(line) else { return }
        remove(id)
        if let job = connection.openedFor { sourceFailed(for: job) }
        if failure.reply.isTransient { noteDenial(by: lane, failure.reply, domain: domain.name) }
        if outbound.lanes[lane].domains?.refusedMore(line) != true { failJobs(of: line, lane, failure, now, &effects) }
        hearNetwork(lane, domain, failure, now, &effects)
        pump(lane, now, &effects)
    }

    /// One domain's silence is its own. Several in a row are the network's, until anyone answers anything.
    private mutating func hearNetwork(
        _ lane: Int, _ domain: DirectDomain, _ failure: DomainFailure, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let isDown = router.health[lane].condition != .up
        guard failure.isSilent else {
            outbound.lanes[lane].domains?.wasHeard()
            if isDown, router.health[lane].connected(at: now.instant) { cameBack(lane, now, &effects) }
            return
        }
        let isOutage = outbound.lanes[lane].domains?.wasSilent(domain) == true
        guard isOutage || isDown else { return }
        takeDown(
            lane, "several domains in a row did not respond, most recently \(domain): \(failure.reply)",
            stage: .connect,
            isAccess: false, now, &effects)
    }

    /// What waited for the connection is deferred or fails; once the domain is backed off by that, the rest is parked.
    private mutating func failJobs(
        of line: DomainKey, _ lane: Int, _ failure: DomainFailure, _ now: Now, _ effects: inout [NodeEffect]
    ) {
        let meaning = router.classifier.classify(failure.reply, at: .greeting, provider: nil)
        var count = 0
        while count < Node.failedAtOnce, let key = outbound.lanes[lane].domains?.popFirst(of: line) {
            count += 1
            outbound.lanes[lane].remove(key, at: queue.jobs[key].standing)
            if takeBackForRule(key, lane, now) { continue }
            leaveLine(key, lane)
            let reply = failure.reply
            if reply.isTransient, !waits.destinations.isEmpty, parkLimited(of: key, now) { continue }
            let address = queue[queue.jobs[key].message].recipients[Int(queue.jobs[key].recipients[0])].address
            hearDestination(address, deferral: reply.isTransient ? reply : nil, key, now)
            let (job, source) = (queue.jobs[key], outbound.lanes[lane].sourceIndex(of: failure.source))
            for recipient in job.recipients {
                noteGreylisting(meaning, of: recipient, job.message, by: lane, from: source)
            }
            let isFinal = reply.isPermanent && !configuration.softBounce
            let verdict: Verdict = isFinal ? .failed(reply) : .deferred(reply)
            var settlement = Settlement(
                message: queue.jobs[key].message, job: key, upstream: outbound.lanes[lane].upstream.name,
                remote: failure.remote,
                verdicts: queue.jobs[key].recipients.map { ($0, verdict) })
            finish(&settlement, now, &effects)
        }
        renewTurn(at: line, lane)
    }
}
